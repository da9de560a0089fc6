// Asks before a change, makes it, and shows its result.
import { words } from "./api.js";
import { failure, h, update } from "./dom.js";
/** @import { Child } from "./dom.js" */

/** The message about the last change, which screen readers announce. */
export const notice = h("div", { class: "notice", role: "status" });

const NOTICE_MILLIS = 8000;
let timer = 0;

/** @param {string} message */
export function announce(message) {
  update(notice, message);
  clearTimeout(timer);
  timer = setTimeout(() => update(notice), NOTICE_MILLIS);
}

/**
 * Opens a dialog, which stays open with the error if the change fails.
 * @param {string} verb
 * @param {string} subject
 * @param {Child} content
 * @param {() => Promise<string>} change
 */
export function confirmChange(verb, subject, content, change) {
  const [error, confirm] = [h("div"), h("button", { class: verb === "Delete" ? "primary wrong" : "primary" }, verb)];
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    confirm.disabled = true;
    try {
      announce(await change());
      dialog.close();
    } catch (cause) {
      update(error, failure(words(cause)));
      confirm.disabled = false;
    }
  };
  const title = `${verb} ${subject}`;
  const cancel = h("button", { type: "button", click: () => dialog.close() }, "Cancel");
  const form = h("form", { submit }, h("h2", {}, title), h("p", {}, content), error, h("div", { class: "tools" }, cancel, confirm));
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { "aria-label": title, close: () => dialog.remove() }, form);
  document.body.append(dialog);
  dialog.showModal();
}
