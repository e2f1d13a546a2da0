//! The demo's checkout on three processes, one of which is killed; and what `phantomdb saga` tells of it.

use crate::cluster::{at_last, number, rpc_of, start, until};
use crate::operate::{done, refused};

const CHECKOUTS: i64 = 120;

/// The demo's tables, as far as its checkout uses them.
const SHOP: &str = "
    CREATE TABLE customers (id int PRIMARY KEY);
    CREATE TABLE products (id int PRIMARY KEY, price numeric(10, 2), stock int);
    CREATE TABLE orders (id bigint PRIMARY KEY, customer_id int, placed_at timestamptz, status text, total numeric(12, 2), details jsonb);
    CREATE TABLE order_items (order_id bigint PRIMARY KEY, line int, product_id int, quantity int, price numeric(10, 2));
    INSERT INTO customers SELECT generate_series(0, 39);
    INSERT INTO products SELECT g, 10.5, 100 FROM generate_series(0, 29) g;";

#[tokio::test(flavor = "multi_thread")]
async fn checkouts_outlive_the_node_that_runs_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let start = |name: &str, join: &str| start(&folder.path().join(name), "127.0.0.1:0", join);
    let mut nodes = vec![start("1", "")];
    let first = nodes[0].connect().await;
    for script in [SHOP, include_str!("../../src/demo/checkout.sql")] {
        first.batch_execute(script).await.expect("the shop");
    }
    let join = rpc_of(&nodes[0]);
    nodes.extend([start("2", &join), start("3", &join)]);
    until(
        &first,
        "SELECT count(*) FROM phantom.replicas WHERE role = 'voter'",
        3,
    )
    .await;

    let holder = crate::cluster::lease_holder(&first).await;
    let victim = nodes.remove(holder as usize - 1);
    let client = nodes[0].connect().await;
    // The courier refuses every fourth. The keys make it safe to send this again.
    let checkouts = format!(
        "SELECT phantom.start_saga('checkout', jsonb_build_object('customer', g % 40, 'product', g % 30, 'quantity', 1 + g % 4), 'cart-' || g)
           FROM generate_series(1, {CHECKOUTS}) g"
    );
    at_last(async || client.execute(&checkouts, &[]).await).await;
    until(
        &client,
        "SELECT least(count(*), 1) FROM wallets WHERE balance < 2000",
        1,
    )
    .await;
    drop(victim);

    let in_state =
        |state: &str| format!("SELECT count(*) FROM phantom.sagas WHERE state = '{state}'");
    until(&client, &in_state("done"), CHECKOUTS / 4 * 3).await;
    until(&client, &in_state("compensated"), CHECKOUTS / 4).await;
    let wrong_stock = "SELECT count(*) FROM products p WHERE stock + (SELECT coalesce(sum(quantity), 0) FROM order_items WHERE product_id = p.id) <> 100";
    let wrong_money = "SELECT count(*) FROM wallets w WHERE balance + (SELECT coalesce(sum(total), 0) FROM orders WHERE customer_id = w.customer_id) <> 2000";
    assert_eq!(number(&client, wrong_stock).await, 0);
    assert_eq!(number(&client, wrong_money).await, 0);
    assert_eq!(
        number(&client, "SELECT count(*) FROM orders").await,
        CHECKOUTS / 4 * 3
    );

    let listed = done(
        &nodes[1],
        &["saga", "ls", "--state", "compensated", "--limit", "2"],
    );
    assert!(
        listed.ends_with("30 compensated\n") && listed.matches("cart-").count() == 2,
        "{listed}"
    );
    let id = number(&client, "SELECT id FROM phantom.sagas WHERE key = 'cart-3'")
        .await
        .to_string();
    let shown = done(&nodes[1], &["saga", "show", &id]);
    for told in [
        "key cart-3",
        "at most 3 parcels, not 4",
        "✗",
        "\nundo charge ",
        "\nundo reserve ",
    ] {
        assert!(shown.contains(told), "{told}: {shown}");
    }
    let said = refused(&nodes[1], &["saga", "cancel", &id, "--reason", "it's late"]);
    assert!(said.contains("is not running"), "{said}");
}
