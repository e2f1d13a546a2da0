// The sessions of all nodes, who waits for whom, and how to end one.

import { literal, rows } from "../api.js";
import { confirm, h, say } from "../dom.js";
import { counted, duration } from "../format.js";
import { badge, nothing, quiet, statement, table } from "../parts.js";

const sessions = (condition) => `SELECT pid, usename, datname, application_name, state, wait_event_type, query, backend_start::text,
       1000 * extract(epoch FROM now() - state_change) AS millis,
       CASE WHEN wait_event_type = 'Lock' THEN array_to_string(pg_blocking_pids(pid), ',') END AS blockers
  FROM pg_stat_activity WHERE ${condition}
 ORDER BY state = 'idle', state_change`;

/** Whoever holds a lock or waits for one: an idle session may hold advisory ones. */
const LOCKING = sessions("state <> 'idle' OR pid IN (SELECT pid FROM pg_locks)");
/** The console's own last for a moment, unless the editor runs something long. */
const ALL = `${sessions("application_name IS DISTINCT FROM 'phantomdb console' OR backend_start < now() - interval '2 s'")} LIMIT 200`;

/** A process id begins with its node's number. */
const PIDS_PER_NODE = 1_000_000;

const blockers = (session) => (session.blockers ? session.blockers.split(",").map(Number) : []);
const state = (it) => (it.wait_event_type === "Lock" ? badge("blocked") : it.state && badge(it.state));
const who = (it) => [`${it.usename} on ${it.datname}`, it.application_name].filter(Boolean).join(" · ");

async function end(view, session) {
  const body = [h("p", "Its connection is closed, and its open transaction is rolled back."), quiet(who(session)), statement(session.query)];
  if (!(await confirm(`End session ${session.pid}?`, body, "End the session"))) return;
  // A node that has restarted gives the same numbers again.
  const sql = `SELECT pg_terminate_backend(pid, 5000) AS ended FROM pg_stat_activity
    WHERE pid = ${session.pid} AND backend_start::text = ${literal(session.backend_start ?? "")}`;
  try {
    const [answer] = await rows(sql, { write: true });
    say(`Session ${session.pid} ${!answer ? "was gone already" : answer.ended ? "has ended" : "is told to end"}.`);
  } catch (error) {
    say(`Session ${session.pid} goes on: ${error.message}.`);
  }
  document.querySelector("h1").focus({ preventScroll: true });
  view.refresh(true);
}

// A role that may not see when a session began may not end it either, or has the command line for it.
const endButton = (view, it) => it.backend_start && h("button.small.ends", { onclick: () => end(view, it), "aria-label": `End session ${it.pid}` }, "End");

/** Each session once, below the first one that it waits for. */
function tree(view, all) {
  const waiters = Map.groupBy(all.flatMap((it) => blockers(it).map((pid) => [pid, it])), ([pid]) => pid);
  const seen = new Set();
  const branch = (it) => {
    seen.add(it.pid);
    const below = (waiters.get(it.pid) ?? []).map(([, waiter]) => waiter).filter(({ pid }) => !seen.has(pid));
    below.forEach(({ pid }) => seen.add(pid));
    const says = it.blockers ? `waits for ${blockers(it).join(", ")}` : `blocks ${counted(waiters.get(it.pid).length, "session")}`;
    return h(
      "li",
      { "data-key": it.pid },
      h(
        it.blockers ? "div.session" : "div.session.root",
        h("div", h("p", h("strong", `${it.pid} ${says}`), state(it), quiet(`for ${duration(it.millis)} · ${who(it)}`)), statement(it.query)),
        endButton(view, it),
      ),
      below.length > 0 && h("ul", below.map(branch)),
    );
  };
  // Those that wait for nobody first. What is left then waits in a circle, or for a session that is not shown.
  const involved = [...all.filter((it) => !it.blockers && waiters.has(it.pid)), ...all.filter((it) => it.blockers)];
  const roots = involved.map((it) => !seen.has(it.pid) && branch(it));
  return involved.length ? h("ul.tree", roots) : nothing("Nobody waits for a lock.");
}

const list = (view, all) =>
  table(
    "Sessions",
    all,
    [
      ["Session", (it) => [h("p", it.pid), quiet(`node ${Math.floor(it.pid / PIDS_PER_NODE)}`)]],
      ["Role", (it) => [h("p", it.usename), quiet(it.application_name || it.datname)]],
      ["State", state],
      ["For", (it) => duration(it.millis), "number"],
      ["Last statement", (it) => statement(it.query), "wide"],
      ["Action", (it) => endButton(view, it), "number"],
    ],
    { empty: "No client is connected.", key: (it) => it.pid },
  );

export default {
  title: "Sessions",
  lead: "The clients of all nodes.",
  draw: (view) => [
    view.panel({ title: "Who blocks whom", sql: [LOCKING] }, (all) => tree(view, all)),
    view.panel({ title: "All sessions", note: "The busy ones first, at most 200", sql: [ALL] }, (all) => list(view, all)),
  ],
};
