// Shows the history of an object: who has changed it, when, and how.
import { failure, h, plainTable, plural, quiet } from "./dom.js";
import { undoButton } from "./undo.js";
/** @import { Target, View } from "./route.js" */
/** @typedef {{path: string, before: string | null, after: string | null}} FieldChange */
/** @typedef {{revision: number, time: string, action: string, by: string, undoable: boolean, origin: {plugin?: string}}} Entry */
/** @typedef {Target & Entry & {changes: FieldChange[], omitted: number}} Change */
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
function row({ time, revision, action, by, changes, omitted }) {
  const line = (/** @type {FieldChange} */ { path, before, after }) => h("div", {}, h("b", {}, path), ` ${before ?? "none"} → ${after ?? "none"}`);
  const fields = h("div", { class: "long" }, changes.map(line), omitted > 0 && `and ${plural(omitted, "more field")}`);
  return [local(time), `${revision}`, action, by, changes.length > 0 && fields];
}

/**
 * Says what the journal may lack.
 * @param {Journal} journal
 * @param {string} older The sentence about the records that were not read.
 */
export function journalNotes({ hasMore, server, since, gaps, problem }, older) {
  const notes = [
    hasMore && older,
    `The journal of the server ${server} ${since ? `reaches back to ${local(since)}` : "is empty"}.`,
    ...gaps.map(({ from, to }) => `It may lack changes from ${local(from)} to ${local(to)}.`),
  ];
  return h("div", {}, problem && failure(`The journal records nothing now: ${problem}.`), quiet(notes.filter(Boolean).join(" ")));
}

/**
 * @param {View} view
 * @param {Journal} journal
 * @param {boolean} offersUndo
 */
export function historyList(view, journal, offersUndo) {
  const undo = (/** @type {Change} */ record) => offersUndo && record.undoable && undoButton(view, record, record.revision);
  const rows = journal.records.map((record) => [...row(record), undo(record)]).reverse();
  return [
    rows.length > 0 ? plainTable(["TIME", "REVISION", "ACTION", "BY", "CHANGES", "ACTIONS"], rows, "ACTION") : quiet("No change is recorded."),
    journalNotes(journal, "`sampan history` shows older changes."),
  ];
}
