// The browser's part of the log-in in tests/it/tests/observe/dashboard_domain.rs.

import assert from "node:assert/strict";
import { Screens } from "./screens.js";

/** @type {Screens} */
let screens;

/** @param {string} address That of the deployment `shop`. */
export async function open(address) {
  // The certificate is from the lab's own authority.
  screens = await Screens.open([address, address], { ignoreHTTPSErrors: true });
  await screens.each(async (tab) => {
    await tab.drawn("login");
    await screens.look("login");
  });
}

export const afterEach = () => screens.checkFaults(/status of 401/);
export const describe = () => screens.current.describe();

export function refusesAWrongToken() {
  return screens.each(async (tab) => {
    const field = tab.page.getByLabel("Token", { exact: true });
    await field.fill("0".repeat(64));
    await field.press("Enter");
    await tab.page.locator("#token[aria-invalid=true]:focus").waitFor();
    assert.notEqual(await tab.page.getByRole("alert").innerText(), "");
    await screens.look("login-refused");
  });
}

/** @param {string} token It covers `shop`, but not `blog`. */
export function logsIn(token) {
  return screens.each(async (tab, press) => {
    const { page } = tab;
    // A token that is copied from a terminal often has a space at its end.
    await page.getByLabel("Token", { exact: true }).fill(`${token} `);
    await press(page.getByRole("button", { name: "Log in" }));
    await tab.drawn("deployment");
    await page.locator("h1:focus", { hasText: "shop" }).waitFor();
    await screens.look("logged-in");
    await page.reload();
    await tab.show("#/", "overview");
    assert.deepEqual(await tab.attributes("[data-deployment]", "data-deployment"), ["shop"]);
    const kept = await page.evaluate(() =>
      JSON.stringify([location.href, document.cookie, localStorage, sessionStorage]),
    );
    assert(!kept.includes(token), "a script can read the token");
    await tab.show("#/deployments/shop", "deployment");
  });
}

export function logsOut() {
  return screens.each(async (tab, press) => {
    await press(tab.page.getByRole("button", { name: "Log out" }));
    await tab.drawn("login");
  });
}

/** Runs after the token was revoked. */
export function asksForAnotherToken() {
  return screens.each(async (tab) => {
    await tab.shows("#refusal", "revoked");
    assert.equal(await tab.page.locator("[data-replica]").count(), 0);
    await screens.look("login-revoked");
  });
}
