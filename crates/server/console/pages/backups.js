// Where the backups are, and when the next one comes.

import { h, icon } from "../dom.js";
import { bytes, duration, moment, percent } from "../format.js";
import { badge, edit, measured, quiet, table, time } from "../parts.js";

const BACKUPS = `SELECT id, kind, what, location, name, as_of, state, progress, bytes, encrypted, begun, ended, error
  FROM phantom.backups ORDER BY id DESC`;
const LATEST = `SELECT what, location, as_of, 1000 * extract(epoch FROM now() - as_of) AS millis
  FROM phantom.backups WHERE state = 'done' AND kind <> 'restore' ORDER BY as_of DESC LIMIT 1`;
const SCHEDULES = "SELECT name, what, location, cron, time_zone, incremental, next_run, keep::text FROM phantom.backup_schedules ORDER BY next_run";

/** A daily backup has been missed by then. */
const OLD_MILLIS = 36 * 3_600_000;

function banner([latest]) {
  const [kind, headline, text] = latest
    ? [latest.millis > OLD_MILLIS ? "warn" : "good", `The last backup is ${duration(latest.millis)} old`, [`It has the ${latest.what} as of ${moment(latest.as_of)}, in `, h("code", latest.location), "."]]
    : ["warn", "No backup is known", "None has been made, or this role may not see them."];
  const write = !latest && h("button", { onclick: () => edit("BACKUP TO 'file:///var/backups/phantomdb';") }, "Make one");
  return h(`div.health.${kind}`, h("span.sign", icon(kind)), h("div", h("h2", headline), h("p", text)), write);
}

function backups(all) {
  const what = (it) => [
    h("p", h("strong", it.what), ` ${it.kind}${it.encrypted ? ", encrypted" : ""}`),
    h("code.quiet", it.location),
    it.name && quiet(` · ${it.name}`),
    it.error && h("p", it.error),
  ];
  const columns = [
    ["Begun", (it) => time(it.begun)],
    ["What, and where", what, "wide"],
    ["State", (it) => (it.state === "running" ? measured(percent(it.progress), it.progress) : badge(it.state))],
    ["Size", (it) => bytes(it.bytes), "number"],
    ["Took", (it) => it.ended && duration(it.ended - it.begun), "number"],
  ];
  return table("Backups and restores", all, columns, { empty: "None so far.", key: (it) => it.id });
}

function schedules(all) {
  const columns = [
    ["Name", (it) => it.name],
    ["What, and where", (it) => [h("p", h("strong", it.what), it.incremental ? " incremental" : " full"), h("code.quiet", it.location)], "wide"],
    ["When", (it) => [h("code", it.cron), quiet(` ${it.time_zone}`)]],
    ["Keeps", (it) => it.keep ?? "all"],
    ["Next", (it) => time(it.next_run)],
  ];
  return table("Schedules", all, columns, { empty: "No backup is scheduled." });
}

export default {
  title: "Backups",
  lead: "What could be restored, and from where.",
  draw: (view) => [
    view.panel({ sql: [LATEST] }, banner),
    view.panel({ title: "Schedules", sql: [SCHEDULES] }, schedules),
    view.panel({ title: "Backups and restores", sql: [BACKUPS] }, backups),
  ],
};
