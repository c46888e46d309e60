// The browser's part of tests/it/tests/observe/disk.rs.

import assert from "node:assert/strict";
import { DESKTOP, PHONE, Tab } from "./tab.js";

/**
 * Goes from the problem of a full disk to its contents.
 * @param {string} address
 * @param {string[]} kinds Those of the three largest items.
 * @param {string} command The one that frees the largest container.
 */
export async function leadsToTheCulprit(address, kinds, command) {
  const tab = await Tab.open(address);
  let measurements = 0;
  tab.page.on("request", (request) => {
    if (/^\/v1\/nodes\/.*\/disk$/.test(new URL(request.url()).pathname)) measurements++;
  });
  await tab.page.locator("[data-problem=disk_full] h3 a").click();
  await tab.drawn("disk");
  assert.deepEqual((await tab.attributes(".disk-items li", "data-kind")).slice(0, 3), kinds);
  const largest = await tab.page.locator("[data-kind=container]").first().innerText();
  assert(largest.includes(command) && largest.includes("Caution"), largest);

  for (const [size, colorScheme] of /** @type {const} */ ([
    [PHONE, "dark"],
    [DESKTOP, "light"],
  ])) {
    await tab.page.setViewportSize(size);
    await tab.page.emulateMedia({ colorScheme });
    await tab.keepScreenshot(`disk-${size.width}`);
    assert.deepEqual(await tab.audit(), []);
  }

  await tab.page.getByRole("button", { name: "smaller item" }).last().click();
  await tab.shows("[data-kind=store]", "the Raft log");
  await tab.page.locator(".heading .above a").click();
  await tab.drawn("node");
  assert.equal(measurements, 1, "the page measures without being asked");
  await tab.page.getByRole("link", { name: "What fills the disk?" }).click();
  await tab.drawn("disk");
  const measured = tab.page.waitForResponse(/\/disk$/);
  await tab.page.getByRole("button", { name: "Measure again" }).click();
  await measured;
  assert.equal(measurements, 3);
  assert.deepEqual(tab.faults, []);
}
