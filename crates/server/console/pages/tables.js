// How large tables are, and which indexes earn their keep.

import { h } from "../dom.js";
import { bytes, count, most } from "../format.js";
import { badge, legend, measured, quiet, table } from "../parts.js";

const SIZES = `SELECT * FROM (
  SELECT relid::regclass::text AS name, pg_table_size(relid) AS table_bytes, pg_indexes_size(relid) AS index_bytes,
         n_live_tup, seq_scan, idx_scan, n_tup_ins + n_tup_upd + n_tup_del AS writes
    FROM pg_stat_user_tables) t
 ORDER BY table_bytes + index_bytes DESC LIMIT 100`;

const INDEXES = `SELECT s.indexrelname, s.relid::regclass::text AS of_table, s.idx_scan, i.indisunique, i.indisprimary
  FROM pg_stat_user_indexes s JOIN pg_index i ON i.indexrelid = s.indexrelid
 ORDER BY s.idx_scan DESC, 2, 1 LIMIT 500`;

/** A large table may have to be analysed first. */
const SIZES_TIMEOUT_MILLIS = 300_000;

function sizes(all) {
  const total = (it) => it.table_bytes + it.index_bytes;
  const largest = most(all, total);
  const columns = [
    ["Table", (it) => h("strong", it.name), "wide"],
    ["Rows, about", (it) => count(it.n_live_tup), "number"],
    ["Whole scans", (it) => count(it.seq_scan), "number"],
    ["By index", (it) => count(it.idx_scan), "number"],
    ["Rows written", (it) => count(it.writes), "number"],
    ["Indexes", (it) => bytes(it.index_bytes), "number"],
    ["In all", (it) => measured(bytes(total(it)), it.table_bytes / largest, it.index_bytes / largest), "number"],
  ];
  return [table("Tables", all, columns, { empty: "This database has no tables." }), all.length > 0 && h("div.more", legend(["rows", "indexes"]))];
}

function indexes(all) {
  const busiest = most(all, (it) => it.idx_scan);
  // A unique index works even if no query reads it.
  const kind = (it) => (it.indisprimary ? quiet("primary key") : it.indisunique ? quiet("unique") : it.idx_scan === 0 && badge("unused"));
  const columns = [
    ["Index", (it) => [it.indexrelname, " ", kind(it)], "wide"],
    ["Table", (it) => it.of_table],
    ["Scans", (it) => measured(count(it.idx_scan), it.idx_scan / busiest), "number"],
  ];
  return table("Indexes", all, columns, { empty: "This database has no indexes." });
}

export default {
  title: "Tables",
  lead: "What is large, and what is used.",
  draw: (view) => [
    view.panel({ title: "Largest tables", note: "One copy of each, measured when this page was opened", sql: [SIZES], once: true, timeout: SIZES_TIMEOUT_MILLIS }, sizes),
    view.panel({ title: "Use of indexes", note: "Since the nodes started", sql: [INDEXES] }, indexes),
  ],
};
