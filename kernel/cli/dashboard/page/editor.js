// The dialog that edits an object's YAML. It shows the diff of the server's dry run before it writes.
import { words } from "./api.js";
import { announce } from "./dialog.js";
import { failure, h, quiet, update } from "./dom.js";
import { targetOf } from "./route.js";
/** @import { Child } from "./dom.js" */
/** @import { View } from "./route.js" */
/** @typedef {{message: string} | {diff: string, warnings: string[]} | {diff: string, current: string}} Outcome */

const LINE_STYLES = new Map(Object.entries({ "+": "good", "-": "wrong", "@": "quiet" }));

/** @param {string} diff In the unified format. */
function diffView(diff) {
  const lines = diff.trimEnd().split("\n").map((line) => h("div", { class: LINE_STYLES.get(line[0]) ?? false }, line));
  return h("pre", { class: "diff", tabindex: "0", "aria-label": "Changes" }, lines);
}

export class Editor {
  #numbers = h("pre", { "aria-hidden": "true" });
  #text = h("textarea", { "aria-label": "YAML", wrap: "off", spellcheck: "false", autocapitalize: "off" });
  #source = h("div", { class: "source" }, this.#numbers, this.#text);
  #result = h("div", { class: "result" });
  #error = h("div");
  #buttons = h("div", { class: "tools" });
  #fields = h("fieldset", {}, this.#source, this.#result, this.#error, this.#buttons);
  /** The text of the stored object that the edit is based on. */
  #base = "";
  /** @type {HTMLDialogElement} */
  #dialog;
  #view;
  #uid;

  /**
   * @param {View} view
   * @param {string} uid
   */
  constructor(view, uid) {
    this.#view = view;
    this.#uid = uid;
    const title = `Edit ${view.route.name}`;
    const heading = h("h2", {}, title, h("span", { class: "quiet" }, ` in the context ${view.context.name}`));
    this.#dialog = h("dialog", { class: "editor", "aria-label": title }, heading, this.#fields);
    this.#text.addEventListener("input", () => this.#number());
    this.#text.addEventListener("scroll", () => (this.#numbers.scrollTop = this.#text.scrollTop));
  }

  async open() {
    const keepChanges = (/** @type {Event} */ event) => this.#text.value !== this.#base && event.preventDefault();
    const closed = new AbortController();
    addEventListener("beforeunload", keepChanges, { signal: closed.signal });
    addEventListener("keydown", (event) => event.key === "Escape" && keepChanges(event), { signal: closed.signal });
    this.#dialog.addEventListener("close", () => {
      closed.abort();
      this.#dialog.remove();
    });
    this.#show([quiet("Loading…")], {});
    document.body.append(this.#dialog);
    this.#dialog.showModal();
    try {
      this.#load(await this.#view.client.read("editorText", targetOf(this.#view)));
    } catch (error) {
      this.#show([failure(words(error))], {});
    }
  }

  #number() {
    this.#numbers.textContent = this.#text.value.split("\n").map((_, index) => index + 1).join("\n");
  }

  /**
   * @param {Child[]} result Empty shows the text in its place.
   * @param {Record<string, () => void>} choices The last is the primary one.
   */
  #show(result, choices) {
    this.#source.hidden = result.length > 0;
    update(this.#result, result);
    update(this.#error);
    const buttons = Object.entries(choices).map(([name, click]) => h("button", { click }, name));
    buttons.at(-1)?.classList.add("primary");
    this.#buttons.replaceChildren(h("button", { click: () => this.#dialog.close() }, "Cancel"), ...buttons);
    (this.#result.querySelector("pre") ?? this.#text).focus();
  }

  /** @param {string} base */
  #load(base) {
    this.#text.value = base;
    this.#text.setSelectionRange(0, 0);
    this.#number();
    this.#edit(base);
  }

  #edit(base = this.#base) {
    this.#base = base;
    this.#show([], { "Review changes": () => this.#send(true) });
  }

  /** @param {boolean} dryRun */
  async #send(dryRun) {
    const edit = { target: targetOf(this.#view), uid: this.#uid, base: this.#base, text: this.#text.value, dryRun };
    // The text must stay the one whose diff is shown.
    this.#fields.disabled = true;
    /** @type {Promise<Outcome>} */
    const outcome = this.#view.client.change("edit", edit);
    try {
      this.#showOutcome(await outcome.finally(() => (this.#fields.disabled = false)));
    } catch (error) {
      this.#edit();
      update(this.#error, failure(words(error)));
      const place = /YAML:(\d+)/.exec(words(error));
      if (place) this.#select(Number(place[1]));
    }
  }

  /** @param {number} line From 1. */
  #select(line) {
    const [text, lines] = [this.#text, this.#text.value.split("\n")];
    const end = lines.slice(0, line).join("\n").length;
    text.setSelectionRange(end - (lines[line - 1] ?? "").trimStart().length, end);
    text.scrollTo(0, (text.scrollHeight * line) / lines.length - text.clientHeight / 2);
  }

  /** @param {Outcome} outcome */
  #showOutcome(outcome) {
    if ("message" in outcome) {
      announce(outcome.message);
      this.#dialog.close();
    } else if ("current" in outcome) {
      const text = "The object has changed since you began, so your text was not saved. It would undo these changes unless you add them:";
      const choices = { "Start again": () => this.#load(outcome.current), "Keep my text": () => this.#edit(outcome.current) };
      this.#show([failure(text), diffView(outcome.diff)], choices);
    } else if (outcome.diff) {
      const result = [quiet("The server would make these changes:"), diffView(outcome.diff), ...outcome.warnings.map(failure)];
      this.#show(result, { Back: () => this.#edit(), Apply: () => this.#send(false) });
    } else {
      update(this.#error, quiet("This text changes nothing."), outcome.warnings.map(failure));
    }
  }
}
