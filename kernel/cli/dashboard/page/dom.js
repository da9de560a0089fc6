// Builds and updates elements, and formats numbers. Strings become text nodes, so users' text is never read as HTML.

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Record<string, string | boolean | ((event: Event) => void)>} Attributes */

/** @param {(Child | Child[])[]} children */
const present = (children) => children.flat().flatMap((child) => (child ? [child] : []));

/**
 * Returns a new element. A function among the attributes listens to the event of that name.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes} [attributes]
 * @param {(Child | Child[])[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (value !== false) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...present(children));
  return element;
}

/**
 * Gives an element these children. Nodes that have not changed stay, and so do the focus, selections and scroll positions. Equal
 * nodes must have equal listeners.
 * @param {Element} parent
 * @param {(Child | Child[])[]} children
 */
export function update(parent, ...children) {
  const focused = parent.contains(document.activeElement) ? document.activeElement : null;
  merge(parent, h("div", {}, ...children));
  if (focused instanceof HTMLAnchorElement && !focused.isConnected) {
    [...parent.querySelectorAll("a")].find((link) => link.href === focused.href)?.focus({ preventScroll: true });
  }
}

/**
 * @param {Node} parent
 * @param {Node} wanted
 */
function merge(parent, wanted) {
  const [olds, news] = [[...parent.childNodes], [...wanted.childNodes]];
  for (const old of olds.slice(news.length)) old.remove();
  news.forEach((node, index) => {
    const old = olds[index];
    if (!old) parent.appendChild(node);
    else if (old.isEqualNode(node)) return;
    else if (old.nodeName !== "BUTTON" && old.cloneNode().isEqualNode(node.cloneNode())) merge(old, node);
    else old.replaceWith(node);
  });
}

/** @param {string} text */
export const quiet = (text) => h("p", { class: "quiet" }, text);

/** @param {string} text */
export const failure = (text) => h("p", { class: "failure", role: "alert" }, text);

const LINE_STYLES = new Map(Object.entries({ "+": "good", "-": "wrong", "@": "quiet" }));

/** @param {string} diff In the unified format. */
export function diffView(diff) {
  const lines = diff.trimEnd().split("\n").map((line) => h("div", { class: LINE_STYLES.get(line[0]) ?? false }, line));
  return h("pre", { class: "diff", tabindex: "0", "aria-label": "Changes" }, lines);
}

/**
 * Returns a text in which each of the words is marked, in any case.
 * @param {string} text
 * @param {string[]} words
 * @returns {Child[]}
 */
export function marked(text, words) {
  const pattern = words.filter(Boolean).map((word) => word.replace(/\W/g, "\\$&")).join("|");
  if (!pattern) return [text];
  return text.split(new RegExp(`(${pattern})`, "i")).map((part, index) => (index % 2 ? h("mark", {}, part) : part));
}

/**
 * Returns a table that scrolls sideways where it does not fit. Columns without any content are left out.
 * @param {string[]} headers
 * @param {(Child | Child[])[][]} rows
 * @param {string} [status] On a phone each row is then a card, with this column beside its title.
 * @param {string} [title]
 */
export function plainTable(headers, rows, status, title = headers[0]) {
  const columns = [...headers.entries()].filter(([index]) => rows.some((cells) => present([cells[index]]).length > 0));
  const head = h("tr", {}, columns.map(([, name]) => h("th", {}, name)));
  const row = (/** @type {(Child | Child[])[]} */ cells) =>
    h("tr", {}, columns.map(([index, name]) => h("td", placeInCard(name, title, status), cells[index])));
  return h("div", { class: "scroll" }, h("table", { class: !!status && "cards" }, h("thead", {}, head), h("tbody", {}, rows.map(row))));
}

/**
 * Returns the attributes by which `style.css` lays out a cell on a phone.
 * @param {string} column
 * @param {string} title
 * @param {string} [status]
 * @returns {Attributes}
 */
export function placeInCard(column, title, status) {
  return column === title ? { "data-title": true } : column === status ? { "data-status": true } : { "data-label": column };
}

/** @param {number} number */
export const count = (number) => number.toLocaleString("en");

/**
 * @param {number} number
 * @param {string} noun
 */
export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/** @param {string} time In RFC 3339. */
const secondsSince = (time) => (Date.now() - Date.parse(time)) / 1000;

/** @param {string} time In RFC 3339, or empty. */
export function age(time) {
  if (!time) return "";
  const seconds = Math.max(0, secondsSince(time));
  if (seconds < 120) return `${Math.floor(seconds)}s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)}m`;
  return seconds < 172800 ? `${Math.floor(seconds / 3600)}h` : `${Math.floor(seconds / 86400)}d`;
}

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Number((bytes / 1024 ** power).toFixed(1))} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}
