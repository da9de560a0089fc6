// Uses the page of `sampan dashboard` in Chromium, as `dashboard.rs` has set the cluster up. The arguments are the browser's path,
// the URL of an administrator's page, and that of a user who may only read the namespace `default`.
import assert from "node:assert/strict";
import { chromium } from "playwright-core";

const [executablePath, url, readerUrl] = process.argv.slice(2);
const MARKUP = "<script>alert(1)</script><img src=x onerror=alert(2)>";
const args = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
const browser = await chromium.launch({ executablePath, args });
const page = await browser.newPage({ viewport: { width: 1280, height: 760 } });
page.setDefaultTimeout(60000);

/** @type {string[]} */
const faults = [];
page.on("pageerror", (error) => faults.push(error.message));
page.on("dialog", (dialog) => faults.push(`a script ran: ${dialog.message()}`));
page.on("console", (message) => /Content Security Policy|Trusted/.test(message.text()) && faults.push(message.text()));

const main = page.getByRole("main");
const open = (/** @type {string} */ name) => page.getByRole("link", { name, exact: true }).first().click();
const shows = (/** @type {string | RegExp} */ hasText) => main.filter({ hasText }).waitFor();

/**
 * Saves the page in both colour schemes and at the width of a phone, if SAMPAN_SCREENSHOTS names a directory.
 * @param {string} name
 */
async function screenshots(name) {
  const directory = process.env.SAMPAN_SCREENSHOTS;
  if (!directory) return;
  for (const [form, width] of /** @type {const} */ ([["phone", 390], ["dark", 1280], ["light", 1280]])) {
    await page.setViewportSize({ width, height: 760 });
    await page.emulateMedia({ colorScheme: form === "dark" ? "dark" : "light" });
    await page.screenshot({ path: `${directory}/${name}-${form}.png` });
  }
}

/**
 * Presses a button, and confirms its dialog.
 * @param {string} name
 * @param {string} result
 */
async function change(name, result) {
  await main.getByRole("button", { name, exact: true }).click();
  await page.getByRole("dialog").getByRole("button").last().click();
  await page.getByRole("status").filter({ hasText: result }).waitFor();
}

async function findsWhyDeploymentsAreStuck() {
  const problems = page.getByRole("region", { name: "Problems" }).getByRole("listitem");
  const causes = { shop: /ErrImageNeverPull.*shop:2/, search: /Insufficient cpu/, mail: /Readiness probe failed/ };
  for (const [name, hasText] of Object.entries(causes)) {
    await problems.filter({ has: page.getByRole("link", { name, exact: true }), hasText }).waitFor();
  }
  await page.getByRole("heading", { name: "3 problems" }).waitFor();
  await screenshots("overview");
  await open("shop");
  await main.getByRole("heading", { name: /^shop/, level: 1 }).waitFor();
  await main.locator(".findings li").filter({ hasText: causes.shop }).waitFor();
  assert.equal(await main.locator(".findings li").count(), 1);
}

async function showsUsersTextAsText() {
  await open("Workloads");
  await open("web");
  for (const tab of ["Details", "YAML"]) {
    await open(tab);
    await main.locator("[aria-current]", { hasText: tab }).waitFor();
    await shows(MARKUP);
    assert.equal(await main.locator("script, img").count(), 0);
  }
}

async function showsLogsAndChartsByKeyboard() {
  await page.keyboard.press("4");
  await main.getByRole("heading", { name: "Pods", level: 1 }).waitFor();
  await main.getByRole("link", { name: /^mail-/ }).waitFor();
  await screenshots("pods");
  await page.keyboard.type("/web-");
  await page.keyboard.press("Enter");
  await page.keyboard.press("Enter");
  await shows(/Processor \d+m.*Memory [\d.]+ [KM]iB/);
  await screenshots("pod");
  await open("Logs");
  await shows(`line 1 ${MARKUP}`);
  const lines = (await page.getByLabel("Log", { exact: true }).innerText()).split("\n").length;
  await shows(`line ${lines + 1} `);
  assert.equal(await main.locator("script, img").count(), 0);
  await screenshots("logs");
}

async function changesAWorkload() {
  await open("Workloads");
  await open("web");
  await main.getByRole("button", { name: "Scale" }).click();
  await page.getByLabel("Replicas").fill("2");
  await page.keyboard.press("Enter");
  await main.getByRole("link", { name: /^web-/ }).nth(1).waitFor();
  await screenshots("deployment");
  await change("Restart", "deployment.apps/web restarted");
  await open("YAML");
  await shows(/deployment.kubernetes.io\/revision: .2/);
  await change("Undo", "rolled back to revision 1");
}

async function swapsAPlugin() {
  await open("Plugins");
  const binpack = main.getByRole("row").filter({ has: page.getByRole("link", { name: "binpack", exact: true }) });
  await binpack.filter({ hasText: "shadow" }).getByRole("link", { name: /differ/ }).waitFor();
  await screenshots("plugins");
  await binpack.getByRole("link", { name: /differ/ }).click();
  await shows(/\d+ of \d+ decisions differ/);
  await open("Plugins");
  await change("Activate binpack", "binpack activated");
  await shows("last good");
  await change("Roll back binpack", "scheduler is active again");
}

async function offersAReaderNoChange() {
  await page.goto(new URL(readerUrl).origin);
  await shows("The token is missing");
  await page.goto(readerUrl);
  await shows(/Not checked.*Forbidden/);
  await open("Workloads");
  await open("web");
  await main.getByRole("link", { name: "YAML" }).waitFor();
  assert.equal(await main.getByRole("button", { name: /Scale|Restart|Undo/ }).count(), 0);
}

/** @param {string} bothUrl The page for the contexts `sampan` and `away`. */
async function showsAllContexts(bothUrl) {
  await page.goto(bothUrl);
  await main.getByRole("row").filter({ hasText: /^sampan.*1 of 1 ready/ }).waitFor();
  await main.getByRole("alert").filter({ hasText: /^away: .*refused/ }).waitFor();
  await screenshots("contexts");
  await open("away");
  await shows(/^error: .*refused/);
  await page.getByLabel("Context", { exact: true }).selectOption("sampan");
  await open("Workloads");
  await main.getByRole("link", { name: "web", exact: true }).waitFor();
}

try {
  await page.goto(url);
  await findsWhyDeploymentsAreStuck();
  assert.doesNotMatch(page.url(), /token/);
  await showsUsersTextAsText();
  await showsLogsAndChartsByKeyboard();
  await changesAWorkload();
  await swapsAPlugin();
  await offersAReaderNoChange();
  await showsAllContexts(process.argv[5]);
  assert.deepEqual(faults, []);
  console.log("done");
} catch (error) {
  console.error(faults, await page.locator("body").innerText());
  throw error;
} finally {
  await browser.close();
}
