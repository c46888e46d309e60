// Finds a past alert in the view of events, by the address and by the form.

import assert from "node:assert/strict";
import { eventually } from "./tab.js";

/** @import { Tab } from "./tab.js" */

/** @param {Tab} tab The service `mail/relay` is down, and the cluster has no alert channel. */
export async function findAlert(tab) {
  const { page } = tab;
  const times = () => tab.attributes("tbody time", "datetime");
  await tab.show("#/events?type=alert&target=mail/relay", "events");
  await tab.shows("tbody", "service_down began");
  const began = (await times()).at(-1) ?? "";

  // A replica's row has only the name of its instance, and the type is no part of any message.
  for (const [q, text] of [
    ["mail/relay", "mail-relay-0"],
    ["mail-relay-0.g1", "mail-relay-0.g1"],
    ["deployment", "revision 1 applied"],
  ]) {
    await tab.show(`#/events?target=mail&q=${q}`, "events");
    await tab.shows("tbody", text);
  }

  // The alert was recorded 20 seconds later, after other events.
  const since = Date.parse(began);
  await tab.show(`#/events?since=${since}&until=${since}`, "events");
  await tab.shows("tbody", "service_down began");
  assert.deepEqual([...new Set(await times())], [began]);
  await tab.shows(".command code", `events --since ${began} --until ${began}`);
  await tab.keepScreenshot("events-of-a-range");

  await page.getByLabel("From", { exact: true }).fill("2020-01-01T00:00");
  await page.getByLabel("To", { exact: true }).fill("2020-01-02T00:00");
  await page.getByRole("button", { name: "Show", exact: true }).click();
  await tab.shows(".empty", "No events");

  await tab.show("#/events?until=2020-01-01 12:00%2B25:00&since=yesterday", "events");
  await eventually(async () => assert.ok(new Set(await times()).size > 1));
  const shown = await times();
  assert.deepEqual(shown, [...shown].sort().reverse());
}
