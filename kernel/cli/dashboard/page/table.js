// The table of a watched list, with a filter, sorting and pages. Only one page of rows is in the document, however long the list is.
import { age, count, failure, h, placeInCard, quiet, update } from "./dom.js";
import { kindOf, link, resourceOf } from "./route.js";
/** @import { List, Row } from "./api.js" */
/** @import { View } from "./route.js" */
/** @typedef {{name: string, text: (row: Row) => string}} Column */

const PAGE = 100;

/** Time between two calls for the pods that sleep. Milliseconds. */
const ASLEEP_INTERVAL = 2000;

/** Columns whose cells are times. */
export const TIMES = ["AGE", "LAST SEEN", "LAST SCHEDULE", "LAST BACKUP", "OLDEST BACKUP"];

/**
 * Returns the column that best says how an object is, or an empty name.
 * @param {string[]} columns
 */
export const statusColumn = (columns) => ["STATUS", "READY", "REASON"].find((name) => columns.includes(name)) ?? "";

const collator = new Intl.Collator("en", { numeric: true });

export class Table {
  #filter = h("input", { type: "search", placeholder: "Filter  /", "aria-label": "Filter", input: () => this.#turn(0) });
  #onlyProblems = h("input", { type: "checkbox", change: () => this.#turn(0) });
  #problemsLabel = h("label", {}, this.#onlyProblems, "Problems only");
  #previous = h("button", { click: () => this.#turn(this.#page - 1) }, "Previous");
  #next = h("button", { click: () => this.#turn(this.#page + 1) }, "Next");
  #range = h("span", { class: "quiet end" });
  #content = h("div");
  #page = 0;
  #sortBy = "";
  #direction = 1;
  /** @type {List | undefined} */
  #list;
  #view;
  #rowsPerPage;
  /** @type {{namespace: string, nodes: string[]} | undefined} The arguments of the next call for the pods that sleep. */
  #dormant;
  /** @type {Record<string, boolean | undefined>} By UID. */
  #asleep = {};

  /**
   * @param {View} view
   * @param {number} rowsPerPage
   */
  constructor(view, rowsPerPage = PAGE) {
    this.#view = view;
    this.#rowsPerPage = rowsPerPage;
    const tools = h("div", { class: "tools" }, this.#filter, this.#problemsLabel, this.#range, this.#previous, this.#next);
    this.#previous.hidden = this.#next.hidden = true;
    this.element = h("div", {}, tools, this.#content);
  }

  /** @param {number} page */
  #turn(page) {
    this.#page = page;
    if (this.#list) this.show(this.#list);
  }

  /** @param {List} list */
  show(list) {
    this.#list = list;
    this.#followSleep(list);
    this.#problemsLabel.hidden = list.source.fields === "type=Warning";
    const columns = this.#columns(list);
    this.#sortBy ||= list.source.resource === "events" ? "LAST SEEN" : "";
    const rows = this.#select(list, columns);
    const pages = Math.max(1, Math.ceil(rows.length / this.#rowsPerPage));
    this.#page = Math.min(this.#page, pages - 1);
    const first = this.#page * this.#rowsPerPage;
    const shown = rows.slice(first, first + this.#rowsPerPage);
    const range = pages > 1 ? `${count(first + 1)}–${count(first + shown.length)} of ` : "";
    update(this.#range, rows.length > 0 && `${range}${count(rows.length)}${pages > 1 ? "" : " in all"}`);
    this.#previous.hidden = this.#next.hidden = pages === 1;
    this.#previous.disabled = this.#page === 0;
    this.#next.disabled = this.#page === pages - 1;
    const head = h("thead", {}, h("tr", {}, columns.map((column) => this.#header(column))));
    const body = h("tbody", {}, shown.map((row) => this.#row(list, row, columns)));
    const none = list.rows.size > 0 ? "Nothing matches." : list.synced ? "There are none." : "Loading…";
    update(
      this.#content,
      h("div", {}, list.error && failure(list.error)),
      shown.length > 0 ? h("div", { class: "scroll" }, h("table", { class: "cards" }, head, body)) : !list.error && quiet(none),
    );
  }

  /**
   * Polls the nodes of dormant pods, since no object changes when a pod sleeps.
   * @param {List} list
   */
  #followSleep({ source, rows }) {
    const nodes = [...new Set([...rows.values()].flatMap((row) => row.dormantOn ?? []))];
    if (this.#dormant) {
      this.#dormant.nodes = nodes;
    } else if (nodes.length > 0) {
      this.#dormant = { namespace: source.namespace ?? "", nodes };
      const show = (/** @type {Record<string, boolean>} */ asleep) => {
        this.#asleep = asleep;
        this.#turn(this.#page);
      };
      this.#view.client.poll("asleep", this.#dormant, ASLEEP_INTERVAL, show, () => show({}));
    }
  }

  /** @param {List} list */
  #columns({ source, columns }) {
    /** @type {Column[]} */
    const all = columns.map((name, index) => ({ name, text: (row) => row.cells[index] }));
    const isMixed = !source.namespace && kindOf(this.#view, source.resource)?.namespaced;
    if (isMixed) all.unshift({ name: "NAMESPACE", text: (row) => row.namespace });
    if (source.resource !== "events") all.unshift({ name: "NAME", text: (row) => row.name });
    const asleep = (/** @type {Row} */ row) => (row.dormantOn ? String(this.#asleep[row.uid] ?? "unknown") : "<none>");
    if (this.#dormant) all.push({ name: "ASLEEP", text: asleep });
    return all;
  }

  /**
   * Returns the rows that pass the filter, in order.
   * @param {List} list
   * @param {Column[]} columns
   */
  #select(list, columns) {
    const wanted = this.#filter.value.toLowerCase().split(" ").filter(Boolean);
    const searched = columns.filter((column) => !TIMES.includes(column.name));
    const rows = [...list.rows.values()].filter((row) => {
      if (this.#onlyProblems.checked && !row.problem) return false;
      return wanted.every((word) => searched.some((column) => column.text(row).toLowerCase().includes(word)));
    });
    const by = columns.find((column) => column.name === this.#sortBy);
    // The least age comes first, which is the latest time.
    const direction = TIMES.includes(this.#sortBy) ? -this.#direction : this.#direction;
    const order = (/** @type {string} */ a, /** @type {string} */ b) => (a === b ? 0 : collator.compare(a, b));
    // Times have whole seconds, in which a pod has several events.
    const tie = (/** @type {Row} */ a, /** @type {Row} */ b) => (this.#sortBy === "LAST SEEN" ? a.revision - b.revision : 0);
    const chosen = (/** @type {Row} */ a, /** @type {Row} */ b) => by && direction * (order(by.text(a), by.text(b)) || tie(a, b));
    return rows.sort((a, b) => chosen(a, b) || order(a.namespace, b.namespace) || order(a.name, b.name));
  }

  /** @param {Column} column */
  #header({ name }) {
    const click = () => {
      this.#direction = this.#sortBy === name ? -this.#direction : 1;
      this.#sortBy = name;
      this.#turn(0);
      /** @type {HTMLElement | null} */ (this.#content.querySelector("th[aria-sort] button"))?.focus();
    };
    const sort = this.#sortBy === name && (this.#direction > 0 ? "ascending" : "descending");
    return h("th", { "aria-sort": sort }, h("button", { click }, name));
  }

  /**
   * @param {List} list
   * @param {Row} row
   * @param {Column[]} columns
   */
  #row(list, row, columns) {
    const { resource } = list.source;
    const [title, status] = [resource === "events" ? "OBJECT" : "NAME", statusColumn(list.columns)];
    const cell = (/** @type {Column} */ column) => {
      const [text, place] = [column.text(row), placeInCard(column.name, title, status)];
      if (text === "<none>") return h("td", { class: "quiet" }, "–");
      if (TIMES.includes(column.name)) return h("td", { ...place, title: text }, age(text));
      if (column.name === "NAME") return h("td", place, link(this.#view, resource, row));
      if (column.name === "NODE" && text) return h("td", place, link(this.#view, "nodes", { name: text }));
      const about = column.name === "OBJECT" && row.about && resourceOf(this.#view, row.about);
      if (about && row.about) return h("td", place, link(this.#view, about, row.about, text));
      const isState = ["STATUS", "READY", "TYPE"].includes(column.name);
      return h("td", { ...place, class: column.name === "MESSAGE" ? "long" : isState && "state" }, text);
    };
    const { problem } = row;
    return h("tr", problem ? { class: problem.level, title: `${problem.reason}: ${problem.message}` } : {}, columns.map(cell));
  }
}
