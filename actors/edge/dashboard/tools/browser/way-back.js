// The browser's part of tests/it/tests/observe/dashboard/way_back.rs. The tabs are in India.

import assert from "node:assert/strict";
import { Screens } from "./screens.js";
import { Tab } from "./tab.js";

const INDIA_MS = 5.5 * 3_600_000;
const TIME = /\d+ \w+ \d{4} \d\d:\d\d:\d\d/.source;

/** @type {Screens} */
let screens;

/** @param {string[]} addresses */
export async function open(addresses) {
  screens = await Screens.open(addresses);
  await screens.each((tab) => tab.drawn("overview"));
}

export const afterEach = () => screens.checkFaults();
export const describe = () => screens.current.describe();

/** Goes from the overview to the ranges, whose ends are in the text. */
export function showsTheRanges() {
  return screens.each(async (tab, press) => {
    const { page } = tab;
    await press(page.locator("[data-deployment=shop] h3 a"));
    const row = page.locator("tr", { hasText: "Choose a time" });
    await row.filter({ hasText: new RegExp(`${TIME}.*from ${TIME} on`) }).waitFor();
    assert.match(await row.innerText(), /a directory of node-1/);
    await screens.look("way-back-deployment");
    await press(row.getByRole("link", { name: "Choose a time" }));
    await tab.drawn("backups");
    const range = page.locator(".recovery-times li", {
      hasText: "Any second of the PostgreSQL of db",
    });
    assert.match(await range.innerText(), new RegExp(`${TIME}\\s+to\\s+${TIME}`));
    assert.deepEqual(await commands(tab), [], "a time is chosen for the user");
    await screens.look("way-back-ranges");

    // The first second of the range is one to which a restore can go.
    await press(range.getByRole("link").first());
    await page.locator(".outcome[data-tone=ok]").waitFor();
    assert.equal(await page.getByLabel("Data", { exact: true }).inputValue(), "db");
    assert.doesNotMatch(await page.locator("main").innerText(), /promote/);
  });
}

export function refusesTimesOutsideOfTheRanges() {
  return screens.each(async (tab, press) => {
    for (const [ms, text] of /** @type {const} */ ([
      [Date.now() - 86_400_000, new RegExp(`the oldest is of ${TIME}`)],
      [Date.now() + 86_400_000, /is in the future/],
    ])) {
      await tab.page.getByLabel("Time", { exact: true }).fill(inIndia(ms));
      await press(tab.page.getByRole("button", { name: "Show", exact: true }));
      await tab.page.locator(".outcome[data-tone=bad]", { hasText: text }).waitFor();
      assert.deepEqual(await commands(tab), []);
    }
    await screens.look("way-back-refused");
  });
}

/**
 * Enters a second after a time, steps back to it, and returns the commands for it.
 * @param {string} data
 * @param {number} ms
 * @param {string} outcome A part of the sentence about the data of that time.
 */
export function commandsFor(data, ms, outcome) {
  return screens.each(async (tab, press) => {
    const { page } = tab;
    await page.getByLabel("Data", { exact: true }).selectOption(data);
    const field = page.getByLabel("Time", { exact: true });
    await field.fill(inIndia(ms + 1000));
    await tab.shows(".empty", "No time is chosen");
    assert.deepEqual(await commands(tab), [], "a command has another time than the field");
    if (tab === screens.phone) {
      await press(page.getByRole("button", { name: "Show", exact: true }));
      await press(page.getByRole("button", { name: "−1 s" }));
    } else {
      await field.press("Enter");
      await tabTo(tab, "−1 s");
      await page.keyboard.press("Enter");
    }
    await page.waitForURL(new RegExp(`at=${ms}`));
    await tab.shows(".outcome", outcome);
    await tab.shows(".recovery .command code", "+05:30");
    await screens.look(`way-back-${data.replace("@", "")}`);
    return commands(tab);
  });
}

/**
 * Berlin's clocks showed 02:30 twice in that night. No backup is that old, so the field must tell.
 * @param {string} address
 */
export async function tellsARepeatedHourApart(address) {
  const tab = await Tab.open(address, { timezoneId: "Europe/Berlin" });
  const { page } = tab;
  const show = () => page.getByRole("button", { name: "Show", exact: true }).click();
  await tab.drawn("overview");
  await tab.show("#/deployments/shop/backups", "backups");
  await page.getByLabel("Time", { exact: true }).fill("2020-10-25T02:30");
  await show();
  await page.waitForURL(new RegExp(`at=${Date.parse("2020-10-25T02:30+02:00")}`));
  await page.getByRole("button", { name: "Take the second" }).click();
  await show();
  await tab.shows(".steps", "This is the second time");
  assert.match(page.url(), new RegExp(`at=${Date.parse("2020-10-25T02:30+01:00")}`));
  assert.deepEqual(tab.faults, []);
  await tab.close();
}

/**
 * @param {Tab} tab
 * @param {string} name Of a button.
 */
async function tabTo({ page }, name) {
  await page.getByRole("button", { name }).waitFor();
  for (
    let presses = 0;
    (await page.locator("button:focus", { hasText: name }).count()) === 0;
    presses++
  ) {
    assert(presses < 20, `Tab does not reach ${name}`);
    await page.keyboard.press("Tab");
  }
}

/** @param {Tab} tab */
function commands(tab) {
  return tab.page.locator(".recovery .command code").allTextContents();
}

/**
 * Returns the value of the field for a time, which has no seconds if they are 0.
 * @param {number} ms
 */
function inIndia(ms) {
  return new Date(ms + INDIA_MS).toISOString().replace(/(:00)?\.\d+Z$/, "");
}
