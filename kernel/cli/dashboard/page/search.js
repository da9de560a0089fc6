// The search over the objects of all kinds: its field, and the view of its results.
import { words } from "./api.js";
import { count, failure, h, marked, plainTable, plural, quiet, update } from "./dom.js";
import { SECTIONS } from "./lists.js";
import { href, kindOf, reload } from "./route.js";
/** @import { Problem } from "./api.js" */
/** @import { View } from "./route.js" */
/** @typedef {{namespace: string, name: string, matched: string[], problem: Problem | null}} Hit */
/** @typedef {{resource: string, hits: Hit[], matches: number, objects: number, error: string | null, forbidden: boolean}} Found */

/** The kinds of the navigation come first. */
const ORDER = Object.values(SECTIONS).flat();
const rank = (/** @type {Found} */ { resource }) => (ORDER.includes(resource) ? ORDER.indexOf(resource) : ORDER.length);

/** @param {View} view */
export function searchField(view) {
  const input = h("input", { type: "search", placeholder: "Search", "aria-label": "Search all objects", value: view.route.query });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const query = input.value.trim();
    if (!query) return;
    if (query === view.route.query) reload();
    else location.hash = href(view, { view: "search", query });
  };
  return h("form", { role: "search", submit }, input, h("kbd", { "aria-hidden": "true" }, "s"));
}

/**
 * @param {View} view
 * @param {Found} found
 */
function rows(view, { resource, hits, matches }) {
  const [kind, wanted] = [kindOf(view, resource)?.kind, view.route.query.split(/\s+/)];
  const all = hits.map(({ namespace, name, matched, problem }) => [
    h("a", { href: href(view, { view: "object", resource, namespace, name }) }, marked(name, wanted)),
    kind,
    namespace,
    marked([...new Set(matched)].join(", "), wanted),
    problem && h("span", { class: `state ${problem.level}`, title: problem.message }, problem.reason),
  ]);
  const more = h("a", { class: "quiet", href: href(view, { view: "list", resource }) }, `and ${count(matches - hits.length)} more`);
  return matches > hits.length ? [...all, [more, kind]] : all;
}

/**
 * Returns each reason why kinds were not searched, with their names.
 * @param {View} view
 * @param {Found[]} failed
 */
function gaps(view, failed) {
  const reasons = Map.groupBy(failed, ({ error, forbidden }) => (forbidden ? "You may not list these kinds" : error));
  const name = (/** @type {Found} */ { resource }) => kindOf(view, resource)?.kind ?? resource;
  const items = [...reasons].map(([why, all]) => h("li", { class: "waiting" }, h("b", {}, why), quiet(all.map(name).sort().join(", "))));
  return h("section", { "aria-label": "Not searched" }, h("h2", {}, "Not searched"), h("ul", { class: "findings" }, items));
}

/** @param {View} view */
export function search(view) {
  const { query, scope } = view.route;
  const [state, content] = [quiet("Searching…"), h("div")];
  /** @type {Found[]} */
  const all = [];
  const failed = () => all.filter(({ error }) => error);
  const sum = (/** @type {"matches" | "objects"} */ field) => all.reduce((total, one) => total + one[field], 0);
  const run = async () => {
    for await (const lines of view.client.lines("search", { query, namespace: scope }, view.client.signal)) {
      all.push(...lines);
      all.sort((a, b) => rank(a) - rank(b) || a.resource.localeCompare(b.resource));
      const found = all.flatMap((one) => rows(view, one));
      const table = found.length > 0 && plainTable(["NAME", "KIND", "NAMESPACE", "MATCH", "PROBLEM"], found, "PROBLEM");
      update(content, table, failed().length > 0 && gaps(view, failed()));
    }
    update(
      state,
      `Found ${count(sum("matches"))} of ${plural(sum("objects"), "object")} by kind, name, label, image or address. `,
      "Events and ",
      h("a", { href: href(view, { view: "deleted", query }) }, "deleted objects"),
      " are left out. ",
      failed().length > 0 && h("span", { class: "waiting state" }, `${plural(failed().length, "kind")} could not be searched in full.`),
    );
  };
  run().catch((error) => state.replaceWith(failure(`The search is incomplete. ${words(error)}`)));
  return [h("h1", {}, `Search for “${query}”`, h("span", { class: "quiet" }, ` in ${scope || "all namespaces"}`)), state, content];
}
