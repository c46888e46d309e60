// The browser's part of `cargo xtask bench dashboard`.

import assert from "node:assert/strict";
import { Tab } from "./tab.js";

/** @type {Tab | undefined} */
let tab;

/**
 * Opens the first screen in a new tab. Returns the milliseconds until it has drawn all replicas.
 * @param {string} address
 * @param {number} replicas
 */
export async function load(address, replicas) {
  await close();
  tab = await Tab.open(address);
  const took = await tab.page.evaluate(async (replicas) => {
    const frame = () => new Promise(requestAnimationFrame);
    while (document.querySelectorAll(".block[data-state=running]").length < replicas) {
      if (performance.now() > 60_000) throw new Error("the page does not show all replicas");
      await frame();
    }
    // A callback runs before its frame is painted.
    await frame();
    return performance.now();
  }, replicas);
  return took;
}

/** @param {string} name */
export async function showDeployment(name) {
  assert(tab);
  await tab.show(`#/deployments/${name}`, "deployment");
}

/** Closes the tab, which must have worked until now. */
export async function close() {
  if (!tab) return;
  assert.deepEqual(await tab.attributes("#connection", "data-state"), ["live"]);
  assert.deepEqual(tab.faults, []);
  await tab.close();
  tab = undefined;
}
