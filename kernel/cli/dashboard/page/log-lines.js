// The lines of several logs, in the order of their times.
import { count, h, marked, plural } from "./dom.js";
/** @typedef {{pod: string, container: string, label: string, colour: number}} Origin */
/** @typedef {{run: string, origin: Origin, time: string, text: string}} Line */

/** Limits of the lines that are kept, and of those in the document. The oldest are left out. */
const KEPT = { lines: 50000, characters: 10000000 };
const SHOWN = { lines: 2000, characters: 500000 };

/** Terminals' sequences for colours. */
const COLOURS = new RegExp(`${String.fromCharCode(27)}\\[[0-9;]*m`, "g");

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const calendar = new Intl.DateTimeFormat("en-GB", { day: "2-digit", month: "short" });

/**
 * @param {Line[]} lines
 * @param {typeof KEPT} limit
 */
function newest(lines, limit) {
  let characters = 0;
  return lines.slice(lines.findLastIndex(({ text }) => (characters += text.length) > limit.characters) + 1).slice(-limit.lines);
}

/**
 * @param {Line} line
 * @param {string} query
 */
function render({ origin, time, text }, query) {
  const millis = Date.parse(time) || 0;
  const day = calendar.format(millis);
  const at = h("time", { title: time }, day !== calendar.format() && `${day} `, `${clock.format(millis)} `);
  const from = h("span", { class: `origin c${origin.colour}`, title: `${origin.pod}/${origin.container}` }, `${origin.label} `);
  return h("div", {}, at, origin.label && from, marked(text, [query]));
}

export class LogLines {
  element = h("pre", { class: "log", tabindex: "0", "aria-label": "Log" });
  /** @type {Line[]} */
  #lines = [];
  /** @type {Map<Line, HTMLElement>} */
  #shown = new Map();
  #query = "";
  /** The position after the last scroll to the end. The end moves with the size of the window, without the user. */
  #top = 0;

  /**
   * @param {string} run
   * @param {Origin} origin
   * @param {string[]} lines Each begins with its time.
   */
  add(run, origin, lines) {
    for (const line of lines) {
      const space = line.indexOf(" ");
      this.#lines.push({ run, origin, time: line.slice(0, space), text: line.slice(space + 1).replace(COLOURS, "") });
    }
  }

  /** @param {string} [run] Absent for all. */
  remove(run) {
    this.#lines = this.#lines.filter((line) => run && line.run !== run);
  }

  /**
   * Shows the lines that have a text, and returns their number in words.
   * @param {string} query
   */
  show(query) {
    const { element } = this;
    const end = Math.min(this.#top, element.scrollHeight - element.clientHeight);
    const isAtEnd = query !== this.#query || element.scrollTop > end - 30;
    this.#lines = newest(this.#lines.sort((a, b) => +(a.time > b.time) - +(a.time < b.time)), KEPT);
    const wanted = query.toLowerCase();
    const matches = query ? this.#lines.filter(({ text }) => text.toLowerCase().includes(wanted)) : this.#lines;
    // Elements that stay keep the selection and the scroll position.
    const reused = query === this.#query ? this.#shown : null;
    const shown = new Map(newest(matches, SHOWN).map((line) => [line, reused?.get(line) ?? render(line, query)]));
    for (const [line, old] of this.#shown) if (shown.get(line) !== old) old.remove();
    let next = element.firstChild;
    for (const line of shown.values()) {
      if (line === next) next = line.nextSibling;
      else element.insertBefore(line, next);
    }
    [this.#shown, this.#query] = [shown, query];
    if (isAtEnd) element.scrollTop = element.scrollHeight;
    this.#top = isAtEnd ? element.scrollTop : Infinity;
    const cut = shown.size < matches.length ? `, the last ${count(shown.size)} shown` : "";
    return `${query && `${count(matches.length)} of `}${plural(this.#lines.length, "line")}${cut}`;
  }
}
