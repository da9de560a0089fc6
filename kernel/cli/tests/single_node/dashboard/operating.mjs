// Finds problems and operates a cluster in the page. The URLs are those of four pages: an administrator's, that of a user who may
// only read the namespace `default`, one for two contexts, and that of a user who may only read and patch Deployments and pods.
import assert from "node:assert/strict";
import { announces, change, dialog, log, main, open, page, post, press, refuses, review, run, screenshots, shows, urls } from "./page.mjs";

const [url, readerUrl, bothUrl, patcherUrl] = urls;
const MARKUP = "<script>alert(1)</script><img src=x onerror=alert(2)>";
const WEB = { resource: "deployments.apps", namespace: "default", name: "web" };

/** @param {string} query */
async function search(query) {
  await page.getByLabel("Search all objects").fill(query);
  await page.keyboard.press("Enter");
  await main.filter({ hasText: `“${query}”` }).filter({ hasText: /Found \d+ of/ }).waitFor();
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
  await press("Undo", main);
  await dialog.filter({ hasText: /template of revision 1\..*- +kubectl.kubernetes.io\/restartedAt/ }).waitFor();
  await screenshots("rollback");
  await press("Undo");
  await announces("rolled back to revision 1");
}

async function editsAfterADiffAndMergesOtherChanges() {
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
  await dialog.filter({ hasText: /changed these fields since you began.*YOURSTHEIRSspec.replicas20/ }).waitFor();
  await screenshots("conflict");
  assert.equal((await post("object", target)).replicas, 0);
  await press("Keep mine");
  await dialog.filter({ hasText: /- +replicas: 0\+ +replicas: 2/ }).waitFor();
  await press("Back");
  await review("alert(2)", "alert(3)");
  await dialog.getByLabel("Changes").filter({ hasText: MARKUP }).waitFor();
  await post("restart", target);
  await press("Apply");
  await announces("deployment.apps/shop edited");
  const { replicas, yaml } = await post("object", target);
  assert.equal(replicas, 2);
  assert.match(yaml, /alert\(3\).*restartedAt/s);
}

async function deletesOnlyTheObjectThatWasShown() {
  await change("Delete", "deployment.apps/shop deleted");
  await main.getByRole("heading", { name: "Workloads" }).waitFor();
  assert.match((await post("object", { ...WEB, name: "shop" })).error, /NotFound/);
  await search("serviceaccount trial/");
  await open("default");
  await press("Delete", main);
  const target = { resource: "serviceaccounts", namespace: "trial", name: "default" };
  await dialog.filter({ hasText: "Not simulated" }).waitFor();
  await post("delete", target);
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
  await shows(/problems? in default.*The capacity is unknown/s);
  assert.doesNotMatch(await main.innerText(), /Not checked|Forbidden/);
  await search("web");
  await shows(/You may not list these kinds.*Secret/);
  assert.doesNotMatch(await main.innerText(), /web-key/);
  await screenshots("search-of-reader");
  await open("web");
  await main.getByRole("link", { name: "YAML" }).waitFor();
  assert.equal(await main.getByRole("button", { name: /Scale|Restart|Undo|Edit|Delete/ }).count(), 0);
  const target = { ...WEB, name: "mail" };
  const base = await post("editorText", target);
  const edit = { target, base, text: base.replace("replicas: 1", "replicas: 0"), dryRun: false };
  for (const [call, args] of Object.entries({ edit, delete: target, simulate: { name: "binpack" }, used: { node: "" } })) {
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

await run(async () => {
  await page.goto(url);
  await findsWhyDeploymentsAreStuck();
  assert.doesNotMatch(page.url(), /token/);
  await showsUsersTextAsText();
  await showsLogsAndChartsByKeyboard();
  await followsAndSearchesTheLogsOfNewPodsToo();
  await changesAWorkload();
  await searchesAllKinds();
  await editsAfterADiffAndMergesOtherChanges();
  await deletesOnlyTheObjectThatWasShown();
  await swapsAPlugin();
  await plansADrainAndShowsTheHistoryOfACordon();
  await offersAReaderNoChange();
  await letsAPatcherEditButNotDeleteOrReadLogs();
  await showsAllContexts();
});
