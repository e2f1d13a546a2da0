// Elements are made by calls, and text only ever becomes text nodes: nothing in the console parses markup.

const SVG = new Set(["svg", "path", "rect", "title"]);
const HANDLERS = ["onclick", "onchange", "oninput", "onkeydown", "onsubmit"];

/** An element. `name` may carry classes: `div.card.wide`. `style` is an object. Children that are null or false are left out. */
export function h(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const element = SVG.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  if (classes.length) element.classList.add(...classes);
  for (const [key, value] of Object.entries(attributes)) {
    if (value == null || value === false) continue;
    if (key.startsWith("on")) element[key] = value;
    else if (key === "style") Object.entries(value).forEach(([property, it]) => element.style.setProperty(property, it));
    else element.setAttribute(key, value === true ? "" : value);
  }
  for (const child of flat(children)) element.append(child);
  return element;
}

const flat = (children) => children.flat(Infinity).filter((child) => child != null && child !== false && child !== "");

/** Makes the children of `parent` like these. Elements stay where they can, and so do focus, scrolling, and what is unfolded. */
export function patch(parent, ...children) {
  const wanted = flat(children).map((child) => (child instanceof Node ? child : new Text(child)));
  const keys = new Set(wanted.map(keyOf));
  for (const old of [...parent.childNodes]) if (keyOf(old) && !keys.has(keyOf(old))) old.remove();
  let old = parent.firstChild;
  for (const fresh of wanted) {
    if (old?.nodeName === fresh.nodeName && keyOf(old) === keyOf(fresh)) {
      update(old, fresh);
      old = old.nextSibling;
    } else {
      parent.insertBefore(fresh, old);
    }
  }
  while (old) {
    const next = old.nextSibling;
    old.remove();
    old = next;
  }
}

const keyOf = (node) => node.dataset?.key;

function update(old, fresh) {
  if (old instanceof Text) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || value === old.getAttribute(name)) continue;
    if (name === "style") old.style.cssText = fresh.style.cssText;
    else if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  for (const handler of HANDLERS) old[handler] = fresh[handler];
  patch(old, [...fresh.childNodes]);
}

const ICONS = {
  overview: "M3 12h4l3-7 4 14 3-7h4",
  nodes: "M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01",
  shards: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z",
  moves: "M4 8h15l-4-4M20 16H5l4 4",
  sessions: "M9 4a3.5 3.5 0 1 0 .01 0M3 20a6 6 0 0 1 12 0M16 5a3 3 0 0 1 0 6M18 15a6 6 0 0 1 3 5",
  statements: "M12 5a8 8 0 1 0 .01 0M12 9v4l3 2M9 2h6",
  tables: "M4 5h16v14H4zM4 10h16M10 10v9",
  sagas: "M4 6h7M8 12h8M14 18h6",
  backups: "M3 5h18v4H3zM5 9v10h14V9M10 13h4",
  editor: "M5 7l5 5-5 5M13 17h6",
  good: "M5 13l4.5 4.5L19 7",
  warn: "M12 6v7M12 18h.01",
  bad: "M7 7l10 10M17 7L7 17",
  pause: "M9 6v12M15 6v12",
  play: "M8 5l11 7-11 7z",
  theme: "M20 14A8 8 0 1 1 10 4a7 7 0 0 0 10 10",
  leave: "M10 4H5v16h5M10 12h10l-4-4M20 12l-4 4",
  region: "M12 3a9 9 0 1 0 .01 0M3 12h18M12 3c-5 5-5 13 0 18c5-5 5-13 0-18",
};

export const icon = (name) => h("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("path", { d: ICONS[name] }));

const SAID_MILLIS = 5000;
let unsay;

/** Tells what an action came to, also to a screen reader. `quietly`: to that alone. */
export function say(text, quietly = false) {
  const place = document.getElementById("said");
  place.replaceChildren(h(quietly ? "p.unseen" : "p.toast", text));
  clearTimeout(unsay);
  unsay = setTimeout(() => place.replaceChildren(), SAID_MILLIS);
}

/** Asks before something that cannot be undone. */
export function confirm(title, body, verb) {
  const dialog = h("dialog", { "aria-labelledby": "asked" });
  const answer = (value) => () => dialog.close(value);
  dialog.append(
    h("h2", { id: "asked" }, title),
    h("div.stack", body),
    h("div.actions", h("button", { onclick: answer("no"), autofocus: true }, "Leave it"), h("button.danger", { onclick: answer("yes") }, verb)),
  );
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.onclose = () => {
      dialog.remove();
      resolve(dialog.returnValue === "yes");
    };
  });
}
