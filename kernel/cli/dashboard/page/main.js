// The frame of the page: the navigation, the choice of a context and a namespace, the keys, and the view that the URL names.
import { Client, RETRY_DELAY, sleep, takeToken, words } from "./api.js";
import { diff } from "./comparison.js";
import { allContexts, switcher } from "./contexts.js";
import { deleted } from "./deleted.js";
import { notice } from "./dialog.js";
import { failure, h, quiet, update } from "./dom.js";
import { SECTIONS, kinds, list, sectionOf } from "./lists.js";
import { object } from "./object.js";
import { overview } from "./overview.js";
import { plugins } from "./plugins.js";
import { contextName, currentRoute, href, tabs } from "./route.js";
import { search, searchField } from "./search.js";
/** @import { Context } from "./api.js" */
/** @import { Route, View } from "./route.js" */

const VIEWS = new Map(Object.entries({ list, kinds, object, plugins, diff, search, deleted }));

const side = h("header");
const main = h("main", { tabindex: "-1" });

/** @type {Map<string, Context>} */
const contexts = new Map();
/** @type {string[]} */
let names = [];
let current = new AbortController();

/** @param {Route} route */
function sectionName({ view, resource }) {
  if (["plugins", "diff"].includes(view) || resource === "plugins.sampan.dev") return "Plugins";
  if (view === "search") return "Search";
  if (view === "deleted") return "Deleted";
  return view ? (sectionOf(resource)?.[0] ?? "All kinds") : "Overview";
}

/**
 * Returns the field for the namespace. It takes any name, since a user may not be allowed to list namespaces.
 * @param {View} view
 */
function scopeField(view) {
  const known = h("datalist", { id: "namespaces" });
  const change = () => (location.hash = href(view, { ...view.route, scope: input.value.trim() }));
  /** @type {HTMLInputElement} */
  const input = h("input", { list: "namespaces", placeholder: "All namespaces", "aria-label": "Namespace", change });
  input.value = view.route.scope;
  const suggest = () =>
    view.client.watch([{ resource: "namespaces" }], ([{ rows }]) =>
      update(known, [...rows.values()].map(({ name }) => h("option", { value: name }))),
    );
  input.addEventListener("focus", suggest, { once: true });
  return [input, known];
}

/** @param {View} view */
function navigation(view) {
  /** @type {Record<string, Partial<Route>>} */
  const entries = { Overview: {} };
  for (const [name, [resource]] of Object.entries(SECTIONS)) entries[name] = { view: "list", resource };
  Object.assign(entries, { Plugins: { view: "plugins" }, "All kinds": { view: "kinds" }, Deleted: { view: "deleted" } });
  const section = sectionName(view.route);
  const links = tabs("Sections", Object.entries(entries).map(([name, to]) => [name, href(view, to), name === section]));
  return [...scopeField(view), searchField(view), links];
}

/**
 * Returns the head of the side bar, which needs no response of a cluster.
 * @param {string} name The context; empty stands for all.
 */
function head(name) {
  const brand = h("div", { class: "brand" }, h("img", { src: "icon.svg", alt: "" }), h("b", {}, "Sampan"));
  if (names.length > 1) return [brand, switcher(names, name)];
  // The context of `sampan up` would only repeat the name.
  if (names[0] !== "sampan") brand.append(h("span", { class: "quiet", title: "Context" }, names[0]));
  return [brand];
}

/**
 * Asks until the cluster answers, and shows the error meanwhile.
 * @param {Client} client
 * @returns {Promise<Context>}
 */
async function readContext(client) {
  for (;;) {
    try {
      return await client.read("context");
    } catch (error) {
      if (!client.signal.aborted) update(main, failure(words(error)));
    }
    await sleep(RETRY_DELAY, client.signal);
  }
}

/**
 * Returns the view that the URL names, and adds the navigation of its context.
 * @param {Client} client
 */
async function open(client) {
  if (names.length === 0) names = await client.read("contexts");
  side.replaceChildren(...head(client.context));
  if (names.length > 1 && !client.context) {
    document.title = "All contexts · Sampan";
    return allContexts(client, names);
  }
  if (!contexts.has(client.context)) main.replaceChildren(quiet(`Waiting for ${client.context || names[0]}…`));
  const context = contexts.get(client.context) ?? (await readContext(client));
  contexts.set(client.context, context).set(context.name, context);
  const view = { client, context, route: currentRoute(context) };
  document.title = `${view.route.name || sectionName(view.route)} · ${context.name} · Sampan`;
  side.append(...navigation(view));
  side.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest", inline: "nearest" });
  return (VIEWS.get(view.route.view) ?? overview)(view);
}

async function render() {
  takeToken();
  current.abort();
  current = new AbortController();
  const { signal } = current;
  // The buttons of the last view must not stay while the next one loads.
  main.replaceChildren(h("p", { class: "quiet late" }, "Loading…"));
  try {
    const content = await open(new Client(contextName(), signal));
    if (!signal.aborted) main.replaceChildren(h("div", {}, content));
  } catch (error) {
    if (!signal.aborted) main.replaceChildren(failure(words(error)));
  }
  if (signal.aborted) return;
  scrollTo(0, 0);
  main.focus({ preventScroll: true });
}

/**
 * Moves the focus to the link of the next or previous row.
 * @param {number} step
 */
function moveFocus(step) {
  const rows = [...main.querySelectorAll("tbody tr, .findings li")].filter((row) => row.querySelector("a"));
  const index = rows.findIndex((row) => row.contains(document.activeElement));
  rows[Math.max(0, index + step)]?.querySelector("a")?.focus();
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  if (document.querySelector("dialog")) return;
  const isTyping = event.target instanceof Element && event.target.closest("input, select");
  if (isTyping && event.key === "Enter" && isTyping.matches("main [type=search]")) moveFocus(1);
  else if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  else if (event.key === "/") /** @type {HTMLElement | null} */ (main.querySelector("[type=search]"))?.focus();
  else if (event.key === "s") /** @type {HTMLInputElement | null} */ (side.querySelector("[type=search]"))?.select();
  else if (event.key === "j" || event.key === "k") moveFocus(event.key === "j" ? 1 : -1);
  else if (/^[1-9]$/.test(event.key)) side.querySelectorAll("a")[Number(event.key) - 1]?.click();
  else return;
  event.preventDefault();
}

document.body.append(side, main, notice);
addEventListener("hashchange", render);
addEventListener("keydown", onKey);
void render();
