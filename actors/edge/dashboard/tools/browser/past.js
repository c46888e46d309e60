// The browser's part of tests/it/tests/observe/dashboard/past.rs, and a made-up fortnight.

import assert from "node:assert/strict";
import { DESKTOP, eventually, PHONE, Tab } from "./tab.js";

const HOUR_MS = 3_600_000;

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

/**
 * Goes from the peak of the memory to the deploy, the events and the log of that moment.
 * @param {string} line A line of the container that was replaced.
 */
export async function findsTheCauseOfAPeak(line) {
  const { page } = tab;
  await tab.show("#/deployments/shop", "deployment");
  await page.getByLabel("Period of the charts").selectOption("24 hours");
  await tab.shows(".remarks", "A point is the peak of 5 min");
  await page
    .locator("[data-chart=Memory] [data-mark=deploy]")
    .first()
    .waitFor({ state: "attached" });
  await page.locator("[data-chart=Memory]").getByRole("slider").press("Enter");
  await tab.shows(".moment [data-mark=deploy]", "shop: revision 2 applied");
  // Once zoomed in, the moment of the deploy may have no sample, because the daemon had just started.
  await tab.shows("[data-chart=Memory] .value", " of 128 MiB");
  await momentLink("Events").click();
  await tab.shows("main[data-view=events] td", "revision 2 applied");
  await page.goBack();
  await momentLink("Logs").click();
  await tab.shows("#log .line", line);
  assert.match(await page.getByLabel("From", { exact: true }).inputValue(), /T\d\d:\d\d$/);
  await page.goBack();
  await momentLink("Zoom in").click();
  await eventually(async () => {
    // For a moment between two samples, the probe had the 60 MiB both as a request and as a file.
    const highest = await page.locator("[data-chart=Memory] .unseen").innerText();
    assert.match(highest, /highest 12\d MiB/);
    assert.doesNotMatch(await page.locator(".remarks").innerText(), /peak/);
  });
  await tab.shows(".moment [data-mark=deploy]", "shop: revision 2 applied");
  assert.equal(await page.locator("[data-chart=Memory] .limit").count(), 1);
  await tab.keepScreenshot("night");
  await momentLink("Close").press("Enter");
  await page.locator(".moment").waitFor({ state: "detached" });
  assert.equal(await page.locator(".charts:focus-within").count(), 1, "the focus is lost");
}

/** No lab runs for 14 days. The tab is in India, 5:30 ahead of UTC. */
export async function drawsAFortnight() {
  const { page } = tab;
  const endMs = Date.parse("2020-01-15T12:00:00Z");
  const ago = (/** @type {number} */ hours) => new Date(endMs - hours * HOUR_MS).toISOString();
  const shop = { deployment: "shop" };
  const events = [
    { ...shop, ts: ago(200), type: "deployment", to: "applied", message: "revision 7 applied" },
    { ...shop, ts: ago(102), type: "alert", to: "firing", incident: "1", message: "web is down" },
    { ...shop, ts: ago(90), type: "alert", to: "resolved", incident: "1", message: "it is up" },
    { deployment: "blog", ts: ago(50), type: "deployment", to: "applied", message: "another" },
  ].map((event, id) => ({ ...event, id }));
  await tab.show("#/jobs", "jobs");
  await page.route(/\/v1\/usage/, (route) => route.fulfill({ json: fortnight(ago(0)) }));
  await page.route(/\/v1\/events\?type=/, (route) => route.fulfill({ json: { events } }));
  await tab.show("#/deployments/shop?minutes=20160", "deployment");
  const chart = page.locator("[data-chart=Memory]");
  await eventually(async () => {
    const heads = (/** @type {string} */ x) => tab.attributes("[data-chart=Memory] .head", x);
    assert.deepEqual(await heads("x1"), ["40.30%", "69.55%"]);
    assert.deepEqual(await heads("x2"), ["40.30%", "73.13%"]);
  });
  assert.deepEqual(await chart.locator(".time").allTextContents(), [
    "3 Jan",
    "7 Jan",
    "11 Jan",
    "15 Jan",
  ]);
  const { width } = (await chart.getByRole("slider").boundingBox()) ?? assert.fail();
  await chart.getByRole("slider").click({ position: { x: (width * 233) / 335, y: 20 } });
  await tab.shows(".moment", "11 Jan 07:30 to 14:30");
  await tab.shows(".moment [data-mark=alert]", "until 11 Jan 23:30:00 web is down");
  const range = `since=${endMs - 106 * HOUR_MS}&until=${endMs - 99 * HOUR_MS}`;
  assert.equal(await momentLink("Logs").getAttribute("href"), `#/logs?target=shop&${range}`);
  // The mark is two points before the moment, and would be hours outside of a shorter point's list.
  await chart.getByRole("slider").click({ position: { x: (width * 137) / 335, y: 20 } });
  await tab.shows(".moment [data-mark=deploy]", "revision 7 applied");
  assert.match(
    (await momentLink("Zoom in").getAttribute("href")) ?? "",
    new RegExp(`at=${endMs - 200 * HOUR_MS}`),
  );
  for (const size of [PHONE, DESKTOP]) {
    for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
      await page.setViewportSize(size);
      await page.emulateMedia({ colorScheme });
      await tab.keepScreenshot(`fortnight-${size.width}-${colorScheme}`);
      assert.deepEqual(await tab.audit(), []);
    }
  }
}

/**
 * Returns a leak that begins with a deploy, and ends in half a day without a container.
 * @param {string} end
 */
function fortnight(end) {
  const hours = Array.from({ length: 336 }, (_, hour) => hour);
  /** @param {(hour: number) => number} value */
  const series = (value) => hours.map((hour) => (hour > 233 && hour < 245 ? null : value(hour)));
  const web = {
    deployment: "shop",
    service: "web",
    cpu_percent: series((hour) => 30 + 20 * Math.sin((hour * Math.PI) / 12)),
    memory_bytes: series((hour) => 2 ** 23 * (hour > 135 && hour < 240 ? hour - 120 : 15)),
  };
  const nodes = { asked_nodes: 1, reporting_nodes: hours.map(() => 1), nodes: [] };
  return { end, step_seconds: 3600, ...nodes, services: [web], routes: [], errors: [] };
}

/** @param {string} name */
function momentLink(name) {
  return tab.page.locator(".moment").getByRole("link", { name });
}
