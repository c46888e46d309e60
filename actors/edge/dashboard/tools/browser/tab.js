// Starts Chromium, and opens tabs that record everything that a sound page never does.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import axe from "axe-core";
import { chromium } from "playwright-core";

/** @import { BrowserContextOptions, Page, Route } from "playwright-core" */

const TIMEOUT_MS = 90_000;
/** Half an hour off UTC, so that a time in the wrong zone shows. */
const TIME_ZONE = "Asia/Kolkata";
const PAGE = fileURLToPath(new URL("../../page", import.meta.url));

export const DESKTOP = { width: 1280, height: 800 };
export const PHONE = { width: 360, height: 740 };

const executablePath = (process.env.PATH ?? "")
  .split(delimiter)
  .map((directory) => join(directory, "chromium"))
  .find(existsSync);

export const browser = await chromium.launch({
  executablePath,
  args: [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP jaco.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ],
});

/**
 * Repeats `check` until it passes, and throws its last error after the timeout.
 * @param {() => Promise<void>} check
 */
export async function eventually(check) {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadline) throw error;
      await sleep(100);
    }
  }
}

/** @param {Route} route */
function serveFromTree(route) {
  return route.fulfill({ path: join(PAGE, new URL(route.request().url()).pathname) });
}

/** A page with its own cookies, storage and cache. */
export class Tab {
  /** @type {string[]} Console errors, exceptions, dialogs and requests to other origins. */
  faults = [];
  /** Number of documents that were loaded. */
  loads = 0;

  /**
   * @param {Page} page
   * @param {string} origin
   */
  constructor(page, origin) {
    this.page = page;
    this.origin = origin;
    page.on("domcontentloaded", () => this.loads++);
    page.on("pageerror", (error) => this.faults.push(`exception: ${error.stack}`));
    // Chromium also reports each violation of the content security policy here.
    page.on("console", (message) => {
      if (message.type() !== "error") return;
      this.faults.push(`console: ${message.text()} at ${message.location().url}`);
    });
    page.on("dialog", (dialog) => {
      this.faults.push(`dialog: ${dialog.message()}`);
      return dialog.dismiss();
    });
    page.on("request", (request) => {
      if (new URL(request.url()).origin !== origin) this.faults.push(`request: ${request.url()}`);
    });
  }

  /**
   * @param {string} address
   * @param {BrowserContextOptions} [options]
   */
  static async open(address, options) {
    const context = await browser.newContext({
      viewport: DESKTOP,
      reducedMotion: "reduce",
      timezoneId: TIME_ZONE,
      ...options,
    });
    context.setDefaultTimeout(TIMEOUT_MS);
    // This tries a change of the scripts and styles without a build.
    if (process.env.PAGE_FROM_TREE) await context.route("**/*.{js,css}", serveFromTree);
    const tab = new Tab(await context.newPage(), new URL(address).origin);
    await tab.page.goto(address, { waitUntil: "commit" });
    return tab;
  }

  close() {
    return this.page.context().close();
  }

  /**
   * Goes to a view without loading the document again, and waits for its data.
   * @param {string} fragment
   * @param {string} view
   */
  async show(fragment, view) {
    await this.page.evaluate(async (fragment) => {
      if (location.hash === fragment) return;
      const changed = new Promise((done) => addEventListener("hashchange", done, { once: true }));
      location.hash = fragment;
      await changed;
    }, fragment);
    await this.drawn(view);
  }

  /** @param {string} view */
  drawn(view) {
    return this.page.locator(`main[data-view=${view}][aria-busy=false]`).waitFor();
  }

  /**
   * Waits for an element that contains `text`.
   * @param {string} selector
   * @param {string} text
   */
  shows(selector, text) {
    return this.page.locator(selector).filter({ hasText: text }).first().waitFor();
  }

  /**
   * Returns an attribute of each element.
   * @param {string} selector
   * @param {string} name
   */
  attributes(selector, name) {
    const all = this.page.locator(selector);
    return all.evaluateAll((all, name) => all.map((one) => one.getAttribute(name)), name);
  }

  /** Returns the findings of axe-core, and one more if the page is wider than the screen. */
  async audit() {
    // The policy of the page does not apply to scripts from the debugger.
    if (await this.page.evaluate(() => !("axe" in window))) await this.page.evaluate(axe.source);
    /** @type {axe.AxeResults} */
    const { violations, passes } = await this.page.evaluate(
      "axe.run({ preload: false, resultTypes: ['violations'] })",
    );
    assert(passes.length > 0, "axe-core checked nothing");
    const findings = violations.map(
      ({ id, nodes: [first] }) => `${id}: ${first.html} ${first.failureSummary}`,
    );
    const excess = await this.page.evaluate(
      () => document.documentElement.scrollWidth - innerWidth,
    );
    return excess > 0 ? [...findings, `${excess} pixels too wide`] : findings;
  }

  /** Returns the address, the faults and the start of the text, which explain a failure. */
  async describe() {
    await this.keepScreenshot("failure");
    const text = await this.page.locator("body").innerText();
    return [this.page.url(), ...this.faults, text.slice(0, 3000)].join("\n");
  }

  /**
   * Saves a screenshot if `SCREENSHOTS` names a directory.
   * @param {string} name
   */
  async keepScreenshot(name) {
    const directory = process.env.SCREENSHOTS;
    if (directory)
      await this.page.screenshot({ path: join(directory, `${name}.png`), fullPage: true });
  }
}
