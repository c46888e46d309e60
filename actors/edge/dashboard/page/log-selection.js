// The form that selects a time and a text in all logs that the nodes have, also the kept ones.

import { filter, time } from "./address.js";
import { shell } from "./format.js";
import { textField, timeField, timeForm } from "./time-form.js";

/** @typedef {{ since: number | undefined, until: number | undefined, grep: string | undefined }} Selection */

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
  const range = [timeField("since", "From"), timeField("until", "To")];
  return timeForm("Earlier lines", [range, textField("text", "Containing")]);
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
