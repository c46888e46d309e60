// The browser's part of tests/it/tests/observe/dashboard/bad_day.rs. Each function that explains a
// problem follows the links from the overview to its cause.

import assert from "node:assert/strict";
import { Screens } from "./screens.js";

/** @import { Tab } from "./tab.js" */

/** @type {Screens} */
let screens;

/** @param {string[]} addresses */
export async function open(addresses) {
  screens = await Screens.open(addresses);
  await screens.each((tab) => tab.drawn("overview"));
}

export const afterEach = () => screens.checkFaults();
export const describe = () => screens.current.describe();

/** Revision 1 was good, 2 has failed, and 3 has restored 1. */
export function explainsAFailedRollout() {
  return screens.each(async (tab, press) => {
    const { page } = tab;
    await press(await problemLink(tab, "rollout_failed", "shop"));
    await tab.drawn("history");
    await tab.shows('tr[data-key="2"]', "rolled back");
    assert.deepEqual(await rollbacks(tab), [], "the way back has been taken");
    await press(page.getByRole("link", { name: "Revision 2" }));
    await tab.shows(".diff", "shop/web:2");
    assert.deepEqual(await rollbacks(tab), [], "the failed revision is offered");
    await screens.look("failed-rollout-history");
    await press(page.getByRole("link", { name: "Revision 1" }));
    await tab.shows(".commands", "Go back to revision 1");
    assert.deepEqual(await rollbacks(tab), ["jaco rollback --to 1 shop"]);
  });
}

/** @param {string} node Its disk is nearly full. */
export function explainsAFullDisk(node) {
  return screens.each(async (tab, press) => {
    const { page } = tab;
    await press(await problemLink(tab, "disk_full", node));
    await tab.drawn("disk");
    const summary = page.locator(".disk-summary", { hasText: /9\d % full/ }).first();
    const [, size] = / of (.+?) free/.exec(await summary.innerText()) ?? assert.fail();
    await screens.look("full-disk-contents");
    const again = page.getByRole("button", { name: "Measure again" });
    const measured = page.waitForResponse(/\/disk$/);
    await again.press("Enter");
    await measured;
    await tab.drawn("disk");
    assert.equal(await again.and(page.locator(":focus")).count(), 1, "the focus is lost");
    return size;
  });
}

/** @param {string} node It is down, and has the only data of `shop/db`. */
export function explainsALostNode(node) {
  return screens.each(async (tab, press) => {
    await tab.show("#/", "overview");
    await tab.page.locator(`[data-node=${node}][data-state=down]`).waitFor();
    await tab.page.locator(".verdict[data-tone=bad]").waitFor();
    await press(await problemLink(tab, "node_lost", node));
    await tab.shows("main[data-view=node] .title", "down");
    await tab.page.locator(".conclusion[data-tone=bad]").waitFor();
    await tab.shows("main[data-view=node] table", "shop-db-0");
    await screens.look("lost-node-view");
    await tab.show("#/deployments/shop/backups", "backups");
    await tab.shows(".recovery", "on the host of the data, and lost with it");
  });
}

/** Revision 2 of `blog` has brought new code to its data. */
export function offersTheUndo() {
  return screens.each(async (tab) => {
    await tab.show("#/deployments/blog/history", "history");
    await tab.shows('tr[data-key="2"]', "Backup before it");
    const undos = tab.page.locator(".commands li", { hasText: /Undo revision \d+, with its data/ });
    await undos.filter({ hasText: "Undo revision 2" }).waitFor();
    const commands = await undos.locator("code").allTextContents();
    assert.deepEqual(commands, ["jaco rollback blog --restore-data --to 1"]);
    await screens.look("undo-history");
  });
}

/** @param {string} kind */
export function showsNoProblem(kind) {
  return screens.each(async (tab) => {
    await tab.show("#/", "overview");
    await tab.page.locator(`[data-problem=${kind}]`).first().waitFor({ state: "detached" });
  });
}

/**
 * Waits for a problem on the overview, and returns its link.
 * @param {Tab} tab
 * @param {string} kind
 * @param {string} subject
 */
async function problemLink(tab, kind, subject) {
  await tab.show("#/", "overview");
  const link = tab.page.locator(`[data-problem=${kind}] h3 a`, { hasText: subject });
  await link.waitFor();
  await screens.look(`${kind}-overview`);
  return link;
}

/** @param {Tab} tab */
function rollbacks(tab) {
  return tab.page.locator(".commands code", { hasText: "rollback" }).allTextContents();
}
