// Uses the page of `sampan dashboard` in Chromium, as `dashboard.rs` has set the cluster up. The arguments are the browser's path,
// and the URLs of four pages: an administrator's, that of a user who may only read the namespace `default`, one for two contexts,
// and that of a user who may only read and patch Deployments and pods.
import assert from "node:assert/strict";
import { chromium } from "playwright-core";

const [executablePath, url, readerUrl, bothUrl, patcherUrl] = process.argv.slice(2);
const MARKUP = "<script>alert(1)</script><img src=x onerror=alert(2)>";
const WEB = { resource: "deployments.apps", namespace: "default", name: "web" };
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
const [dialog, log] = [page.getByRole("dialog"), page.getByLabel("Log", { exact: true })];
const press = (/** @type {string} */ name, within = dialog) => within.getByRole("button", { name, exact: true }).click();
const refuses = (/** @type {string | RegExp} */ hasText) => dialog.getByRole("alert").filter({ hasText }).waitFor();
const announces = (/** @type {string | RegExp} */ hasText) => page.getByRole("status").filter({ hasText }).waitFor();

/**
 * Makes a call beside the page, as another tab would.
 * @param {string} call
 * @param {object} args
 */
async function post(call, args, pageUrl = url) {
  const [origin, token] = pageUrl.split("/#token=");
  const request = { method: "POST", headers: { authorization: `Bearer ${token}` }, body: JSON.stringify({ call, ...args }) };
  return (await fetch(`${origin}/api`, request)).json();
}

/** @param {string} query */
async function search(query) {
  await page.getByLabel("Search all objects").fill(query);
  await page.keyboard.press("Enter");
  await main.filter({ hasText: `“${query}”` }).filter({ hasText: /Found \d+ of/ }).waitFor();
}

/**
 * Replaces a text in the editor, and asks for the diff.
 * @param {string} from
 * @param {string} to
 */
async function review(from, to) {
  const text = dialog.getByRole("textbox");
  await text.fill((await text.inputValue()).replace(from, to));
  await press("Review changes");
}

/**
 * Saves the page in both colour schemes and at the width of a phone, if SAMPAN_SCREENSHOTS names a directory.
 * @param {string} name
 */
async function screenshots(name) {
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
async function change(name, result) {
  await press(name, main);
  await dialog.getByRole("button").last().click();
  await announces(result);
}

async function findsWhyDeploymentsAreStuck() {
  const problems = page.getByRole("region", { name: "Problems" }).getByRole("listitem");
  const causes = { shop: /ErrImageNeverPull.*shop:2/, search: /Insufficient cpu/, mail: /Readiness probe failed/ };
  for (const [name, hasText] of Object.entries(causes)) {
    await problems.filter({ has: page.getByRole("link", { name, exact: true }), hasText }).waitFor();
  }
  await page.getByRole("heading", { name: "3 problems" }).waitFor();
  // The pod that requests 4000 processors has no node.
  await shows(/Processorof [\d.]+ cores?used\d.*requested0m0%Memoryof .*used[\d.]+ [MG]iB.*scheduled3/);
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
  await page.setViewportSize({ width: 320, height: 760 });
  const status = await main.getByText("ErrImageNeverPull").boundingBox();
  assert(status && status.x + status.width <= 320, "a phone does not show the status");
  await page.setViewportSize({ width: 1280, height: 760 });
  await page.keyboard.type("/web-");
  await page.keyboard.press("Enter");
  await page.keyboard.press("Enter");
  await shows(/Processor \d+m.*Memory [\d.]+ [KM]iB/);
  await shows(/Pod in defaultRunning.*NODEn1IMAGESbusybox:1.*Summary/);
  await screenshots("pod");
  await open("Logs");
  await shows(`line 1 ${MARKUP}`);
  const lines = await log.getByText(MARKUP).count();
  await shows(`line ${lines + 1} `);
  assert.equal(await main.locator("script, img").count(), 0);
  await screenshots("logs");
}

async function followsAndSearchesTheLogsOfNewPodsToo() {
  await open("Workloads");
  await open("web");
  await open("Logs");
  await shows("following 1 container");
  await main.getByRole("button", { name: "Scale" }).click();
  await page.getByLabel("Replicas").fill("2");
  await page.keyboard.press("Enter");
  await shows("following 2 containers");
  await page.getByLabel("Search the logs").fill("LINE 2 <script>alert(");
  await shows(/\D2 of [\d,]+ lines/);
  assert.equal(new Set(await log.locator(".origin").allInnerTexts()).size, 2);
  assert.deepEqual(await log.locator("mark").allInnerTexts(), Array(2).fill("line 2 <script>alert("));
  await screenshots("workload-logs");
  await page.getByLabel("Search the logs").fill("oldest");
  await page.getByLabel("Search older lines").check();
  await shows("2 of 2 lines");
  await shows("the search is case-sensitive");
}

async function changesAWorkload() {
  await open("Summary");
  await main.getByRole("link", { name: /^web-/ }).nth(1).waitFor();
  await screenshots("deployment");
  await change("Restart", "deployment.apps/web restarted");
  await open("YAML");
  await shows(/deployment.kubernetes.io\/revision: .2/);
  await change("Undo", "rolled back to revision 1");
}

async function editsAfterADiffAndNoticesAnotherChange() {
  await search("deployment shop:2");
  await open("shop");
  const target = { ...WEB, name: "shop" };
  await press("Edit", main);
  await review("replicas: 1", "replica: 1");
  await refuses(/YAML:\d+.*replica/s);
  await page.keyboard.press("Escape");
  await screenshots("editor");
  await review("replica: 1", "replicas: 2");
  await dialog.filter({ hasText: /- +replicas: 1\+ +replicas: 2/ }).waitFor();
  await screenshots("review");
  assert.equal((await post("object", target)).replicas, 1);
  await post("scale", { target, replicas: 0 });
  await press("Apply");
  await dialog.filter({ hasText: /has changed since you began.*\+ +replicas: 0/ }).waitFor();
  assert.equal((await post("object", target)).replicas, 0);
  await press("Keep my text");
  await review("alert(2)", "alert(3)");
  await dialog.getByLabel("Changes").filter({ hasText: MARKUP }).waitFor();
  await press("Apply");
  await announces("deployment.apps/shop edited");
  assert.equal((await post("object", target)).replicas, 2);
}

async function deletesOnlyTheObjectThatWasShown() {
  await change("Delete", "deployment.apps/shop deleted");
  await main.getByRole("heading", { name: "Workloads" }).waitFor();
  assert.match((await post("object", { ...WEB, name: "shop" })).error, /NotFound/);
  await search("serviceaccount trial/");
  await open("default");
  await press("Delete", main);
  const target = { resource: "serviceaccounts", namespace: "trial", name: "default" };
  await post("delete", { target, uid: (await post("object", target)).uid });
  // A controller creates it again.
  for (let attempts = 0; attempts < 600 && !(await post("object", target)).uid; attempts++) await page.waitForTimeout(100);
  await press("Delete");
  await refuses("has been replaced");
  await press("Cancel");
  await page.goto(`${new URL(url).origin}/#view=object&resource=namespaces&name=trial`);
  await main.getByRole("heading", { name: /^trial/ }).waitFor();
  await press("Delete", main);
  await dialog.getByLabel("Type its name").fill("default");
  await press("Delete");
  await refuses("The name is trial");
  await dialog.getByLabel("Type its name").fill("trial");
  await dialog.filter({ hasText: /No harm found.*default in trial deleted, with namespace trial.*Not simulated/ }).waitFor();
  await screenshots("delete");
  await press("Delete");
  await main.getByRole("heading", { name: "Namespace", exact: true }).waitFor();
  assert.match(JSON.stringify(await post("object", { resource: "namespaces", namespace: "", name: "trial" })), /Terminating|NotFound/);
}

async function plansADrainAndShowsTheHistoryOfACordon() {
  await page.goto(`${new URL(url).origin}/#view=object&resource=nodes&name=n1`);
  await press("Drain", main);
  await dialog.filter({ hasText: /This would do harm.*Deployment web in default stuck at 0 of 2, no node for 2 pods/ }).waitFor();
  await screenshots("drain");
  await press("Cancel");
  await change("Cordon", "node/n1 cordoned");
  await change("Uncordon", "node/n1 uncordoned");
  await open("History");
  await shows(/changedadminspec.unschedulable true → none.*changedadminspec.unschedulable none → true.*reaches back to/);
  await screenshots("history");
}

async function searchesAllKinds() {
  await search(MARKUP);
  await shows("Found 0 of");
  await search("WEB");
  await shows(/webDeployment.*ReplicaSet.*Pod.*web-keySecret/);
  assert.doesNotMatch(await main.innerText(), /Not searched|mail/);
  await screenshots("search");
}

async function swapsAPlugin() {
  await open("Plugins");
  const binpack = main.getByRole("row").filter({ has: page.getByRole("link", { name: "binpack", exact: true }) });
  await binpack.filter({ hasText: "shadow" }).getByRole("link", { name: /differ/ }).waitFor();
  await screenshots("plugins");
  await binpack.getByRole("link", { name: /differ/ }).click();
  await shows(/\d+ of \d+ decisions differ.*Time each[\d.]+ µs.*FIGURENOWschedulerbinpack.*nodes in use 1 of 1/);
  await screenshots("comparison");
  await open("Plugins");
  await change("Activate binpack", "binpack activated");
  await shows("last good");
  await change("Roll back binpack", "scheduler is active again");
}

async function offersAReaderNoChange() {
  await page.goto(new URL(readerUrl).origin);
  await shows("The token is missing");
  await page.goto(readerUrl);
  await shows(/The capacity is unknown.*Not checked.*Forbidden/s);
  await search("web");
  await shows(/You may not list these kinds.*Secret/);
  assert.doesNotMatch(await main.innerText(), /web-key/);
  await screenshots("search-of-reader");
  await open("web");
  await main.getByRole("link", { name: "YAML" }).waitFor();
  assert.equal(await main.getByRole("button", { name: /Scale|Restart|Undo|Edit|Delete/ }).count(), 0);
  const target = { ...WEB, name: "mail" };
  const [{ uid }, base] = [await post("object", target), await post("editorText", target)];
  const edit = { target, uid, base, text: base.replace("replicas: 1", "replicas: 0"), dryRun: false };
  for (const [call, args] of Object.entries({ edit, delete: { target, uid }, simulate: { name: "binpack" }, used: { node: "" } })) {
    assert.match((await post(call, args, readerUrl)).error, /Forbidden/, call);
  }
}

async function letsAPatcherEditButNotDeleteOrReadLogs() {
  await page.goto(patcherUrl);
  await open("Workloads");
  await open("mail");
  await open("Logs");
  await main.getByRole("alert").filter({ hasText: /Forbidden.*pods\/log/ }).waitFor();
  assert.equal(await main.getByRole("button", { name: "Delete" }).count(), 0);
  await press("Edit", main);
  await review("replicas: 1", "replicas: 0");
  // A dry run that had written would make this a conflict.
  await press("Apply");
  await announces("deployment.apps/mail edited");
}

async function showsAllContexts() {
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
  await followsAndSearchesTheLogsOfNewPodsToo();
  await changesAWorkload();
  await searchesAllKinds();
  await editsAfterADiffAndNoticesAnotherChange();
  await deletesOnlyTheObjectThatWasShown();
  await swapsAPlugin();
  await plansADrainAndShowsTheHistoryOfACordon();
  await offersAReaderNoChange();
  await letsAPatcherEditButNotDeleteOrReadLogs();
  await showsAllContexts();
  assert.deepEqual(faults, []);
  console.log("done");
} catch (error) {
  console.error(faults, await page.locator("body").innerText());
  throw error;
} finally {
  await browser.close();
}
