// The live logs of a pod's containers, or of all pods of a workload, with a search.
import { Client, throttled } from "./api.js";
import { count, failure, h, plural, update } from "./dom.js";
import { LogLines } from "./log-lines.js";
import { targetOf } from "./route.js";
/** @import { Origin } from "./log-lines.js" */
/** @import { View } from "./route.js" */
/** @typedef {{state: "waiting" | "open" | "ended" | "failed", error: string, origin: Origin}} Run */
/**
 * @typedef {{run?: string, state?: Run["state"], pod?: string, container?: string, lines?: string[], error?: string,
 *   isNodeDown?: boolean}} Message
 */

/** The number of colours that `style.css` has for origins. It is prime, so that one container has all of them in turn. */
const COLOURS = 7;

const MAX_ERRORS = 3;

export class Logs {
  #search = h("input", { type: "search", placeholder: "Search  /", "aria-label": "Search the logs", input: () => this.#changed() });
  #container = h("select", { "aria-label": "Container", change: () => this.#open() }, h("option", { value: "" }, "All containers"));
  #whole = h("input", { type: "checkbox", change: () => this.#open() });
  #previous = h("input", { type: "checkbox", change: () => this.#open() });
  #state = h("span", { class: "quiet end" }, "Loading…");
  #errors = h("div");
  #lines = new LogLines();
  /** @type {Map<string, Run>} Those that have not ended. */
  #runs = new Map();
  /** @type {Set<string>} The pods whose node is not ready. */
  #down = new Set();
  #begun = 0;
  #error = "";
  /** The text that the nodes search for. */
  #grep = "";
  #current = new AbortController();
  #changed;
  #view;

  /**
   * @param {View} view
   * @param {string[]} containers
   */
  constructor(view, containers) {
    this.#view = view;
    this.#changed = throttled(view.client.signal, () => this.#show());
    this.#container.append(...containers.map((name) => h("option", {}, name)));
    this.#container.hidden = containers.length < 2;
    const title = "The nodes search all lines that they keep, with exact upper and lower case.";
    const options = [h("label", { title }, this.#whole, "Search older lines"), h("label", {}, this.#previous, "Previous instance")];
    const tools = h("div", { class: "tools" }, this.#search, this.#container, options, this.#state);
    this.element = h("div", { class: "logs" }, tools, this.#errors, this.#lines.element);
    this.#open();
  }

  #open() {
    this.#current.abort();
    this.#current = new AbortController();
    this.#lines.remove();
    this.#runs.clear();
    this.#begun = 0;
    this.#grep = this.#whole.checked ? this.#search.value : "";
    const { context, signal } = this.#view.client;
    const logs = { target: targetOf(this.#view), container: this.#container.value, previous: this.#previous.checked, grep: this.#grep };
    const take = (/** @type {Message[]} */ messages) => {
      for (const message of messages) this.#take(message);
      void this.#changed();
    };
    const client = new Client(context, AbortSignal.any([signal, this.#current.signal]));
    client.follow("logs", logs, take, (error) => take([{ error }]), () => this.#runs.clear());
  }

  /** @param {Message} message */
  #take({ run: id, state, pod = "", container = "", lines, error = "", isNodeDown }) {
    if (isNodeDown !== undefined) return void (isNodeDown ? this.#down.add(pod) : this.#down.delete(pod));
    if (!id) return void (this.#error = error);
    const run = this.#runs.get(id) ?? { state: "waiting", error, origin: this.#origin(pod, container) };
    this.#runs.set(id, { ...run, error, state: error ? "failed" : (state ?? run.state) });
    if (state === "open") this.#lines.remove(id);
    if (state === "ended") this.#runs.delete(id);
    if (lines) this.#lines.add(id, run.origin, lines);
  }

  /**
   * @param {string} pod
   * @param {string} container
   */
  #origin(pod, container) {
    const { resource, name } = this.#view.route;
    const short = pod.startsWith(`${name}-`) ? pod.split("-").at(-1) : pod;
    const label = [resource !== "pods" && short, !this.#container.hidden && container].filter(Boolean).join("/");
    return { pod, container, label, colour: this.#begun++ % COLOURS };
  }

  #show() {
    if (this.#whole.checked && this.#grep !== this.#search.value) this.#open();
    const { open = [], waiting = [], failed = [] } = Object.groupBy(this.#runs.values(), ({ state }) => state);
    const none = this.#previous.checked ? "no container has restarted" : "no container has started";
    const down = open.filter(({ origin }) => this.#down.has(origin.pod));
    const notes = [
      this.#lines.show(this.#search.value),
      this.#whole.checked && "the search is case-sensitive",
      open.length > 0 && `following ${plural(open.length, "container")}`,
      down.length > 0 && `${count(down.length)} on a node that is not ready`,
      waiting.length > 0 && `${count(waiting.length)} not read yet`,
      failed.length > 0 && `${count(failed.length)} failed`,
      this.#runs.size === 0 && !this.#error && (this.#begun > 0 ? "ended" : none),
    ];
    update(this.#state, notes.filter(Boolean).join(" · "));
    const errors = [this.#error, ...failed.map(({ origin, error }) => `${origin.pod}: ${error}`)];
    update(this.#errors, errors.filter(Boolean).slice(0, MAX_ERRORS).map(failure));
  }
}
