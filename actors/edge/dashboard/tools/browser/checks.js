// The browser's part of tests/it/tests/observe/dashboard. One tab stays open from `open` to the end.

import assert from "node:assert/strict";
import { totalmem } from "node:os";
import * as charts from "./charts.js";
import { findAlert } from "./events.js";
import * as guards from "./guards.js";
import { searchKeptLog } from "./logs.js";
import { checkRules } from "./rules.js";
import { DESKTOP, eventually, PHONE, Tab } from "./tab.js";
import { checkVerdicts } from "./verdicts.js";

export { sendRequests } from "./traffic.js";

/** @typedef {[fragment: string, view: string, text: string]} View A view and a text in it. */

/** @type {View[]} */
const VIEWS = [
  ["#/", "overview", "blog"],
  ["#/deployments/shop", "deployment", "shop-web-2"],
  ["#/deployments/shop/history?from=1&to=2", "history", "shop/web:2.5.0"],
  ["#/replicas/shop-db-0", "replica", "postgres:17"],
  ["#/replicas/hostile-app-0", "replica", "no such file"],
  ["#/nodes", "nodes", "node-3"],
  ["#/nodes/node-2", "node", "logging-agent"],
  ["#/routes", "routes", "shop.example.com"],
  ["#/routes/shop.example.com", "route", "95th percentile"],
  ["#/jobs", "jobs", "@yearly"],
  ["#/events", "events", "hostile"],
  ["#/logs?target=shop/worker&q=order", "logs", "the till is closed"],
  ["#/nowhere", "missing", ""],
];

/** @typedef {[size: typeof DESKTOP, colorScheme: "light" | "dark"]} Screen */

/** @type {Screen[]} The last one is that of the other checks. */
const SCREENS = [
  [PHONE, "dark"],
  [DESKTOP, "light"],
];
/** @type {Screen[]} Audits are slow, so only the main views get these too. */
const OTHER_SCREENS = [
  [PHONE, "light"],
  [DESKTOP, "dark"],
];

/** @type {Tab} */
let tab;
let expectedLoads = 1;

/** @param {string} address */
export async function open(address) {
  tab = await Tab.open(address);
  await tab.drawn("overview");
  await tab.page.locator("#connection[data-state=live]").waitFor();
  assert.equal(new URL(tab.page.url()).search, "", "the key stays in the address");
}

export function showsVerdicts() {
  return checkVerdicts(tab.page);
}

export const followsItsRules = () => checkRules(tab.page);

export function afterEach() {
  assert.deepEqual(tab.faults, []);
  assert.equal(tab.loads, expectedLoads, "the page has reloaded");
}

/** Explains a failure. */
export function describe() {
  return tab.describe();
}

/**
 * @param {string} deployment
 * @param {number} count
 * @param {string} state
 */
export function showsReplicas(deployment, count, state) {
  return eventually(async () => {
    const states = await tab.attributes(`[data-deployment=${deployment}] .block`, "data-state");
    assert.deepEqual(states, Array(count).fill(state));
  });
}

/** @param {string} deployment */
export function showsRollout(deployment) {
  const bar = tab.page.locator(`[data-deployment=${deployment}] progress`);
  return eventually(async () => {
    const position = await bar.evaluate((/** @type {HTMLProgressElement} */ bar) => bar.position);
    assert(position > 0 && position < 1, `the rollout is at ${position}`);
  });
}

/** @param {string} deployment */
export function showsNoRollout(deployment) {
  return tab.page.locator(`[data-deployment=${deployment}] progress`).waitFor({ state: "hidden" });
}

/**
 * @param {string} kind
 * @param {string} sentence A part of the sentence of `jaco why`.
 */
export async function showsProblem(kind, sentence) {
  await tab.shows(`[data-problem=${kind}] .summary`, sentence);
  const first = tab.page.locator("[data-problem], [data-deployment]").first();
  assert(await first.getAttribute("data-problem"), "problems do not come first");
  await tab.keepScreenshot(kind);
}

/** @param {string} kind */
export function showsNoProblem(kind) {
  return tab.page.locator(`[data-problem=${kind}]`).waitFor({ state: "detached" });
}

/**
 * @param {string} name
 * @param {string} state
 */
export async function showsNode(name, state) {
  await tab.show("#/", "overview");
  await tab.page.locator(`[data-node=${name}][data-state=${state}]`).waitFor();
}

/** @param {string} address */
export async function showsEntry(address) {
  await tab.show("#/", "overview");
  for (const text of [address, "ready", "eth0"]) await tab.shows("[data-entry]", text);
  await tab.keepScreenshot("entry");
}

/**
 * @param {string} deployment
 * @param {string} verdict A part of its line.
 */
export function showsSurvival(deployment, verdict) {
  return tab.shows(`[data-deployment=${deployment}] .survival`, verdict);
}

/**
 * The lines are text without colours, in each view that shows the failure.
 * @param {string} deployment
 * @param {string} replica
 * @param {string} last A part of the last line.
 */
export async function showsLastLines(deployment, replica, last) {
  for (const [fragment, view] of [
    [`#/replicas/${replica}`, "replica"],
    [`#/deployments/${deployment}`, "deployment"],
    ["#/", "overview"],
  ]) {
    await tab.show(fragment, view);
    await tab.shows(".output", last);
    assert.match(await tab.page.locator(".output").innerText(), / from <.+>\n+relay: warning: /);
    await tab.keepScreenshot(`last-lines-${view}`);
  }
}

export async function linksAddresses() {
  for (const [fragment, view, url] of /** @type {const} */ ([
    ["#/deployments/blog", "deployment", /^http:\/\/blog\.example\.com$/],
    ["#/deployments/mail", "deployment", /^http:\/\/[\d.]+:11334$/],
    ["#/routes?q=login", "routes", /^http:\/\/login\.example\.com$/],
  ])) {
    await tab.show(fragment, view);
    assert.match((await tab.page.locator("a.outside").getAttribute("href")) ?? "", url);
  }
}

export async function drawsTheLastHour() {
  await charts.showRealFigures(tab, totalmem());
  await charts.showGapsAndChosenValues(tab);
  await charts.showTheBusiestOfMany(tab);
  await charts.explainMissingFigures(tab);
}

/** @param {string} name */
export async function namesASilentNode(name) {
  await tab.show("#/nodes", "nodes");
  await tab.shows(".outdated", `No figures from ${name}`);
  await tab.shows("[data-chart=CPU] .name", "node-1");
  await tab.keepScreenshot("silent-node");
}

/** @param {string} target */
export function openLogs(target) {
  return tab.show(`#/logs?target=${target}`, "logs");
}

/** @param {string} line */
export async function followsTo(line) {
  await tab.shows("#log .line", line);
  await eventually(async () => assert(await isOnScreen(line), `${line} is out of sight`));
  assert(!(await isOnScreen("order 1 is")), "the log is too short to scroll");
}

export async function scrollUp() {
  await tab.page.locator("#log").hover();
  await tab.page.mouse.wheel(0, -10_000);
  await tab.page.locator("#follow[aria-pressed=false]").waitFor();
  await eventually(async () => assert(await isOnScreen("order 1 is")));
}

export async function holdsStillForANewLine() {
  await tab.shows(".toolbar", "1 new");
  assert(await isOnScreen("order 1 is"), "a new line has moved the log");
}

export const followAgain = () => tab.page.locator("#follow").click();

export const findsKeptLines = () => searchKeptLog(tab);
export const findsAnAlert = () => findAlert(tab);

/**
 * @param {string} words
 * @param {number} count
 */
export async function highlights(words, count) {
  const lines = await tab.page.locator("#log .line").count();
  await tab.page.locator("#search").fill(words);
  await eventually(async () => {
    const marked = await tab.page.locator("#log mark").allTextContents();
    assert.deepEqual(marked, Array(count).fill(words));
  });
  assert.equal(await tab.page.locator("#log .line:visible").count(), lines, "lines are hidden");
}

/** @param {string} markup It is in a node's label, an error and a log line. */
export async function showsMarkupAsText(markup) {
  for (const [fragment, view, selector] of [
    ["#/nodes/node-2", "node", "main"],
    ["#/", "overview", "[data-problem] .summary"],
    ["#/replicas/hostile-app-0", "replica", "main"],
    [`#/logs?target=shop/worker&q=${encodeURIComponent(markup)}`, "logs", "#log mark"],
  ]) {
    await tab.show(fragment, view);
    await tab.shows(selector, markup);
    await hasNoInjectedElements();
  }
}

/**
 * @param {string} group
 * @param {string} text A part of its row.
 */
export async function showsBackup(group, text) {
  await tab.show(`#/deployments/${group.split("/")[0]}`, "deployment");
  await tab.shows(`tr[data-key="${group}"]`, text);
}

/**
 * @param {string} group
 * @param {string} cause A part of the error.
 */
export async function showsFailedMove(group, cause) {
  const selector = `[data-move="${group}"]`;
  await tab.show("#/", "overview");
  await tab.shows(selector, cause);
  const text = await tab.page.locator(selector).innerText();
  const [, from, to] = /^Could not move \S+ from (\S+) to (\S+)/.exec(text) ?? assert.fail(text);
  for (const [fragment, view] of [
    [`#/nodes/${from}`, "node"],
    [`#/nodes/${to}`, "node"],
    [`#/deployments/${group.split("/")[0]}`, "deployment"],
  ]) {
    await tab.show(fragment, view);
    await tab.shows(selector, cause);
  }
  await tab.keepScreenshot("failed-move");
}

/** A lab's data is copied too quickly to be seen, so the page draws a made-up move. */
export async function drawsTheProgressOfAMove() {
  const mib = 2 ** 20;
  const progress = {
    pass: 2,
    done_bytes: 100 * mib,
    total_bytes: 400 * mib,
    bytes_per_second: 10 * mib,
  };
  const move = { from: "node-1", progress };
  const operation = { id: 1, group: "shop/db", node: "node-3", phase: "filling", move };
  const drawn = await tab.page.evaluate(async (operation) => {
    const [{ patch }, { moves }] = await Promise.all(
      ["/dom.js", "/moves.js"].map((path) => import(path)),
    );
    const parent = document.createElement("div");
    patch(parent, moves([operation]));
    return [parent.querySelector("progress")?.position, parent.querySelector(".note")?.textContent];
  }, operation);
  assert.deepEqual(drawn, [0.25, "pass 2 · 100 MiB of 400 MiB · 10 MiB/s · 30 s left"]);
}

/** @param {string} group Its standby is `manual`. */
export async function showsStandby(group) {
  const fragment = `#/deployments/${group.split("/")[0]}`;
  await tab.show(fragment, "deployment");
  const row = tab.page.locator(`tr[data-key="${group}"]`);
  await row.filter({ hasText: /current.*\d s.*jaco promote/ }).waitFor();
  await audit([[fragment, "deployment", "Standbys"]], SCREENS);
}

/** The standbys are made up, so that one table has each state. */
export async function drawsStandbys() {
  const auto = { primary: "node-1", node: "node-3", failover: "auto" };
  const all = [
    { ...auto, group: "shop/db", state: "current", age_ms: 0 },
    { ...auto, group: "shop/files", state: "filling", filled_percent: 0 },
    { ...auto, group: "shop/mail", state: "stale", auto_off: "it is stale" },
    { group: "shop/wiki", state: "absent", failover: "manual", reason: "no node fits" },
    { ...auto, group: "shop/blog", state: "current", age_ms: 2000, failover: "manual" },
  ];
  const drawn = await tab.page.evaluate(async (all) => {
    const [{ patch }, { standbys }] = await Promise.all(
      ["/dom.js", "/standbys.js"].map((path) => import(path)),
    );
    const parent = document.createElement("div");
    patch(parent, [standbys(all)]);
    const rows = [...parent.querySelectorAll("tbody tr")];
    return rows.map((row) => [...row.querySelectorAll("td")].map((cell) => cell.textContent));
  }, all);
  assert.deepEqual(drawn, [
    ["node-3", "current", "< 1 s", "by itself"],
    ["node-3", "filling", "0 % copied", "not yet"],
    ["node-3", "stale", "unknown", "with jaco promote shop/mailauto is off: it is stale"],
    ["none", "absentno node fits", "", "not yet"],
    ["node-3", "current", "2 s", "with jaco promote shop/blog"],
  ]);
}

/** The reason is markup, as a commit can make it, and must stay text. */
export async function drawsFollows() {
  const reason = { message: "<b>bad</b>", details: { next: "push" } };
  const all = [
    { source: "git@example.com:shop", head: "0123456789", state: "failed", reason },
    { source: "nginx:1", running: "sha256:0123456789abcdef", state: "current" },
  ];
  const drawn = await tab.page.evaluate(async (all) => {
    const [{ patch }, { follows }] = await Promise.all(
      ["/dom.js", "/follows.js"].map((path) => import(path)),
    );
    const parent = document.createElement("div");
    patch(parent, [follows(all)]);
    return [...parent.querySelectorAll("tbody td")].map((cell) => cell.textContent);
  }, all);
  assert.deepEqual(drawn, ["", "0123456", "failed<b>bad</b>push", "0123456789ab", "", "current"]);
}

export async function everyViewIsAccessible() {
  await audit(VIEWS.slice(0, 2), OTHER_SCREENS);
  await audit(VIEWS, SCREENS);
}

export function largeViewsAreAccessible() {
  return audit([["#/deployments/batch", "deployment", "batch-render-0"]], SCREENS);
}

/** Reaches a deployment and one of its replicas, and goes back. */
export async function worksByKeyboard() {
  await tab.show("#/", "overview");
  for (const [link, view] of [
    ["#/deployments/blog", "deployment"],
    ["#/replicas/blog-web-0", "replica"],
  ]) {
    const focused = tab.page.locator(`a[href="${link}"]:focus`);
    for (let presses = 0; (await focused.count()) === 0; presses++) {
      assert(presses < 100, `Tab does not reach ${link}`);
      await tab.page.keyboard.press("Tab");
    }
    const outline = await focused.evaluate((link) => getComputedStyle(link).outlineStyle);
    assert.notEqual(outline, "none", "the focus is invisible");
    await tab.page.keyboard.press("Enter");
    await tab.drawn(view);
    assert.equal(await tab.page.locator("main:focus-within").count(), 1, "the focus is lost");
  }
  await tab.page.goBack();
  await tab.drawn("deployment");
  await tab.page.locator(".block").first().press("ArrowRight");
  assert.deepEqual(await tab.attributes(".block:focus", "data-replica"), ["blog-web-1"]);
}

export async function keepsFilters() {
  await tab.show("#/", "overview");
  const filter = tab.page.locator("main").getByRole("searchbox");
  const isFiltered = async () => assert.deepEqual(await deployments(tab), ["blog"]);
  await filter.pressSequentially("blog");
  await eventually(isFiltered);
  await tab.page.waitForURL(/q=blog/);
  await tab.page.reload();
  expectedLoads++;
  await eventually(isFiltered);
  assert.equal(await filter.inputValue(), "blog");
}

/**
 * @param {string} address The address of a `jaco ui` that has a token for one deployment.
 * @param {string} own
 * @param {string} other
 */
export async function showsOnly(address, own, other) {
  const limited = await Tab.open(address);
  await limited.drawn("overview");
  assert.deepEqual(await deployments(limited), [own]);
  assert.deepEqual(await limited.attributes("[data-problem]", "data-problem"), []);
  for (const [fragment, view, text] of [
    ["#/routes", "routes", own],
    ["#/nodes/node-1", "node", "node-1"],
    ["#/jobs", "jobs", ""],
    ["#/events", "events", own],
  ]) {
    await limited.show(fragment, view);
    await limited.shows("main", text);
    assert(!(await limited.page.content()).includes(other), `${view} shows ${other}`);
  }
  assert.deepEqual(limited.faults, []);
  for (const [fragment, view] of [
    [`#/replicas/${other}-db-0`, "replica"],
    [`#/logs?target=${other}`, "logs"],
  ]) {
    await limited.show(fragment, view);
    await limited.page.locator(".fault").first().waitFor();
    assert.doesNotMatch(await limited.page.content(), /postgres|is paid/);
  }
  await limited.page.goto(`${limited.origin}/?proof=%E2%82%AC#/logs?target=%5C'x&q=Paid`);
  await limited.shows(".command code", "jaco --server ");
  await limited.shows(".command code", String.raw`logs --grep '(?i)Paid' ''\\''\''x'`);
  await limited.close();
}

export const refusesAUsedKey = guards.refusesAUsedKey;
export const refusesOtherRequests = () => guards.refusesOtherRequests(tab);
export const refusesAnotherSite = () => guards.refusesAnotherSite(tab);

/** Runs after `jaco ui` has ended. */
export async function saysThatItIsStale() {
  await tab.page.locator("#stale").waitFor();
  await tab.keepScreenshot("stale");
  tab.page.removeAllListeners("console");
  tab.faults = tab.faults.filter((fault) => !fault.includes("net::ERR_"));
}

/**
 * Checks each view on each screen, and reports all findings at once.
 * @param {View[]} views
 * @param {Screen[]} screens
 */
async function audit(views, screens) {
  const findings = [];
  for (const [fragment, view, text] of views) {
    await tab.show(fragment, view);
    await tab.shows("main", text);
    if (view !== "missing") await tab.shows(".command code", "jaco ");
    const colours = new Set();
    for (const [size, colorScheme] of screens) {
      await tab.page.setViewportSize(size);
      await tab.page.emulateMedia({ colorScheme });
      const name = `view-${fragment}-${size.width}-${colorScheme}`.replace(/\W+/g, "-");
      findings.push(...(await tab.audit()).map((finding) => `${name}: ${finding}`));
      colours.add(await tab.page.evaluate(() => getComputedStyle(document.body).color));
      await tab.keepScreenshot(name);
    }
    assert.equal(colours.size, 2, "the page ignores the colour scheme");
  }
  assert.equal(findings.length, 0, findings.join("\n"));
}

/** @param {Tab} tab */
function deployments(tab) {
  return tab.attributes("[data-deployment]:visible", "data-deployment");
}

async function hasNoInjectedElements() {
  assert.equal(await tab.page.locator("main script, img[onerror]").count(), 0);
}

/** @param {string} text A part of a log line. */
function isOnScreen(text) {
  return tab.page
    .locator("#log .line")
    .filter({ hasText: text })
    .evaluate(
      (line) =>
        new Promise((resolve) => {
          new IntersectionObserver(([entry]) => resolve(entry.isIntersecting)).observe(line);
        }),
    );
}
