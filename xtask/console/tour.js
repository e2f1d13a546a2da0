// Clicks through the console as an operator would, and checks what it shows. `cargo xtask console` runs it.
//
// DSN: the demo's database. BROWSER: Chromium. SCREENSHOTS: a folder for those of the documentation, if they are wanted.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const axe = require("axe-core");
const { chromium } = require("playwright-core");
const shop = require("./shop.js");

const DEADLINE_MILLIS = 90_000;
/** A larger picture is cut off at its bottom. */
const MAX_SCREENSHOT_BYTES = 150 * 1024;
const [WIDE, NARROW] = [{ width: 1280, height: 800 }, { width: 390, height: 844 }];
/** The browser is told that this is 127.0.0.1, as a site's DNS could. */
const FOREIGN_NAME = "db.example.test";
/** Columns that the heat map has at least when it is looked at. */
const HEAT_SAMPLES = 16;

let page;
let failures = 0;
/** Errors of scripts, refusals of the content security policy, and dialogs that markup has opened. */
const accidents = [];

async function step(name, work) {
  try {
    await work();
    assert.deepEqual(accidents.splice(0), []);
    console.log(`ok      ${name}`);
  } catch (error) {
    failures += 1;
    const shown = await page.locator(".report").allInnerTexts();
    console.log(`FAILED  ${name}\n${error.stack}\n${shown.join("\n")}`);
  }
}

/** Waits until something of the page shows this text. */
const sees = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const button = (name) => page.getByRole("button", { name, exact: true });
const loaded = () => page.locator("[aria-busy]").first().waitFor({ state: "detached" });

async function visit(name) {
  await page.getByRole("navigation").getByRole("link", { name }).click();
  await sees("h1", name);
  await loaded();
}

async function run(sql) {
  await page.getByRole("textbox", { name: "SQL" }).fill(sql);
  await page.keyboard.press("Control+Enter");
}

async function until(client, condition) {
  for (const began = Date.now(); !(await client.query(`SELECT ${condition} AS holds`)).rows[0].holds; await shop.pause(100)) {
    assert.ok(Date.now() - began < DEADLINE_MILLIS, `never: ${condition}`);
  }
}

/** What is shown now passes axe and fits the screen, wide in light and narrow in dark. `shots`: names of pictures of either. */
async function inspect(shots = {}) {
  for (const [size, colorScheme, name] of [[NARROW, "dark", shots.narrow], [WIDE, "light", shots.wide]]) {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
    const { violations } = await page.evaluate("axe.run({ preload: false, resultTypes: ['violations'] })");
    assert.deepEqual(violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`), []);
    assert.ok((await page.evaluate("document.documentElement.scrollWidth")) <= size.width, `wider than ${size.width} pixels`);
    if (!name || !process.env.SCREENSHOTS) continue;
    let picture = await page.screenshot();
    for (let height = size.height - 40; picture.length > MAX_SCREENSHOT_BYTES; height -= 40) {
      picture = await page.screenshot({ clip: { x: 0, y: 0, width: size.width, height } });
    }
    fs.mkdirSync(process.env.SCREENSHOTS, { recursive: true });
    fs.writeFileSync(path.join(process.env.SCREENSHOTS, `${name}.png`), picture);
  }
}

async function ofWork(admin, saga) {
  await step("the editor reads, draws, and points at errors", async () => {
    await visit("SQL editor");
    await run(`SELECT '${shop.MARKUP}' AS "${shop.MARKUP}", NULL AS nothing`);
    await sees("td", shop.MARKUP);
    await sees("th", shop.MARKUP);
    await inspect();
    await run("SELECT 1,\n  2 +* FROM");
    await sees(".plan", "line 2:");
    await run("SELECT placed_at::date, count(*) FROM orders GROUP BY 1");
    await sees("th", "placed_at");
    await button("Chart").click();
    await page.locator(".lines path.line").waitFor({ state: "attached" });
    await run("SELECT p.category, sum(i.price * i.quantity) AS revenue\n  FROM order_items i JOIN products p ON p.id = i.product_id\n GROUP BY p.category\n ORDER BY revenue DESC;");
    await sees(".bars", "kitchen");
    await inspect({ wide: "editor" });
  });
  await step("it writes only when it is allowed to, and stops when it is told to", async () => {
    const update = "UPDATE customers SET name = 'Ada' WHERE id = 1";
    await run(update);
    await sees(".report", "Allow writes");
    await page.getByRole("switch").check();
    await run(update);
    await sees("h2", "UPDATE 1");
    const sleeps = "EXISTS (SELECT FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(250)')";
    await run("SELECT pg_sleep(250)");
    await until(admin, sleeps);
    await button("Stop").click();
    await until(admin, `NOT ${sleeps}`);
  });
  await step("a saga that was undone, on its timeline", async () => {
    await visit("Sagas");
    await page.getByRole("link", { name: "compensated" }).click();
    await page.getByRole("link", { name: `checkout ${saga}` }).click();
    await sees(".timeline li", "undo reserve");
    await sees(".timeline li", "at most 3 parcels");
    await inspect({ wide: "saga" });
  });
  await step("which table is large", async () => {
    await visit("Tables");
    await sees("[aria-label=Tables] tbody tr:first-child", /order.*MiB|order.*KiB/);
    await sees("[aria-label=Indexes] tr", "orders_placed_at");
    await inspect();
  });
  await step("which statement is slow, and its plan", async () => {
    await shop.report();
    await visit("Statements");
    await sees("[aria-label=Statements] tr", "FROM customers WHERE id = $1");
    await page.locator("summary", { hasText: "c.country" }).click();
    await sees("[open] .plan", /Join|Loop/);
    await inspect();
  });
  await step("who blocks whom, and a session is ended by the keyboard", async () => {
    const { holder, first, second, done } = await shop.jam();
    await visit("Sessions");
    await sees(".tree > li > .session", `${holder.pid} blocks 1 session`);
    await sees(".tree li li li .session", `${second.pid} waits for ${first.pid}`);
    await inspect({ wide: "sessions" });
    await button(`End session ${holder.pid}`).first().focus();
    // The focus outlasts a refresh.
    const before = await page.locator(".tree").innerText();
    await page.waitForFunction((text) => document.querySelector(".tree").innerText !== text, before);
    await page.keyboard.press("Enter");
    await sees("dialog", `End session ${holder.pid}?`);
    await inspect();
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await sees("[role=status] p", "has ended");
    await done;
    await sees("main", "Nobody waits for a lock");
  });
}

async function ofCluster(admin, nodes) {
  await step("nodes by region", async () => {
    await visit("Nodes");
    assert.equal(await page.locator(".node").count(), nodes.length);
    assert.equal(await page.locator(".region").count(), new Set(nodes.map((it) => it.locality.split(",")[0])).size);
    await inspect({ wide: "nodes" });
    if (!nodes[0].locality) return;
    assert.deepEqual((await page.locator(".pins.wide .pin span").allInnerTexts()).sort(), ["asia", "eu", "us"]);
    await button("asia 3 of 3 live").press("Enter");
    await sees(".region h2:focus", "asia");
  });
  await step("moves and scaling decisions have reasons", async () => {
    await visit("Moves");
    await sees("[aria-label=Moves] tr", /split/i);
    await sees("[aria-label='Scaling decisions'] tr", /sale.*to 12 nodes.*dry run/);
    await inspect();
  });
  await step("where the backup is", async () => {
    await visit("Backups");
    await sees(".health", "No backup is known");
    const folder = fs.mkdtempSync(path.join(os.tmpdir(), "backup-"));
    await admin.query(`BACKUP TO 'file://${folder}'`).finally(() => fs.rmSync(folder, { recursive: true }));
    await sees(".health.good", folder);
    await inspect();
  });
  await step("the heat map has the shards of orders", async () => {
    await visit("Shards");
    assert.ok((await page.locator(".heat > p", { hasText: "orders" }).count()) >= 5);
    await page.locator(".heat rect:not(.shade0)").first().waitFor();
    await page.locator(`.heat rect:nth-child(${HEAT_SAMPLES})`).first().waitFor();
    await inspect({ wide: "shards" });
  });
  await step("health in a sentence", async () => {
    await visit("Overview");
    await sees(".health.good", new RegExp(`All is well.*${nodes.length} node`));
    await inspect({ wide: "overview", narrow: "phone" });
  });
}

async function tour() {
  const admin = await shop.connect("tour");
  const saga = await shop.open(admin);
  const nodes = (await admin.query("SELECT http_address, locality FROM phantom.nodes ORDER BY id")).rows;
  const address = new URL(`http://${nodes[0].http_address}/`);
  const args = ["--disable-gpu", "--disable-lcd-text", `--host-resolver-rules=MAP ${FOREIGN_NAME} 127.0.0.1`, "--no-proxy-server"];
  const browser = await chromium.launch({ executablePath: process.env.BROWSER, args });
  page = await browser.newPage({ viewport: WIDE });
  page.setDefaultTimeout(DEADLINE_MILLIS);
  page.on("pageerror", (error) => accidents.push(error.message));
  page.on("dialog", (dialog) => (accidents.push("a dialog"), dialog.dismiss()));
  page.on("console", (line) => /Content.Security.Policy|Trusted/i.test(line.text()) && accidents.push(line.text()));

  await step("this machine logs in without a password", async () => {
    await page.goto(address.href);
    await sees("main", "needs no password");
    await inspect();
    await page.keyboard.press("Enter");
    await sees("h1", "Overview");
  });
  await ofWork(admin, saga);
  await ofCluster(admin, nodes);
  await step("a node that is gone is not shown as well", async () => {
    await page.route("**/api/sql", (route) => route.abort());
    await sees("main .report", "does not answer");
    await page.locator(".health").waitFor({ state: "detached" });
    await page.unrouteAll();
    await sees(".health", "All is well");
  });
  await step("by another name it takes a password, and a page says what a role may not see", async () => {
    await button("Log out").click();
    await sees("h1", "Log in");
    await page.goto(`http://${FOREIGN_NAME}:${address.port}/`);
    await page.getByLabel("Role").fill("clerk");
    await page.getByLabel("Password").fill("wrong");
    await page.keyboard.press("Enter");
    await sees("[role=alert]", "password authentication failed");
    await page.getByLabel("Password").fill("secret");
    await page.keyboard.press("Enter");
    await sees("main .report", "permission denied");
    await inspect();
    await admin.query("ALTER ROLE clerk NOLOGIN");
    await sees("h1", "Log in");
  });
  await browser.close();
}

tour().then(
  () => process.exit(failures ? 1 : 0),
  (error) => {
    console.log(error);
    process.exit(2);
  },
);
