// Makes mistakes in the page and takes them back, on the objects of `mistakes.yaml`. The URLs are those of an administrator's page,
// and of that of a user with rights in the namespace `shop` only.
import assert from "node:assert/strict";
import { announces, change, dialog, main, open, page, post, press, refuses, review, run, screenshots, shows, urls } from "./page.mjs";

const [url, tenantUrl] = urls;
const NODE = { resource: "nodes", namespace: "", name: "n1" };
const CART = { resource: "deployments.apps", namespace: "default", name: "cart" };
const SHOP = { resource: "namespaces", namespace: "", name: "shop" };
const SETTINGS = { resource: "configmaps", namespace: "shop", name: "settings" };

const button = (/** @type {string} */ name, within = dialog) => within.getByRole("button", { name, exact: true });
const tells = (/** @type {string | RegExp} */ hasText) => dialog.filter({ hasText }).waitFor();
const isCordoned = async () => /unschedulable: true/.test((await post("object", NODE)).yaml);

/** @param {Record<string, string>} target */
async function visit(target) {
  await page.goto(`${new URL(url).origin}/#${new URLSearchParams({ view: "object", ...target })}`);
  await main.getByRole("heading", { name: new RegExp(`^${target.name} `), level: 1 }).waitFor();
}

/**
 * Holds back the page's calls of a name, and returns the function that lets them go.
 * @param {string} call
 */
async function hold(call) {
  const { promise, resolve } = Promise.withResolvers();
  await page.route("**/api", async (route) => {
    if (route.request().postDataJSON().call === call) await promise;
    await route.continue().catch(() => {});
  });
  return () => resolve(null);
}

async function showsATenantItsNamespace() {
  await page.goto(tenantUrl);
  await main.getByRole("heading", { name: "Choose your namespace" }).waitFor();
  await screenshots("no-namespace");
  await page.getByLabel("Namespace", { exact: true }).fill("shop");
  await page.keyboard.press("Enter");
  await main.getByRole("heading", { name: "Nothing is wrong in shop" }).waitFor();
  await shows(/Deployments1.*Claims1/);
  assert.equal(await main.getByRole("alert").count(), 0);
  await screenshots("tenant");
}

async function showsTheLastLineOfACrash() {
  await page.goto(url);
  await shows("its log ends with: DATABASE_URL is not set");
}

async function hasNoButtonsWhileTheNextObjectLoads() {
  await visit(CART);
  await button("Delete", main).waitFor();
  const release = await hold("object");
  await main.getByRole("link", { name: /^cart-/ }).click();
  await shows("Loading…");
  assert.equal(await main.getByRole("button").count(), 0);
  release();
  await shows("Pod in default");
}

/**
 * Makes the next revision of the cart, whose pods answer with another status.
 * @param {string} from
 * @param {string} to
 */
async function rollOut(from, to) {
  await press("Edit", main);
  await review(`value: ${from}`, `value: ${to}`);
  await press("Apply");
  await announces("cart edited");
}

async function showsAStoppedReleaseAndOverridesTheVerdict() {
  const trial = page.getByRole("region", { name: "Trial" });
  await visit(CART);
  await rollOut("200 OK", "500 Broken");
  await trial.filter({ hasText: /Revision 2 has failed its trial.*RequestsFail.*requests to its pods failed.*GET \/: status 500.*<img src=x/ }).waitFor();
  assert.equal(await main.locator("script, img").count(), 0);
  await screenshots("stopped");
  await open("Overview");
  await shows(/RequestsFail.*Failed request: GET \/: status 500.*Log: .*<img src=x/);
  await visit(CART);
  assert.match((await post("promote", { target: CART, revision: "1" })).error, /nothing was promoted/);
  await change("Promote anyway", "cart promoted");
  await trial.waitFor({ state: "detached" });
  await main.locator(".findings li").waitFor({ state: "detached" });

  await rollOut("500 Broken", "503 Busy");
  await trial.filter({ hasText: /Revision 3 is on trial.*Promote now.*new\d.*old\d/ }).waitFor();
  await screenshots("trial");
  await change("Promote now", "cart promoted");
  await trial.waitFor({ state: "detached" });
  await main.locator(".findings li").waitFor({ state: "detached" });
}

async function undoesAChangeFromTheHistory() {
  const base = await post("editorText", SETTINGS);
  await post("edit", { target: SETTINGS, base, text: base.replace("mode: fast", "mode: slow"), dryRun: false });
  await visit({ ...SETTINGS, tab: "history" });
  await press("Undo", main.getByRole("row").filter({ hasText: "slow" }));
  await tells(/takes back the change by admin.*ConfigMap settings reverted.*"slow" → "fast"/);
  assert.match(await post("editorText", SETTINGS), /mode: slow/);
  await press("Undo");
  await shows(/"slow" → "fast"/);
  await screenshots("undone-history");
}

async function deletesOnlyAfterThePlanAndUndoesIt() {
  await visit(SHOP);
  const release = await hold("plan");
  await press("Delete", main);
  await dialog.getByLabel("Type its name").fill("shop");
  await page.keyboard.press("Enter");
  await button("Delete without a plan").waitFor();
  assert(await button("Delete").isDisabled());
  await screenshots("planning");
  release();
  await tells(/DATA DELETED \(kept for up to 24h.*its claim is shop\/orders/);
  assert.doesNotMatch(await dialog.innerText(), /keeps its data|without a plan/);
  assert.doesNotMatch((await post("object", SHOP)).yaml, /Terminating/);
  await screenshots("delete-namespace");
  await press("Delete");

  await press("Undo", page.getByRole("status"));
  await tells(/takes back the deletion by admin.*PersistentVolumeClaim orders in shop restored/);
  await screenshots("undo");
  await press("Cancel");
  await open("Deleted");
  await page.getByRole("region", { name: "Kept volumes" }).filter({ hasText: /ordersshopn1/ }).waitFor();
  await screenshots("deleted");
  await shows(/shopNamespace.*adminUndo/);
  assert.equal(await main.getByRole("link").count(), 1);
  await main.getByLabel("Filter").fill("configmap");
  await main.getByRole("link", { name: "settings" }).waitFor();
  await main.getByLabel("Filter").clear();
  await open("shop");
  await shows(/shop NamespaceDeleted.*deleting/);
  await screenshots("deleted-object");
  await button("Undo", main).first().click();
  await press("Undo");
  await announces(/Namespace shop: \d+ restored/);
  await visit({ resource: "deployments.apps", namespace: "shop", name: "db", tab: "logs" });
  await shows("the first order");
}

async function aRefusedDrainChangesNothingAndCancelStopsOne() {
  await visit(NODE);
  await press("Drain", main);
  await refuses(/No plan.*declare no controller \(tick the box.*default\/alone/);
  await press("Drain without a plan");
  await refuses("Nothing was changed");
  assert(!(await isCordoned()));

  await dialog.getByRole("checkbox").check();
  await press("Drain");
  await tells(/default\/cart-\S+ blocked: Cannot evict.*default\/alone evicted/);
  await screenshots("draining");
  // The server ends a drain when its stream is closed.
  const closed = page.waitForEvent("requestfailed", (request) => request.postDataJSON()?.call === "drain");
  await press("Cancel");
  await closed;
  await announces(/The drain of n1 is stopped.*Evicted: .*default\/alone.*Not evicted: default\/cart-.*stays cordoned/s);
  await screenshots("drain-stopped");
  assert(await isCordoned());
  assert.match((await post("object", CART)).yaml, /readyReplicas: 1/);
}

await run(async () => {
  await showsATenantItsNamespace();
  await showsTheLastLineOfACrash();
  await hasNoButtonsWhileTheNextObjectLoads();
  await showsAStoppedReleaseAndOverridesTheVerdict();
  await undoesAChangeFromTheHistory();
  await deletesOnlyAfterThePlanAndUndoesIt();
  await aRefusedDrainChangesNothingAndCancelStopsOne();
});
