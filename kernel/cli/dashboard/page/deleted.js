// The objects that have been deleted, and the page of one of them.
import { age, failure, h, plainTable, plural, quiet, size, update } from "./dom.js";
import { historyList, journalNotes } from "./history.js";
import { href, kindOf, objectTitle, targetOf } from "./route.js";
import { undoButton } from "./undo.js";
/** @import { Change, Journal } from "./history.js" */
/** @import { View } from "./route.js" */
/** @typedef {{namespace: string, claim: string, node: string, diskBytes: number | null, deleted: number, expires: number}} Volume */
/** @typedef {{volumes: Volume[], silentNodes: string[]}} Kept */

/** Time between two reads of the journal. Milliseconds. */
const INTERVAL = 5000;

const MAX_ROWS = 200;

/**
 * @param {View} view
 * @param {Change} record
 */
function row(view, record) {
  const { resource, namespace, name } = record;
  return [
    h("a", { href: href(view, { view: "object", resource, namespace, name, tab: "history" }) }, name),
    kindOf(view, resource)?.kind ?? resource,
    namespace,
    h("span", { title: record.time }, `${age(record.time)} ago`),
    h("div", { class: "long" }, record.by),
    record.undoable && undoButton(view, record, record.revision),
  ];
}

/** @param {Kept | null} kept Null for users who may not list them. */
function keptVolumes(kept) {
  if (!kept) return [];
  const time = (/** @type {number} */ seconds) => new Date(seconds * 1000);
  const rows = kept.volumes
    .toSorted((one, other) => other.deleted - one.deleted)
    .slice(0, MAX_ROWS)
    .map(({ claim, namespace, node, diskBytes, deleted, expires }) => {
      const times = [`${age(time(deleted).toISOString())} ago`, time(expires).toLocaleString()];
      return [claim, namespace, node, diskBytes === null ? "–" : size(diskBytes), ...times];
    });
  return [
    rows.length > 0 && h("h2", {}, "Kept volumes"),
    rows.length > 0 && plainTable(["CLAIM", "NAMESPACE", "NODE", "ON DISK", "DELETED", "KEPT UNTIL"], rows, "ON DISK"),
    rows.length > 0 && quiet("The undo of a claim's deletion brings its data back. A node that needs the space erases it earlier."),
    kept.silentNodes.length > 0 && quiet(`The kept volumes of ${kept.silentNodes.join(", ")} are unknown.`),
  ];
}

/** @param {View} view */
export function deleted(view) {
  const content = h("div", {}, quiet("Loading…"));
  /** @type {Journal | undefined} */
  let journal;
  const show = (latest = journal) => {
    journal = latest;
    if (!journal) return;
    const wanted = filter.value.toLowerCase().split(" ").filter(Boolean);
    const matches = (/** @type {Change} */ { resource, namespace, name, by }) =>
      wanted.every((word) => `${kindOf(view, resource)?.kind} ${resource} ${namespace}/${name} ${by}`.toLowerCase().includes(word));
    // The deletion that a user has made would be lost among those that it has caused.
    const isListed = (/** @type {Change} */ { origin }) => !origin.plugin || ofPlugins.checked || wanted.length > 0;
    const found = journal.records.filter(isListed).filter(matches).reverse();
    const rows = found.slice(0, MAX_ROWS).map((record) => row(view, record));
    const none = quiet(journal.records.length > 0 ? "Nothing matches." : "No deletion is recorded.");
    update(
      content,
      rows.length > 0 ? plainTable(["NAME", "KIND", "NAMESPACE", "DELETED", "BY", "ACTIONS"], rows, "ACTIONS") : none,
      found.length > rows.length && quiet(`The filter finds ${plural(found.length - rows.length, "older deletion")}.`),
      journalNotes(journal, "Older deletions are left out: choose a namespace."),
    );
  };
  /** @type {HTMLInputElement} */
  const filter = h("input", { type: "search", placeholder: "Filter  /", "aria-label": "Filter", value: view.route.query, input: () => show() });
  /** @type {HTMLInputElement} */
  const ofPlugins = h("input", { type: "checkbox", change: () => show() });
  view.client.poll("deleted", { namespace: view.route.scope }, INTERVAL, show, (error) => update(content, failure(error)));
  const volumes = h("section", { "aria-label": "Kept volumes" });
  const showVolumes = (/** @type {Kept | null} */ kept) => update(volumes, keptVolumes(kept));
  view.client.poll("keptVolumes", { namespace: view.route.scope }, INTERVAL, showVolumes, (error) => update(volumes, failure(error)));
  return [h("h1", {}, "Deleted objects"), h("div", { class: "tools" }, filter, h("label", {}, ofPlugins, "Also deletions by controllers")), content, volumes];
}

/**
 * Returns the page of an object that does not exist.
 * @param {View} view
 */
export async function missingObject(view) {
  /** @type {Journal} */
  const journal = await view.client.read("history", targetOf(view));
  const badge = h("span", { class: "badge wrong" }, journal.records.length > 0 ? "Deleted" : "Not found");
  return [h("div", { class: "title" }, objectTitle(view), badge), h("h2", {}, "History"), ...historyList(view, journal, true)];
}
