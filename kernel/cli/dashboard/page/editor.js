// The dialog that edits an object's YAML. It shows the diff of the server's dry run before it writes.
import { words } from "./api.js";
import { announce } from "./dialog.js";
import { diffView, failure, h, plainTable, quiet, update } from "./dom.js";
/** @import { Child } from "./dom.js" */
/** @import { Target, View } from "./route.js" */
/** @typedef {{path: string, yours: string | null, theirs: string | null}} Conflict */
/** @typedef {{conflicts: Conflict[], current: string, yours: string, theirs: string}} Conflicts With the text for each choice. */
/** @typedef {{message: string} | {diff: string, warnings: string[]} | Conflicts} Outcome */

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
  #target;

  /**
   * @param {View} view
   * @param {Target} target
   */
  constructor(view, target) {
    this.#view = view;
    this.#target = target;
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
      this.#load(await this.#view.client.read("editorText", this.#target));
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
  #load(base, text = base) {
    this.#text.value = text;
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
    const edit = { target: this.#target, base: this.#base, text: this.#text.value, dryRun };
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

  /** @param {Conflicts} found */
  #showConflicts({ conflicts, current, yours, theirs }) {
    const long = (/** @type {string | null} */ text) => h("div", { class: "long" }, text ?? "none");
    const rows = conflicts.map((conflict) => [long(conflict.path), long(conflict.yours), long(conflict.theirs)]);
    const text = "Somebody has changed these fields since you began, so nothing was saved. Your changes of other fields are kept.";
    const choose = (/** @type {string} */ merged) => () => {
      this.#load(current, merged);
      void this.#send(true);
    };
    this.#show([failure(text), plainTable(["FIELD", "YOURS", "THEIRS"], rows)], { "Take theirs": choose(theirs), "Keep mine": choose(yours) });
  }

  /** @param {Outcome} outcome */
  #showOutcome(outcome) {
    if ("message" in outcome) {
      announce(outcome.message);
      this.#dialog.close();
    } else if ("conflicts" in outcome) {
      this.#showConflicts(outcome);
    } else if (outcome.diff) {
      const result = [quiet("The server would make these changes:"), diffView(outcome.diff), ...outcome.warnings.map(failure)];
      this.#show(result, { Back: () => this.#edit(), Apply: () => this.#send(false) });
    } else {
      update(this.#error, quiet("This text changes nothing."), outcome.warnings.map(failure));
    }
  }
}
