// The fragment of the URL, which says what the page shows, and links to other views.
import { h } from "./dom.js";
/** @import { Client, Context, Reference } from "./api.js" */

/**
 * @typedef {object} Route
 * @property {string} context
 * @property {string} view Empty for the overview.
 * @property {string} scope The namespace of lists; empty stands for all.
 * @property {string} resource
 * @property {string} namespace The namespace of the object.
 * @property {string} name
 * @property {string} tab
 * @property {string} query The words of a search.
 */
/** @typedef {{resource: string, namespace: string, name: string, uid?: string}} Target With a UID, only that object is meant. */
/** @typedef {{client: Client, context: Context, route: Route}} View All that a view knows: nothing about a context is global. */

const fields = () => new URLSearchParams(location.hash.slice(1));

/** Returns the name of the context that the URL names, or an empty one. */
export const contextName = () => fields().get("context") ?? "";

/** Returns the fields of the URL that name a list, since other contexts have that too. */
export function currentSection() {
  const given = [...fields()].filter(([name]) => ["view", "resource"].includes(name));
  return ["list", "kinds", "plugins", "deleted"].includes(fields().get("view") ?? "") ? Object.fromEntries(given) : {};
}

/**
 * @param {Context} context
 * @returns {Route}
 */
export function currentRoute(context) {
  const given = fields();
  const text = (/** @type {string} */ name) => given.get(name) ?? "";
  return {
    context: context.name,
    view: text("view"),
    scope: given.get("scope") ?? context.namespace,
    resource: text("resource"),
    namespace: text("namespace"),
    name: text("name"),
    tab: text("tab"),
    query: text("query"),
  };
}

/** @param {View} view */
export const targetOf = ({ route: { resource, namespace, name } }) => ({ resource, namespace, name });

/** Shows the current view anew. */
export const reload = () => void dispatchEvent(new HashChangeEvent("hashchange"));

/**
 * Returns the link to a view in the same context and scope.
 * @param {View} view
 * @param {Partial<Route>} to
 */
export function href({ route }, to) {
  const all = Object.entries({ context: route.context, scope: route.scope, ...to });
  return `#${new URLSearchParams(all.filter(([name, value]) => value || name === "scope"))}`;
}

/**
 * @param {View} view
 * @param {string} resource
 */
export const kindOf = (view, resource) => view.context.kinds.find((kind) => kind.resource === resource);

/**
 * @param {View} view
 * @param {string} resource
 * @param {{namespace?: string, name: string}} object
 * @param {string} [text]
 */
export function link(view, resource, { namespace, name }, text = name) {
  return h("a", { href: href(view, { view: "object", resource, namespace, name }) }, text);
}

/** @param {View} view */
export function objectTitle(view) {
  const { resource, namespace, name } = view.route;
  const where = `${kindOf(view, resource)?.kind ?? resource}${namespace && ` in ${namespace}`}`;
  return h("h1", {}, name, h("span", { class: "quiet" }, ` ${where}`));
}

/**
 * Returns the resource that a reference points to, or an empty one.
 * @param {View} view
 * @param {Reference} reference
 */
export function resourceOf(view, { apiVersion, kind }) {
  const named = view.context.kinds.filter((known) => known.kind === kind);
  return (named.find((known) => apiVersion?.startsWith(`${known.group}/`)) ?? named[0])?.resource ?? "";
}

/**
 * Returns links of which one is the current view.
 * @param {string} label
 * @param {[text: string, href: string, isCurrent: boolean][]} links
 */
export function tabs(label, links) {
  const anchors = links.map(([text, href, isCurrent]) => h("a", { href, "aria-current": isCurrent && "page" }, text));
  return h("nav", { class: "tabs", "aria-label": label }, anchors);
}
