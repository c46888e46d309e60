// Checks that only the user's own page reads through `jaco ui`, and that nothing writes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { text } from "node:stream/consumers";
import { Tab } from "./tab.js";

/** @import { AddressInfo } from "node:net" */

/** Every reply with the cluster's data contains this name. */
const DEPLOYMENT = "shop";

/** @param {string} address */
export async function refusesAUsedKey(address) {
  const stranger = await Tab.open(address);
  await stranger.drawn("login");
  assert.deepEqual(await stranger.page.context().cookies(), []);
  assert(!(await stranger.page.content()).includes(DEPLOYMENT));
  assert.deepEqual(await stranger.audit(), []);
  await stranger.keepScreenshot("login");
  await stranger.close();
}

/**
 * Repeats a request of the page with one change at a time.
 * @param {Tab} tab
 */
export async function refusesOtherRequests(tab) {
  const own = await credentials(tab);
  const allowed = await send(tab, "GET /v1/overview", own);
  assert(allowed.status === 200 && allowed.body.includes(DEPLOYMENT), allowed.body);
  const { port } = new URL(tab.origin);
  /** @type {[string, Record<string, string>, number][]} */
  const refused = [
    ["GET /v1/overview", { host: `rebound.example.com:${port}` }, 403],
    ["GET /", { host: `rebound.example.com:${port}` }, 403],
    ["GET /v1/overview", { origin: "https://example.com" }, 403],
    ["GET /v1/overview", { "sec-fetch-site": "same-site" }, 403],
    ["GET /v1/overview", { cookie: "other=1" }, 401],
    // Other servers on this address receive the cookie, so it must not suffice.
    ["GET /v1/overview", { "x-jaco-dashboard": "1" }, 401],
    ["GET /v1/deployments/shop", {}, 403],
    ["GET /v1/tokens", {}, 403],
    ["GET /v1/replicas/../tokens", {}, 403],
    ["POST /v1/deployments/shop/stop", {}, 403],
    ["DELETE /v1/deployments/shop", {}, 403],
  ];
  for (const [line, change, expected] of refused) {
    const { status, body } = await send(tab, line, { ...own, ...change });
    assert.equal(status, expected, `${line} with ${JSON.stringify(change)}: ${body}`);
  }
}

/**
 * Opens a page of another port in the user's browser. It is the same site, so it has the cookie.
 * @param {Tab} tab
 */
export async function refusesAnotherSite(tab) {
  const html = `<!doctype html><iframe src="${tab.origin}/"></iframe>`;
  const server = createServer((_, reply) => reply.setHeader("content-type", "text/html").end(html));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const page = await tab.page.context().newPage();
  /** @type {number[]} */
  const statuses = [];
  // The debugger also reports the responses that the browser withholds from the page.
  const debug = await page.context().newCDPSession(page);
  await debug.send("Network.enable");
  await page.goto(`http://127.0.0.1:${/** @type {AddressInfo} */ (server.address()).port}/`);
  assert.equal(await page.frames()[1].locator("main").count(), 0, "the page is shown in a frame");

  debug.on("Network.responseReceivedExtraInfo", (response) => statuses.push(response.statusCode));
  const marker = { "x-jaco-dashboard": (await credentials(tab))["x-jaco-dashboard"] };
  /** @type {[string, Pick<RequestInit, "headers" | "method" | "mode"> & { body?: string }][]} */
  const attempts = [
    ["/v1/overview", {}],
    ["/v1/overview", { headers: marker }],
    ["/v1/overview", { mode: "no-cors" }],
    ["/v1/deployments/shop/stop", { mode: "no-cors", method: "POST", body: "{}" }],
  ];
  for (const [path, options] of attempts) {
    const read = await page.evaluate(
      ({ url, options }) =>
        fetch(url, { ...options, credentials: "include" }).then(
          (reply) => reply.text(),
          () => "",
        ),
      { url: tab.origin + path, options },
    );
    assert.equal(read, "", `${path} with ${JSON.stringify(options)}`);
  }
  assert(statuses.includes(403), `no request has arrived: ${statuses}`);
  await page.close();
  server.close();
}

/**
 * Returns the headers with which the page proves that it had a key.
 * @param {Tab} tab
 */
async function credentials(tab) {
  const [cookie] = await tab.page.context().cookies();
  assert(cookie.httpOnly && cookie.sameSite === "Strict");
  const proof = await tab.page.evaluate(() => localStorage.getItem("proof"));
  return { cookie: `${cookie.name}=${cookie.value}`, "x-jaco-dashboard": proof ?? "" };
}

/**
 * @param {Tab} tab
 * @param {string} line The method and the path.
 * @param {Record<string, string>} headers
 */
async function send(tab, line, headers) {
  const [method, path] = line.split(" ");
  const sent = request(tab.origin, { method, path, headers, agent: false }).end();
  const [reply] = await once(sent, "response");
  return { status: reply.statusCode, body: await text(reply) };
}
