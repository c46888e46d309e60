// The same page on a desktop, which has a mouse, and on a phone, which has only a touch screen.

import assert from "node:assert/strict";
import { DESKTOP, PHONE, Tab } from "./tab.js";

/** @import { BrowserContextOptions, Locator } from "playwright-core" */

/** @type {BrowserContextOptions} */
const TOUCH = { viewport: PHONE, isMobile: true, hasTouch: true, colorScheme: "dark" };

export class Screens {
  /**
   * @param {Tab} desktop
   * @param {Tab} phone
   */
  constructor(desktop, phone) {
    this.desktop = desktop;
    this.phone = phone;
    /** The one that a failure is about. */
    this.current = desktop;
  }

  /**
   * @param {string[]} addresses One for each, since the key in an address works once.
   * @param {BrowserContextOptions} [options]
   */
  static async open([desktop, phone], options) {
    return new Screens(
      await Tab.open(desktop, { viewport: DESKTOP, ...options }),
      await Tab.open(phone, { ...TOUCH, ...options }),
    );
  }

  /**
   * Does the same on both, and returns the result, which must be the same too.
   * @template T
   * @param {(tab: Tab, press: (target: Locator) => Promise<void>) => Promise<T>} steps
   */
  async each(steps) {
    this.current = this.desktop;
    const result = await steps(this.desktop, (target) => target.click());
    this.current = this.phone;
    assert.deepEqual(await steps(this.phone, (target) => target.tap()), result);
    return result;
  }

  /**
   * Audits the view that `each` is at, and keeps its picture.
   * @param {string} name
   */
  async look(name) {
    const tab = this.current;
    await tab.keepScreenshot(`${name}-${tab === this.phone ? "phone" : "desktop"}`);
    assert.deepEqual(await tab.audit(), []);
    // A phone widens its layout to fit a page that is too wide, which hides that from the audit.
    assert.equal(await tab.page.evaluate(() => innerWidth), tab.page.viewportSize()?.width);
  }

  /** @param {RegExp} [expected] Matches the errors in the console that the test has caused. */
  checkFaults(expected) {
    const faults = [...this.desktop.faults, ...this.phone.faults];
    assert.deepEqual(
      faults.filter((fault) => !expected?.test(fault)),
      [],
    );
  }
}
