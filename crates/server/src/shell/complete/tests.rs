use super::*;
use crate::shell::names::ForeignKey;
use proptest::prelude::*;

fn shop() -> Names {
    let mut names = Names {
        functions: vec![
            ("pg_catalog".into(), "count".into()),
            ("phantom".into(), "drain_node".into()),
        ],
        types: vec!["jsonb".into()],
        settings: vec!["phantom.priority".into(), "search_path".into()],
        ..Names::default()
    };
    for (schema, name, columns) in [
        ("public", "customers", "id country"),
        ("public", "orders", "id customer_id total"),
        ("public", "Old Stock", "user Price"),
        ("phantom", "nodes", "id state"),
        ("pg_catalog", "pg_class", "relname"),
    ] {
        let relation = Relation {
            schema: schema.into(),
            name: name.into(),
            is_visible: schema != "phantom",
            columns: (1..).zip(columns.split(' ').map(String::from)).collect(),
            foreign_keys: Vec::from_iter((name == "orders").then(|| ForeignKey {
                parent: "customers".into(),
                columns: vec![(2, 1)],
            })),
        };
        names.relations.insert(name.into(), relation);
    }
    names
}

#[test]
fn what_is_offered_follows_the_place_of_the_cursor() {
    for (text, expected) in [
        ("SEL|", "SELECT"),
        ("select * from |", "\"Old Stock\"; customers; orders"),
        ("select * from orders, cu|", "customers"),
        ("select * from \"O|", "\"Old Stock\"; orders"),
        ("select * from pg_cl|", "pg_class"),
        ("select * from ph|", "phantom."),
        ("select * from phantom.|", "drain_node(; nodes"),
        ("select o.| from orders o", "customer_id; id; total"),
        ("select n.s| from phantom.nodes AS n", "state"),
        ("select co| from customers", "country"),
        ("select cou| from orders", "count("),
        ("select tot|", "total"),
        ("select | from \"Old Stock\" s", "\"Price\"; \"user\"; s."),
        ("select * from orders wh|", "when; where"),
        ("select * from orders order by id, t|", "total"),
        (
            "select 1 from orders; select 1 from customers where c|",
            "country; customers.",
        ),
        (
            "select * from customers c join orders o on |",
            "o.customer_id = c.id",
        ),
        (
            "select * from orders o left join customers on |",
            "customers.id = o.customer_id",
        ),
        ("update orders set t|", "total"),
        ("insert into orders (id, c|", "customer_id"),
        ("create index on or|", "orders"),
        ("select '{}'::js|", "jsonb"),
        ("set local phantom.p|", "priority"),
        ("show sea|", "search_path"),
        ("select 'from or|", ""),
        ("\\wa|", "warn; watch"),
        ("\\d cu|", "customers"),
    ] {
        let cursor = text.find('|').expect("a cursor");
        let (_, found) = complete(&shop(), &text.replace('|', ""), cursor);
        assert_eq!(found.join("; "), expected, "{text}");
    }
}

proptest! {
    #[test]
    fn no_text_is_a_panic(
        before in "(from |on |set |orders|[é.,;:\"'()\\\\ ]){0,12}",
        after in "( from |orders|[é.,;\"'() ]){0,6}",
    ) {
        let (start, _) = complete(&shop(), &format!("{before}{after}"), before.len());
        prop_assert!(before.is_char_boundary(start));
    }
}
