// What goes on in the shop while the tour looks: load, sagas, a slow statement, sessions that block each other.

const { Client } = require("pg");

/** It would run, if the console ever took a text for markup. */
const MARKUP = "<img src=x onerror=alert(1)>";

const pause = (millis) => new Promise((resolve) => setTimeout(resolve, millis));

async function connect(application_name) {
  const client = new Client({ connectionString: process.env.DSN, application_name });
  // Sessions are ended from the console.
  client.on("error", () => {});
  await client.connect();
  client.pid = (await client.query("SELECT pg_backend_pid() AS pid")).rows[0].pid;
  return client;
}

/** Reads whose busy keys wander through the orders, and some writes. */
async function browse() {
  const client = await connect("storefront");
  const any = (most) => 1 + Math.floor(Math.random() * most);
  for (const began = Date.now(); ; await pause(10)) {
    const order = 1 + (Math.floor((Date.now() - began) / 20 + any(500) + any(500)) % 3000);
    const statements = [
      ["SELECT * FROM orders WHERE id BETWEEN $1 AND $1 + 60", order],
      ["SELECT name, price FROM products WHERE id = $1", any(1000)],
      ["SELECT name, email FROM customers WHERE id = $1", any(5000)],
      any(10) === 1 && ["UPDATE orders SET status = 'shipped' WHERE id = $1", order],
    ];
    // Leases move meanwhile.
    for (const [sql, value] of statements.filter(Boolean)) await client.query(sql, [value]).catch(() => {});
  }
}

/** Gives the id of a saga that is undone. */
async function open(admin) {
  for (let id = 500; id < 3000; id += 500) await admin.query(`SELECT phantom.split_shard('orders', ${id}::bigint)`);
  await admin.query(`SELECT phantom.set_scaling_policy('sale', '{"kind": "manual", "nodes": 12, "dry_run": true}')`);
  await admin.query("CREATE ROLE clerk LOGIN PASSWORD 'secret'");
  const checkout = async (customer, quantity) => {
    const cart = { customer, product: customer, quantity };
    return (await admin.query("SELECT phantom.start_saga('checkout', $1, $2) AS id", [cart, `cart-${customer}`])).rows[0].id;
  };
  for (const customer of [11, 12, 13]) await checkout(customer, 1);
  browse();
  // The courier takes at most three parcels.
  return checkout(14, 4);
}

async function report() {
  const client = await connect("reports");
  await client.query("SET phantom.slow_statement_time = 0");
  await client.query(`SELECT c.country, count(*) AS orders, sum(i.price * i.quantity) AS revenue
  FROM orders o JOIN customers c ON c.id = o.customer_id JOIN order_items i ON i.order_id = o.id GROUP BY c.country ORDER BY revenue DESC`);
  await client.end();
}

/** One session holds a row; one waits for it and holds another; one waits for that. */
async function jam() {
  const [holder, first, second] = await Promise.all(["psql", "checkout", "refunds"].map(connect));
  await holder.query("BEGIN");
  await holder.query("UPDATE wallets SET balance = balance + 10 WHERE customer_id = 42");
  await first.query("BEGIN");
  await first.query("UPDATE wallets SET balance = balance + 25 WHERE customer_id = 7");
  const done = Promise.all([
    first.query("UPDATE wallets SET balance = balance - 25 WHERE customer_id = 42").then(() => first.query("COMMIT")),
    second.query("UPDATE wallets SET balance = balance + 5 WHERE customer_id = 7"),
  ]);
  return { holder, first, second, done };
}

module.exports = { MARKUP, connect, jam, open, pause, report };
