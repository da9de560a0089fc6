// Starts Chromium, and has the steps that the tests of the page share. The arguments are the browser's path and the URLs of pages.
import assert from "node:assert/strict";
import { chromium } from "playwright-core";

const executablePath = process.argv[2];
export const urls = process.argv.slice(3);
const args = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
const browser = await chromium.launch({ executablePath, args });
export const page = await browser.newPage({ viewport: { width: 1280, height: 760 } });
page.setDefaultTimeout(60000);

/** @type {string[]} */
const faults = [];
page.on("pageerror", (error) => faults.push(error.message));
page.on("dialog", (dialog) => faults.push(`a script ran: ${dialog.message()}`));
page.on("console", (message) => /Content Security Policy|Trusted/.test(message.text()) && faults.push(message.text()));

export const main = page.getByRole("main");
export const open = (/** @type {string} */ name) => page.getByRole("link", { name, exact: true }).first().click();
export const shows = (/** @type {string | RegExp} */ hasText) => main.filter({ hasText }).waitFor();
export const [dialog, log] = [page.getByRole("dialog"), page.getByLabel("Log", { exact: true })];
export const press = (/** @type {string} */ name, within = dialog) => within.getByRole("button", { name, exact: true }).click();
export const refuses = (/** @type {string | RegExp} */ hasText) => dialog.getByRole("alert").filter({ hasText }).waitFor();
export const announces = (/** @type {string | RegExp} */ hasText) => page.getByRole("status").filter({ hasText }).waitFor();

/**
 * Makes a call beside the page, as another tab would.
 * @param {string} call
 * @param {object} args
 */
export async function post(call, args, pageUrl = urls[0]) {
  const [origin, token] = pageUrl.split("/#token=");
  const request = { method: "POST", headers: { authorization: `Bearer ${token}` }, body: JSON.stringify({ call, ...args }) };
  return (await fetch(`${origin}/api`, request)).json();
}

/**
 * Replaces a text in the editor, and asks for the diff.
 * @param {string} from
 * @param {string} to
 */
export async function review(from, to) {
  const text = dialog.getByRole("textbox");
  await text.fill((await text.inputValue()).replace(from, to));
  await press("Review changes");
}

/**
 * Saves the page in both colour schemes and at the width of a phone, if SAMPAN_SCREENSHOTS names a directory.
 * @param {string} name
 */
export async function screenshots(name) {
  const directory = process.env.SAMPAN_SCREENSHOTS;
  if (!directory) return;
  for (const [form, width] of Object.entries({ phone: 390, desktop: 1280 })) {
    await page.setViewportSize({ width, height: 760 });
    for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `${directory}/${name}-${form}-${colorScheme}.png` });
    }
  }
}

/**
 * Presses a button, and confirms its dialog.
 * @param {string} name
 * @param {string} result
 */
export async function change(name, result) {
  await press(name, main);
  await dialog.getByRole("button").last().click();
  await announces(result);
}

/**
 * Runs the steps of a test, and prints `done` if they and the page had no fault.
 * @param {() => Promise<void>} steps
 */
export async function run(steps) {
  try {
    await steps();
    assert.deepEqual(faults, []);
    console.log("done");
  } catch (error) {
    console.error(faults, await page.locator("body").innerText());
    throw error;
  } finally {
    await browser.close();
  }
}
