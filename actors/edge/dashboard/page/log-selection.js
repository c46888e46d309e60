// The form that selects a time and a text in all logs that the nodes have, also the kept ones.

import { filter, filtered, time } from "./address.js";
import { h } from "./dom.js";
import { localSecond, shell } from "./format.js";
import { drawNow } from "./live.js";

/** @typedef {{ since: number | undefined, until: number | undefined, grep: string | undefined }} Selection */

/** @type {[name: string, label: string, type: string][]} */
const FIELDS = [
  ["since", "From", "datetime-local"],
  ["until", "To", "datetime-local"],
  ["text", "Containing", "text"],
];

/**
 * Returns the selection in the address.
 * @returns {Selection}
 */
export function selection() {
  const text = filter("text");
  const grep = text ? `(?i)${literally(text)}` : undefined;
  return { since: time("since"), until: time("until"), grep };
}

/** A search reads files on every node, so it starts only when the form is sent. */
export function selectionForm() {
  const fields = FIELDS.map(([name, label, type]) => {
    const initial = type === "text" ? filter(name) : localMinute(time(name));
    return h("label", {}, label, h("input", { name, type, initial }));
  });
  const form = { id: "selection", "aria-label": "Earlier lines", onsubmit: submit };
  return h("form", form, fields, h("button", { type: "submit" }, "Show"));
}

/** @param {number | undefined} ms */
function localMinute(ms) {
  return localSecond(ms).slice(0, "2026-01-31T12:00".length);
}

/** @param {Event} event */
function submit(event) {
  event.preventDefault();
  const entered = new FormData(/** @type {HTMLFormElement} */ (event.target));
  const values = /** @type {Record<string, string>} */ (Object.fromEntries(entered));
  history.pushState({}, "", filtered(values));
  drawNow();
}

/**
 * Returns the flags of `jaco logs` for a selection.
 * @param {Selection} selected
 */
export function flagsOf({ since, until, grep }) {
  /** @param {number} ms */
  const utc = (ms) => new Date(ms).toISOString().replace(".000", "");
  const flags = [];
  if (since !== undefined) flags.push(shell`--since ${utc(since)}`);
  if (until !== undefined) flags.push(shell`--until ${utc(until)}`);
  if (grep !== undefined) flags.push(shell`--grep ${grep}`);
  return flags;
}

/**
 * Returns a regular expression that matches a text literally.
 * @param {string} text
 */
export function literally(text) {
  return text.replace(/[\\^$.*+?()[\]{}|-]/g, "\\$&");
}
