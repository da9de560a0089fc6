// Asks before a change, makes it, and shows its result.
import { words } from "./api.js";
import { failure, h, update } from "./dom.js";
/** @import { Child } from "./dom.js" */
/** @typedef {string | {message: string, offer?: Child}} Result One that is more than a text stays until it is dismissed. */

/** The message about the last change, which screen readers announce. */
export const notice = h("div", { class: "notice", role: "status" });

const NOTICE_MILLIS = 8000;
let timer = 0;

/** @param {Result} result */
export function announce(result) {
  clearTimeout(timer);
  if (typeof result === "string") {
    notice.replaceChildren(result);
    timer = setTimeout(() => update(notice), NOTICE_MILLIS);
  } else {
    const dismiss = h("button", { click: () => update(notice) }, "Dismiss");
    notice.replaceChildren(h("span", {}, result.message), h("span", { class: "tools" }, result.offer, dismiss));
  }
}

/** A dialog about one change. It stays open with the error if the change fails. */
export class Confirmation {
  #closed = new AbortController();
  /** Ends with the dialog. */
  signal = this.#closed.signal;
  #content = h("fieldset");
  #error = h("div");
  #cancel = h("button", { type: "button", click: () => this.#dialog.close() }, "Cancel");
  #confirm;
  #skip;
  /** @type {HTMLFormElement} */
  #form;
  /** @type {HTMLDialogElement} */
  #dialog;
  #change;
  /** @type {"ready" | "waiting" | "skippable"} */
  #state = "ready";

  /**
   * @param {string} verb
   * @param {string} subject
   * @param {() => Promise<Result>} change
   */
  constructor(verb, subject, change) {
    const title = `${verb} ${subject}`;
    const submit = (/** @type {Event} */ event) => {
      event.preventDefault();
      void this.#run();
    };
    const skip = () => this.#form.reportValidity() && void this.#run();
    this.#change = change;
    this.#confirm = h("button", { class: verb === "Delete" ? "primary wrong" : "primary" }, verb);
    this.#skip = h("button", { type: "button", class: "aside", hidden: true, click: skip }, `${verb} without a plan`);
    const buttons = h("div", { class: "tools" }, this.#skip, this.#cancel, this.#confirm);
    this.#form = h("form", { submit }, h("h2", {}, title), this.#content, this.#error, buttons);
    this.#dialog = h("dialog", { "aria-label": title, close: () => this.#closed.abort() }, this.#form);
    this.signal.addEventListener("abort", () => this.#dialog.remove());
  }

  /** @param {Child[]} content */
  open(...content) {
    update(this.#content, content);
    document.body.append(this.#dialog);
    this.#dialog.showModal();
    // The first button would be the one that skips the plan.
    if (!this.#content.querySelector("input")) this.#cancel.focus();
  }

  /**
   * Says whether the change can be confirmed. While it is `skippable`, going on without the plan has a button of its own.
   * @param {"ready" | "waiting" | "skippable"} state
   */
  set(state) {
    this.#state = state;
    const isRunning = this.#content.disabled;
    this.#confirm.disabled = isRunning || state !== "ready";
    this.#skip.hidden = isRunning || state !== "skippable";
  }

  async #run() {
    this.#content.disabled = true;
    this.set(this.#state);
    update(this.#error);
    try {
      announce(await this.#change());
      this.#dialog.close();
    } catch (cause) {
      if (this.signal.aborted) announce({ message: words(cause) });
      update(this.#error, failure(words(cause)));
      this.#content.disabled = false;
      this.set(this.#state);
    }
  }
}

/**
 * Asks before a change that has no plan.
 * @param {string} verb
 * @param {string} subject
 * @param {Child} content
 * @param {() => Promise<Result>} change
 */
export function confirmChange(verb, subject, content, change) {
  new Confirmation(verb, subject, change).open(h("p", {}, content));
}
