// Charts. Shapes are SVG that stretches to its box; words are HTML beside it, so that they keep their size.

import { isNumber, isTime, toDate } from "./api.js";
import { h } from "./dom.js";
import { most, short } from "./format.js";
import { legend, nothing } from "./parts.js";

/** As many as there are colours. */
const MAX_SERIES = 4;
const MAX_BARS = 60;
const TICKS = 4;

const canvas = (...shapes) => h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, shapes);
const line = (points) => points.map(([x, y], at) => `${at ? "L" : "M"}${x.toFixed(2)} ${y.toFixed(2)}`).join("");

export function sparkline(values) {
  const top = most(values, (it) => it) * 1.15 || 1;
  const all = values.length === 1 ? [values[0], values[0]] : values;
  const path = line(all.map((value, at) => [(at / (all.length - 1)) * 100, 97 - ((value || 0) / top) * 94]));
  return h("div.spark", canvas(h("path.area", { d: `${path}V100H0z` }), h("path.line.series0", { d: path })));
}

/** Shades of a heat map, beside the one of no load. */
export const SHADES = 7;

/** One row of a heat map, of cells `{ share, title }`. */
export function heatRow(cells) {
  const cell = (it, at) => h(`rect.shade${Math.round(Math.sqrt(it.share) * SHADES)}`, { x: at, width: 1, height: 1 }, h("title", it.title));
  return h("svg", { viewBox: `0 0 ${cells.length} 1`, preserveAspectRatio: "none" }, cells.map(cell));
}

/** A result whose first column names or places its rows: lines over time or many numbers, else bars. */
export function chart({ columns, rows }) {
  const numbers = columns.map((column, at) => ({ ...column, at })).filter(({ type, at }) => at > 0 && isNumber(type));
  const series = numbers.slice(0, MAX_SERIES).map(({ name, at }) => ({ name, at, values: rows.map((row) => finite(row[at])) }));
  if (!series.length || !rows.length) return nothing("A chart takes rows with a name or a time in the first column, and numbers in others.");
  const { name, type } = columns[0];
  const isLine = rows.length > 1 && (isTime(type) || (isNumber(type) && rows.length > MAX_BARS / 2));
  const label = `${series.map((it) => it.name).join(", ")} by ${name}; the table has the same numbers`;
  const drawn = isLine ? lines(rows, series, isTime(type)) : bars(rows, series);
  return h("div.chart", { role: "img", "aria-label": label }, legend(series.map((it) => it.name)), drawn);
}

const finite = (text) => (text !== null && Number.isFinite(Number(text)) ? Number(text) : null);

/** Round ends of an axis that has zero and all values. */
function axis(series) {
  const values = series.flatMap((it) => it.values);
  const [below, above] = [most(values, (it) => -it), most(values, (it) => it)];
  const rough = (below + above || 1) / TICKS;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = [1, 2, 2.5, 5, 10].find((it) => it * power >= rough) * power;
  const [low, high] = [-Math.ceil(below / step), Math.max(Math.ceil(above / step), below ? 0 : 1)];
  const ticks = Array.from({ length: high - low + 1 }, (_, at) => (high - at) * step);
  return { ticks, place: (value) => ((value / step - low) / (high - low)) * 100 };
}

function bars(rows, series) {
  const { place } = axis(series);
  const one = ({ values }, row, at) => {
    const [from, to] = [place(0), place(values[row] ?? 0)].sort((a, b) => a - b);
    return h("div", h(`i.series${at}`, { style: { "margin-left": `${from * 0.85}%`, width: `${(to - from) * 0.85}%` } }), short(values[row]));
  };
  return [
    h("div.bars", rows.slice(0, MAX_BARS).map(([name], row) => [h("span", name ?? "NULL"), h("div", series.map((it, at) => one(it, row, at)))])),
    rows.length > MAX_BARS && h("p.quiet", `The first ${MAX_BARS} rows.`),
  ];
}

function lines(rows, series, overTime) {
  const all = rows.map(([text], row) => ({ text, row, x: text === null ? NaN : Number(overTime ? toDate(text) : text) }));
  const points = all.filter(({ x }) => Number.isFinite(x)).sort((a, b) => a.x - b.x);
  if (!points.length) return nothing("The first column has no values.");
  const [first, last] = [points[0], points.at(-1)];
  const { ticks, place } = axis(series);
  const across = (x) => ((x - first.x) / (last.x - first.x || 1)) * 100;
  const path = ({ values }, at) => {
    const known = points.filter(({ row }) => values[row] !== null);
    return h(`path.line.series${at}`, { d: line(known.map(({ x, row }) => [across(x), 100 - place(values[row])])) });
  };
  const grid = h("path.grid", { d: ticks.map((tick) => `M0 ${100 - place(tick)}H100`).join("") });
  return h(
    "div.lines",
    h("div.ticks", ticks.map((tick) => h("span", short(tick)))),
    canvas(grid, series.map(path)),
    h("div.axis", [first, last].map(({ text }) => h("span", text.replace(/ 00:00:00.*/, "")))),
  );
}
