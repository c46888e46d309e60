// The browser's part of tests/it/tests/observe/dashboard/crash_loop.rs.

import assert from "node:assert/strict";
import { DESKTOP, eventually, PHONE, Tab } from "./tab.js";

/** The lab prints this after a restart. */
const LATER_LINE = "listening again";

/** @type {Tab} */
let tab;

/** @param {string} address */
export async function open(address) {
  tab = await Tab.open(address);
  await tab.drawn("overview");
}

export function afterEach() {
  assert.deepEqual(tab.faults, []);
}

/** Explains a failure. */
export function describe() {
  return tab.describe();
}

/** @param {string} title */
export async function showsVerdict(title) {
  await tab.show("#/", "overview");
  await tab.shows(".verdict h1", title);
}

/**
 * Visits each view that shows the only service of a deployment, on a desktop and on a phone.
 * @param {object} expected
 * @param {string} expected.name Of the deployment.
 * @param {string} expected.summary A part of the problem's sentence.
 * @param {string} expected.line A line from just before the crash.
 * @param {string} expected.picture Names the screenshots.
 */
export async function showsOutage({ name, summary, line, picture }) {
  const { page } = tab;
  const card = `[data-problem=service_down]:has-text("${name}/web")`;
  /** @param {string} selector */
  const showsTheCrash = (selector) =>
    eventually(async () => {
      const lines = await page.locator(`${selector} .output p`).allTextContents();
      assert.ok(lines.includes(line) && !lines.includes(LATER_LINE), lines.join("\n"));
    });
  for (const size of [DESKTOP, PHONE]) {
    await page.setViewportSize(size);
    /** @param {string} view */
    const audit = async (view) => {
      await tab.keepScreenshot(`${picture}-${view}-${size.width}`);
      assert.deepEqual(await tab.audit(), []);
    };

    await tab.show("#/", "overview");
    await tab.shows(card, summary);
    await showsTheCrash(card);
    assert.deepEqual(await tab.attributes(".verdict", "data-tone"), ["bad"]);
    await tab.shows(`[data-deployment=${name}] .badge`, "degraded");
    await looksUnwell(`[data-deployment=${name}]`);
    await audit("overview");

    await tab.show(`#/deployments/${name}`, "deployment");
    await tab.shows(card, summary);
    await showsTheCrash(card);
    await tab.shows(".heading .badge", "degraded");
    await tab.shows("td .badge", "");
    await looksUnwell("main");
    await audit("deployment");

    await tab.show(`#/replicas/${name}-web-0`, "replica");
    await showsTheCrash("main");
    await tab.shows(".conclusion[data-tone=bad]", "");
    await looksUnwell(".heading");
    await audit("replica");

    await tab.show(`#/routes?q=${name}`, "routes");
    await tab.shows("td .badge[data-tone=bad]", "");
    await audit("routes");
  }
  await page.setViewportSize(DESKTOP);
}

/** @param {string} selector */
async function looksUnwell(selector) {
  const green = tab.page.locator(`${selector} :is(.badge, .block)[data-tone=ok]`);
  assert.deepEqual(await green.allTextContents(), []);
}

/** @param {string} name Of a deployment. */
export async function showsRecovery(name) {
  await tab.show("#/", "overview");
  await tab.shows(`[data-deployment=${name}] .badge[data-tone=ok]`, "active");
  assert.equal(await tab.page.locator(`[data-problem]:has-text("${name}/web")`).count(), 0);
}
