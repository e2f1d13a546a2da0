// Regions on a map of the world. The map is a picture: the list beside it says the same in words, and takes the keyboard.

import { h } from "./dom.js";
import { counted, listed, sum } from "./format.js";
import { LAND } from "./land.js";
import { badge } from "./parts.js";
import { locate } from "./places.js";

/** In the units of the outline. */
const WORLD = { x: -340, y: -160, width: 700, height: 280 };
/** Regions that are near each other are shown larger, as far as the outline bears it. */
const MAX_ZOOM = 4;
/** The share of the map that the regions may spread over. */
const FILLED = 0.55;
/** What a pin and its name cover, as shares of a wide map and of a narrow one. Regions that are nearer than that share a pin. */
const ROOM = { wide: { x: 0.12, y: 0.16 }, narrow: { x: 0.2, y: 0.28 } };

const toneOf = (live, all) => (live === all ? "good" : live ? "warn" : "bad");

/** The part of the world that is shown. */
function frame(points) {
  const range = (key) => (points.length ? [Math.min, Math.max].map((end) => end(...points.map((it) => it[key]))) : [-Infinity, Infinity]);
  const [[left, right], [top, bottom]] = [range("x"), range("y")];
  const share = Math.max((right - left) / WORLD.width / FILLED, (bottom - top) / WORLD.height / FILLED, 1 / MAX_ZOOM);
  if (share >= 1) return WORLD;
  const [width, height] = [WORLD.width * share, WORLD.height * share];
  return { x: (left + right - width) / 2, y: (top + bottom - height) / 2, width, height };
}

function pins(placed, shown, size) {
  const groups = [];
  for (const region of placed) {
    const [x, y] = [(region.x - shown.x) / shown.width, (region.y - shown.y) / shown.height];
    const near = groups.find((it) => Math.abs(it.x - x) < ROOM[size].x && Math.abs(it.y - y) < ROOM[size].y);
    if (near) near.regions.push(region);
    else groups.push({ x, y, regions: [region] });
  }
  const pin = ({ x, y, regions }) => {
    const [live, all] = [sum(regions, (it) => it.live), sum(regions, (it) => it.nodes)];
    return h(
      `div.pin.${toneOf(live, all)}`,
      { style: { "--x": `${100 * x}%`, "--y": `${100 * y}%` }, title: listed(regions.map((it) => it.name)) },
      h("strong", live === all ? all : `${live}/${all}`),
      h("span", regions.length > 1 ? counted(regions.length, "region") : regions[0].name),
    );
  };
  return h(`div.pins.${size}`, { style: { "--room": `${100 * ROOM[size].x}%` } }, groups.map(pin));
}

function picture(placed) {
  const shown = frame(placed);
  const names = placed.length ? listed(placed.map((it) => it.name)) : "none of the regions";
  return h(
    "div.world",
    { role: "img", "aria-label": `A map of the world with ${names}` },
    h(
      "svg",
      { viewBox: `${shown.x} ${shown.y} ${shown.width} ${shown.height}` },
      h("path.land", { d: LAND }),
      h("path.spots", { d: placed.map((it) => `M${it.x} ${it.y}h0`).join("") }),
    ),
    Object.keys(ROOM).map((size) => pins(placed, shown, size)),
  );
}

function list(title, regions) {
  const line = ({ name, live, nodes, show }) =>
    h("li", { "data-key": name }, h("button", { onclick: show }, h("span", name ?? "No region"), " ", badge(`${live} of ${nodes} live`, toneOf(live, nodes))));
  return regions.length > 0 && h("div", { "data-key": title }, h("p.quiet", title), h("ul", { "aria-label": title }, regions.map(line)));
}

/** `regions`: `{ name, nodes, live, show() }`, with numbers of nodes. */
export function map(regions) {
  const placed = regions.flatMap((region) => {
    const at = locate(region.name);
    return at ? { ...region, x: 2 * at.longitude, y: -2 * at.latitude } : [];
  });
  const others = regions.filter((it) => !locate(it.name));
  return h("section.card.map", { "aria-label": "Map of regions" }, picture(placed), h("div.places", list("On the map", placed), list("Not on the map", others)));
}
