// Reads the lines of a removed container through the form of the view of logs.

import assert from "node:assert/strict";
import { eventually } from "./tab.js";

/** @import { Tab } from "./tab.js" */

/** @param {Tab} tab The container that has printed orders 1 to 90 is gone. */
export async function searchKeptLog(tab) {
  const { page } = tab;
  const lines = () => page.locator("#log .line > :last-child").allTextContents();
  const show = () => page.getByRole("button", { name: "Show", exact: true }).click();
  await tab.show("#/logs?target=shop/worker", "logs");
  await page.getByLabel("From", { exact: true }).fill("2020-01-01T00:00");
  await page.getByLabel("Containing").fill("1 IS PAID");
  await show();
  const orders = Array.from({ length: 9 }, (_, tens) => `order ${tens * 10 + 1} is paid`);
  await eventually(async () => assert.deepEqual(await lines(), orders));
  await tab.shows(".command code", "--grep '(?i)1 IS PAID'");
  // The link names the same moment in each zone.
  assert.match(page.url(), new RegExp(`since=${Date.parse("2020-01-01T00:00+05:30")}&`));
  await tab.keepScreenshot("kept-logs");

  await page.getByLabel("To", { exact: true }).fill("2020-01-02T00:00");
  await show();
  await tab.shows("#log", "No line in this time contains “1 IS PAID”");
  await page.goBack();
  await eventually(async () => assert.deepEqual(await lines(), orders));
  assert.equal(await page.getByLabel("To", { exact: true }).inputValue(), "");
  assert.equal(await page.getByLabel("Containing").inputValue(), "1 IS PAID");
}
