// The browser's part of tests/it/tests/observe/dashboard/picture.rs. With `UPDATE_PICTURE`, it rewrites the
// README's picture.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { DESKTOP, eventually, Tab } from "./tab.js";

const PICTURE = fileURLToPath(new URL("../../../../../docs/dashboard.png", import.meta.url));
const MARGIN_PIXELS = 20;

/** The gauges show the load of the whole machine, and lag by up to two samples and one refresh. */
const GAUGE_LAG_MS = 60_000;

/** A whole verdict, which leaves no room for a caveat. */
const SURVIVES = /^Survives any host: (no service stops|back in about \d+s, loses about \d+s)$/;

/**
 * @param {string} address
 * @param {number} deploymentCount
 */
export async function showsAHealthySite(address, deploymentCount) {
  const tab = await Tab.open(address);
  await eventually(() => assertHealthy(tab, deploymentCount));
  if (!process.env.UPDATE_PICTURE) return;

  console.error(`Taking the picture in ${GAUGE_LAG_MS / 1000} s. Keep the machine idle.`);
  await sleep(GAUGE_LAG_MS);
  await assertHealthy(tab, deploymentCount);
  const last = await tab.page.locator("section", { hasText: "Cluster backup" }).boundingBox();
  assert(last);
  const clip = { x: 0, y: 0, width: DESKTOP.width, height: last.y + last.height + MARGIN_PIXELS };
  await tab.page.screenshot({ path: PICTURE, fullPage: true, clip });
}

/**
 * @param {Tab} tab
 * @param {number} deploymentCount
 */
async function assertHealthy({ page, faults }, deploymentCount) {
  const text = await page.locator("main").innerText();
  assert.match(text, /^All is well/);
  assert.match(text, /Entry\s+State\s+ready/);
  assert.match(text, /Last backup\s+(just now|.+ ago)\s+Schedule\s+@daily\n/);
  const verdicts = await page.locator(".survival").allInnerTexts();
  assert.equal(verdicts.length, deploymentCount, text);
  for (const verdict of verdicts) assert.match(verdict, SURVIVES);
  assert.deepEqual(faults, []);
}
