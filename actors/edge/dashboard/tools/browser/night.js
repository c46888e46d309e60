// The browser's part of tests/it/tests/observe/night. Each function follows the links that answer
// one question of the morning.

import assert from "node:assert/strict";
import { DESKTOP, PHONE, Tab } from "./tab.js";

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

export async function whyWasTheShopDown() {
  await tab.show("#/deployments/shop", "deployment");
  await chooseTheAlert("Memory", 0);
  await tab.shows(".moment [data-mark=alert]", "killed for lack of memory");
  await look("leak");
  await tab.page.locator(".moment").getByRole("link", { name: "Events" }).first().click();
  await tab.shows("main[data-view=events] td", "its limit is 128 MiB");
  await look("kill");
}

export async function whatHasFilledTheDisk() {
  await tab.show("#/nodes/node-1", "node");
  await chooseTheAlert("Disk", 1);
  await tab.shows(".moment [data-mark=alert]", "disk on node-1 is nearly full");
  await look("disk");
  await tab.page.getByRole("link", { name: "What fills the disk?" }).click();
  await tab.shows(".disk-items li:first-child", "reports-exporter-0");
  await look("culprit");
  await tab.show("#/logs?target=reports", "logs");
  await tab.shows("#log .line", "the export has failed");
  const lines = await tab.page.locator("#log .line").allInnerTexts();
  const place = (/** @type {string} */ text) => lines.findIndex((line) => line.includes(text));
  assert(place("export begins") < place("is damaged"), "the damage is not in its place");
  assert(place("is damaged") < place("export has failed"), "the damage is not in its place");
  await look("damaged-log");
}

export async function didTheDaemonRestart() {
  await tab.show("#/events?type=node", "events");
  await tab.shows("tbody tr", "had crashed");
  await look("restart");
}

/**
 * Clicks into a chart where the bar of an alert begins.
 * @param {string} title
 * @param {number} position Among the chart's alerts, oldest first.
 */
async function chooseTheAlert(title, position) {
  const chart = tab.page.locator(`[data-chart=${title}]`);
  const bar = chart.locator("[data-mark=alert] .head").nth(position);
  const percent = Number.parseFloat((await bar.getAttribute("x1")) ?? "");
  const slider = chart.getByRole("slider");
  const { width } = (await slider.boundingBox()) ?? assert.fail();
  await slider.click({ position: { x: (width * percent) / 100, y: 20 } });
}

/**
 * Audits the view on a phone and on a desktop.
 * @param {string} name
 */
async function look(name) {
  for (const size of [PHONE, DESKTOP]) {
    await tab.page.setViewportSize(size);
    await tab.keepScreenshot(`night-${name}-${size.width}`);
    assert.deepEqual(await tab.audit(), []);
  }
}
