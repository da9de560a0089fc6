// The slots with their plugins.
import { confirmChange } from "./dialog.js";
import { count, failure, h, plainTable, size, update } from "./dom.js";
import { href, link } from "./route.js";
/** @import { List, Plugin, Row } from "./api.js" */
/** @import { View } from "./route.js" */
/** @typedef {{calls: number, traps: number, p99Micros: number, memoryBytes: number, compared: number, differed: number}} Figures */
/** @typedef {Row & {plugin: Plugin}} PluginRow */

const RESOURCE = "plugins.sampan.dev";
const HEADERS = ["SLOT", "PLUGIN", "MODE", "WORLD", "CALLS", "TRAPS", "P99", "MEMORY", "DECISIONS", "ACTIONS"];

/** The modes in the order of a slot's rows. */
const MODES = new Map([
  ["Active", "active"],
  ["Shadow", "shadow"],
  ["LastGood", "last good"],
  ["RolledBack", "rolled back"],
  ["Standby", "standby"],
]);

/** Time between two requests for figures. Milliseconds. */
const INTERVAL = 3000;

/**
 * @param {View} view
 * @param {PluginRow} row
 * @param {PluginRow[]} slot
 */
function action(view, { name, plugin }, slot) {
  const isActive = plugin.mode === "Active";
  const lastGood = slot.find((other) => other.plugin.mode === "LastGood");
  if (isActive && !lastGood) return null;
  const [verb, call] = isActive ? ["Roll back", "rollback"] : ["Activate", "activate"];
  const effect = `${isActive ? lastGood?.name : name} will decide in the slot ${plugin.slot}.`;
  const click = () => confirmChange(verb, name, effect, () => view.client.change(call, { name }));
  return h("button", { click, "aria-label": `${verb} ${name}`, title: effect }, verb);
}

/**
 * @param {View} view
 * @param {PluginRow[]} slot
 * @param {Map<string, Figures> | null} figures Null for users who may not manage plugins.
 */
function slotRows(view, slot, figures) {
  return slot.map((row, index) => {
    const { plugin, problem, name } = row;
    const own = figures?.get(name);
    const mode = plugin.switching ? "activating" : (MODES.get(plugin.mode) ?? plugin.mode);
    const isComparable = figures && (plugin.mode === "Shadow" || (plugin.onNodes && plugin.mode !== "Active"));
    const differing = own ? `${count(own.differed)} of ${count(own.compared)} differ` : "compare";
    const traps = own && h("span", { class: own.traps > 0 && "wrong state" }, count(own.traps));
    return [
      index === 0 && h("b", {}, plugin.slot),
      [
        link(view, RESOURCE, row),
        h("span", { class: "quiet" }, ` ${plugin.version}`),
        problem && h("div", { class: "wrong state long" }, `${problem.reason}: ${problem.message}`),
      ],
      h("span", { class: `badge ${plugin.mode === "Active" ? "good" : ""}` }, mode),
      plugin.world,
      plugin.onNodes ? h("span", { class: "quiet" }, "on nodes") : own && count(own.calls),
      traps,
      own && own.calls > 0 && `${count(own.p99Micros)} µs`,
      own && own.memoryBytes > 0 && size(own.memoryBytes),
      isComparable && h("a", { href: href(view, { view: "diff", name }) }, differing),
      figures && action(view, row, slot),
    ];
  });
}

/** @param {List} list */
function slots(list) {
  const rank = (/** @type {PluginRow} */ row) => [...MODES.keys()].indexOf(row.plugin.mode);
  const rows = /** @type {PluginRow[]} */ ([...list.rows.values()]);
  rows.sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name));
  const bySlot = Map.groupBy(rows, ({ plugin }) => `${plugin.slot} ${plugin.world}`);
  // Slots with a choice come first.
  const order = [...bySlot].sort(([a, first], [b, second]) => +(second.length > 1) - +(first.length > 1) || a.localeCompare(b));
  return order.map(([, slot]) => slot);
}

/** @param {View} view */
export function plugins(view) {
  const content = h("div");
  /** @type {{list?: List, figures: Map<string, Figures> | null, error: string}} */
  const state = { figures: null, error: "" };
  const show = (/** @type {Partial<typeof state>} */ change) => {
    const { list, figures, error } = Object.assign(state, change);
    if (!list) return;
    const rows = slots(list).flatMap((slot) => slotRows(view, slot, figures));
    update(content, h("div", {}, (list.error || error) && failure(list.error || error)), plainTable(HEADERS, rows, "MODE", "PLUGIN"));
  };
  view.client.watch([{ resource: RESOURCE }], ([list]) => show({ list }));
  const showFigures = (/** @type {Record<string, Figures> | null} */ found) =>
    show({ figures: found && new Map(Object.entries(found)), error: "" });
  view.client.poll("plugins", {}, INTERVAL, showFigures, (error) => show({ error }));
  return [h("h1", {}, "Plugins"), content];
}
