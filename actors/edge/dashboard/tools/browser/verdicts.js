// Gives the page's own modules overviews that the cluster of the test never has.

import assert from "node:assert/strict";

/** @import { Page } from "playwright-core" */

/** @param {object} standby */
const withStandby = (standby) => ({
  deployments: [{ status: { status: "active", standbys: [{ state: "current", ...standby }] } }],
});

/** @param {string} failover */
const unprotected = (failover) => {
  const standbys = [{ state: "current", failover }];
  const status = { status: "active", standbys, survival: { survives: false } };
  return { deployments: [{ status }] };
};

/** @type {[parts: object, title: string][]} */
const CASES = [
  [withStandby({}), "All is well"],
  [withStandby({ state: "absent" }), "A standby is not ready"],
  [withStandby({ reason: "the path between a and b is broken" }), "A standby is not ready"],
  [withStandby({ auto_off: "too few voters are up" }), "A standby is not ready"],
  [withStandby({ sync: { in_sync: false } }), "A standby is not ready"],
  [withStandby({ sync: { in_sync: true } }), "All is well"],
  [unprotected("auto"), "A deployment would not survive a host"],
  [unprotected("sync"), "A deployment would not survive a host"],
  [unprotected("manual"), "All is well"],
  [{ nodes: [{ status: "ready", conditions: ["cordoned"] }] }, "All is well"],
  [{ nodes: [{ status: "ready", conditions: ["suspect"] }] }, "A node needs attention"],
  [{ entry: { warning: "no other node can take it" } }, "The entry needs attention"],
];

/** @param {Page} page */
export async function checkVerdicts(page) {
  for (const [parts, title] of CASES) {
    const overview = { problems: [], warnings: [], deployments: [], nodes: [], ...parts };
    const call = `import("/overview.js").then(({ judge }) => judge(${JSON.stringify(overview)})[1])`;
    assert.equal(await page.evaluate(call), title, JSON.stringify(parts));
  }
  const entry = { state: "active", addresses: ["192.0.2.50"], host: "node-2", interface: "eth0" };
  const text = await page.evaluate(`(async () => {
    const { entrySection } = await import("/entry.js");
    const { patch } = await import("/dom.js");
    const box = document.createElement("div");
    patch(box, [entrySection(${JSON.stringify({ entry })})]);
    return box.textContent;
  })()`);
  assert.match(String(text), /node-2 eth0/);
  assert.match(await page.locator("body").innerText(), /Cluster backup/i);
}
