// Gives the page's own modules the times, sizes and histories that the cluster of the test never has.

import assert from "node:assert/strict";

/** @import { Page } from "playwright-core" */

/** @param {Page} page It is in India. */
export async function checkRules(page) {
  await roundsWithoutPromisingMore(page);
  await offersNoBadRevision(page);
  await quotesTheWayBack(page);
  await showsTheTimesOfMessagesInItsZone(page);
}

/** @param {Page} page */
async function showsTheTimesOfMessagesInItsZone(page) {
  const utc = "2027-01-31T09:40:00Z";
  const [before, , after] = await page.evaluate(
    async ({ path, text }) => {
      const { prose } = await import(path);
      return prose(text).map(String);
    },
    { path: "/parts.js", text: `last at ${utc}: see \`jaco logs\`, or pass --at ${utc}` },
  );
  assert.equal(before, "last at 31 Jan 2027 15:10:00: see ");
  assert.equal(after, `, or pass --at ${utc}`);
}

/** @param {Page} page */
async function roundsWithoutPromisingMore(page) {
  const texts = await page.evaluate(async (path) => {
    const { bytes, relative } = await import(path);
    const hours = (/** @type {number} */ n) => new Date(Date.now() + n * 3_600_000).toISOString();
    const times = [relative(hours(-160)), relative(hours(160)), relative(hours(-46.2), Math.ceil)];
    return [...times, ...[999, 1000, 10_188, 10_189, 1_023_488, 74e9].map(bytes)];
  }, "/format.js");
  // The sizes are those of the test of `ByteSize`.
  const sizes = ["999 B", "1.0 KiB", "9.9 KiB", "10 KiB", "1.0 MiB", "69 GiB"];
  assert.deepEqual(texts, ["6 d ago", "in 6 d", "47 h ago", ...sizes]);
}

/** @param {Page} page */
async function offersNoBadRevision(page) {
  const [good, failed, undone] = [{}, { state: "failed" }, { state: "rolled_back" }];
  /** @type {[oldestFirst: object[], selected: number, offered: number | undefined][]} */
  const cases = [
    [[good, good, good], 3, 2],
    [[good, good, good], 2, 2],
    [[good, failed], 2, 1],
    [[good, failed, good], 3, 1],
    [[good, undone, { restored_from: 1 }], 2, undefined],
    [[good, good, { restored_from: 1 }], 3, undefined],
    [[good, good, { restored_from: 1, ...failed }, good], 4, 1],
    [[good], 1, undefined],
  ];
  for (const [revisions, selected, offered] of cases) {
    const all = revisions.map((it, index) => ({ ...it, revision: index + 1 })).reverse();
    const found = await page.evaluate(
      async ({ path, all, selected }) => {
        const { wayBack } = await import(path);
        return wayBack(all, all.at(-selected))?.revision;
      },
      { path: "/history.js", all, selected },
    );
    assert.equal(found, offered, JSON.stringify(all));
  }
}

/** @param {Page} page */
async function quotesTheWayBack(page) {
  const at = Date.parse("2027-01-31T09:40:00Z");
  const time = "--at 2027-01-31T15:10:00+05:30";
  /** @param {string} replica */
  const commands = (replica) =>
    page.evaluate(
      async ({ path, at, replica }) => {
        const { commandsFor } = await import(path);
        const subject = { argument: "shop/web", label: "web", group: { replica } };
        return Object.values(commandsFor(subject, at, { at, paths: ["/srv/Ann's $files"] }));
      },
      { path: "/recovery/commands.js", at, replica },
    );
  assert.deepEqual(await commands("0"), [
    `jaco run ${time} --index 0 --entrypoint sh shop/web`,
    String.raw`jaco cp ${time} --index 0 'shop/web:/srv/Ann'\''s $files' './Ann'\''s $files-2027-01-31T151000'`,
    `jaco volume restore shop/web ${time} --replica 0`,
  ]);
  assert.deepEqual(await commands("node-2"), [
    `jaco volume restore shop/web ${time} --replica node-2`,
  ]);
}
