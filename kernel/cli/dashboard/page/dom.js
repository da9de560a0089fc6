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

/**
 * Returns a table that scrolls sideways where it does not fit.
 * @param {string[]} headers
 * @param {(Child | Child[])[][]} rows
 */
export function plainTable(headers, rows) {
  const head = h("tr", {}, headers.map((name) => h("th", {}, name)));
  const body = rows.map((cells) => h("tr", {}, cells.map((cell) => h("td", {}, cell))));
  return h("div", { class: "scroll" }, h("table", {}, h("thead", {}, head), h("tbody", {}, body)));
}

/** @param {number} number */
export const count = (number) => number.toLocaleString("en");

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
