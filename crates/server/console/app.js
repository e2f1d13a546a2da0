// The frame around the pages, and the clock that refreshes them.
//
// A page is `{ title, lead, draw(view) }`. It asks the view for panels; a panel is some queries and a function of their rows.
// Each panel loads and fails by itself.

import { login, logOut, rows, useDatabase } from "./api.js";
import { h, icon, patch } from "./dom.js";
import { forget, sample } from "./history.js";
import { loginPage } from "./login.js";
import backups from "./pages/backups.js";
import editor from "./pages/editor.js";
import moves from "./pages/moves.js";
import nodes from "./pages/nodes.js";
import overview from "./pages/overview.js";
import sagas from "./pages/sagas.js";
import sessions from "./pages/sessions.js";
import shards from "./pages/shards.js";
import statements from "./pages/statements.js";
import tables from "./pages/tables.js";
import { edit, nothing, report } from "./parts.js";

const GROUPS = { Cluster: { overview, nodes, shards, moves, backups }, Work: { sessions, statements, tables, sagas, editor } };
const PAGES = new Map(Object.values(GROUPS).flatMap(Object.entries));

/** Between two refreshes at least. */
const REFRESH_MILLIS = 3000;
/** What is slow rests this many times as long as it took, so that a console is no load. */
const REST = 5;
const MAX_REST_MILLIS = 15_000;

const app = document.getElementById("app");
let view = null;
let paused = false;

/** Work that is done again and again, never twice at a time. */
function repeated(work) {
  let due = 0;
  return async (now = false) => {
    if (due === Infinity || (!now && performance.now() < due)) return;
    const began = performance.now();
    due = Infinity;
    await work();
    due = performance.now() + Math.min((performance.now() - began) * REST, MAX_REST_MILLIS);
  };
}

/** One visit of a page. Leaving it cancels its queries. */
class View {
  #left = new AbortController();
  #panels = [];
  signal = this.#left.signal;

  constructor(name, parameters) {
    this.name = name;
    this.parameters = new URLSearchParams(parameters);
  }

  /**
   * `draw` gets the rows of each of `sql`. `reads`: queries that it gets its rows from in another way.
   * `once`: it is too expensive to be refreshed by the clock. Without a `title` there is no card around it.
   */
  panel({ title, note, sql = [], reads = [], once = false, timeout }, draw) {
    const body = h("div.body", { "aria-busy": "true" }, nothing("Loading…"));
    const load = repeated(async () => {
      try {
        patch(body, await draw(...(await Promise.all(sql.map((it) => rows(it, { signal: this.signal, timeout }))))));
      } catch (error) {
        if (!this.signal.aborted) patch(body, report(error));
      }
      body.removeAttribute("aria-busy");
    });
    if (!once) this.#panels.push(load);
    load();
    if (!title) return body;
    const source = [...reads, ...sql].map((it) => `${it};\n`).join("\n");
    const tools = [
      once && h("button.small", { onclick: () => load(true), "aria-label": `Refresh: ${title}` }, "Refresh"),
      h("button.small", { onclick: () => edit(source), "aria-label": `SQL of: ${title}` }, "SQL"),
    ];
    return h("section.card", h("header", h("div", h("h2", title), note && h("p.quiet", note)), tools), body);
  }

  refresh(now = false) {
    this.#panels.forEach((load) => load(now));
  }

  leave() {
    this.#left.abort();
  }
}

function show({ focus }) {
  if (!login()) return;
  const [, wanted, parameters] = location.hash.match(/^#\/(\w*)\??(.*)/) ?? [];
  const name = PAGES.has(wanted) ? wanted : "overview";
  const page = PAGES.get(name);
  view?.leave();
  view = new View(name, parameters);
  document.title = `${page.title} · PhantomDB`;
  for (const link of app.querySelectorAll("nav a")) link.ariaCurrent = link.hash === `#/${name}` ? "page" : null;
  const main = app.querySelector("main");
  main.replaceChildren(h("div.title", h("h1", { tabindex: -1 }, page.title), h("p.quiet", page.lead)), ...page.draw(view));
  if (focus) (main.querySelector("[data-focus]") ?? main.querySelector("h1")).focus({ preventScroll: true });
  scrollTo(0, 0);
}

function frame() {
  const { user, database } = login();
  const databases = h("select", { "aria-label": "Database", onchange: (event) => useDatabase(event.target.value) }, h("option", database));
  rows("SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate AND has_database_privilege(oid, 'CONNECT') ORDER BY 1").then(
    (all) => databases.replaceChildren(...all.map(({ datname }) => h("option", { value: datname, selected: datname === database }, datname))),
    () => {},
  );
  const tool = (name, label, onclick) => h("button.tool", { onclick, title: label, "aria-label": label }, icon(name));
  const pause = tool("pause", "Pause refreshing", () => {
    paused = !paused;
    pause.ariaPressed = paused;
  });
  pause.ariaPressed = paused;
  const link = ([name, page]) => h("li", h("a", { href: `#/${name}` }, icon(name), page.title));
  return h(
    "div.frame",
    h(
      "header.side",
      h("button.skip", { onclick: () => app.querySelector("h1").focus() }, "Skip to the page"),
      h("p.brand", h("img", { src: "console/icon.svg", alt: "" }), h("span", "PhantomDB")),
      h("nav", { "aria-label": "Pages" }, Object.entries(GROUPS).map(([group, pages]) => [h("p", group), h("ul", Object.entries(pages).map(link))])),
      h(
        "div.account",
        h("label", h("span", "Database"), databases),
        h("p", h("span.unseen", "Logged in as "), user),
        pause,
        tool("theme", "Light or dark", switchTheme),
        tool("leave", "Log out", logOut),
      ),
    ),
    h("main"),
  );
}

function switchTheme() {
  const now = document.documentElement.dataset.theme ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light");
  localStorage.theme = document.documentElement.dataset.theme = now === "dark" ? "light" : "dark";
}

async function start(event) {
  view?.leave();
  if (login()) {
    const hadFocus = document.activeElement.matches("select");
    app.replaceChildren(frame());
    show({ focus: Boolean(event) });
    if (hadFocus) app.querySelector("select").focus();
  } else {
    forget();
    document.title = "Log in · PhantomDB";
    app.replaceChildren(await loginPage());
    app.querySelector("input")?.focus();
  }
}

// The panels that show samples tell of their errors.
const takeSample = repeated(() => sample().catch(() => {}));

setInterval(() => {
  if (!login() || paused || document.hidden) return;
  takeSample();
  view.refresh();
}, REFRESH_MILLIS);
if (localStorage.theme) document.documentElement.dataset.theme = localStorage.theme;
addEventListener("hashchange", () => show({ focus: true }));
addEventListener("login", start);
start();
