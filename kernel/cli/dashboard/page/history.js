// Shows the history of an object: who has changed it, when, and how.
import { failure, h, plainTable, plural, quiet } from "./dom.js";
/** @typedef {{path: string, before: string | null, after: string | null}} FieldChange */
/** @typedef {{time: string, action: string, by: string, changes: FieldChange[], omitted: number}} Change */
/**
 * @typedef {object} Journal
 * @property {Change[]} records The oldest first.
 * @property {boolean} hasMore
 * @property {string} server
 * @property {string | null} since
 * @property {{from: string, to: string}[]} gaps
 * @property {string | null} problem
 */

/** @param {string} time In RFC 3339. */
const local = (time) => new Date(time).toLocaleString();

/** @param {Change} change */
function row({ time, action, by, changes, omitted }) {
  const line = (/** @type {FieldChange} */ { path, before, after }) => h("div", {}, h("b", {}, path), ` ${before ?? "none"} → ${after ?? "none"}`);
  const fields = h("div", { class: "long" }, changes.map(line), omitted > 0 && `and ${plural(omitted, "more field")}`);
  return [local(time), action, by, changes.length > 0 && fields];
}

/** @param {Journal} journal */
export function historyList({ records, hasMore, server, since, gaps, problem }) {
  const rows = records.map(row).reverse();
  const notes = [
    hasMore && "`sampan history` shows older changes.",
    `The journal of the server ${server} ${since ? `reaches back to ${local(since)}` : "is empty"}.`,
    ...gaps.map(({ from, to }) => `It may lack changes from ${local(from)} to ${local(to)}.`),
  ];
  return [
    problem && failure(`The journal records nothing now: ${problem}.`),
    rows.length > 0 ? plainTable(["TIME", "ACTION", "BY", "CHANGES"], rows, "ACTION") : quiet("No change is recorded."),
    quiet(notes.filter(Boolean).join(" ")),
  ];
}
