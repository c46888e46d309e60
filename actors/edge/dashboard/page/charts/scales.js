// The arithmetic of charts: units, the marks of the axes, and the outline of a line.

import { bytes, day, hourAndMinute } from "../format.js";

/** @typedef {(number | null)[]} Values One for each point in time; `null` is a gap. */

/**
 * A kind of value. `least` is the lowest top of its axis, so that noise does not fill a chart.
 * @typedef {{ format: (value: number) => string, least: number, isBinary?: boolean }} Unit
 */

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const NUMBER = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });

/** The lengths of the axis of time, each with the distance of its marks, in minutes. */
const SPANS = /** @type {const} */ ([
  [5, 1],
  [10, 2],
  [15, 5],
  [30, 10],
  [60, 15],
  [360, 120],
  [1440, 360],
  [10_080, 2880],
  [20_160, 5760],
]);

/** @type {Unit} */
export const PERCENT = { format: (value) => `${rounded(value)} %`, least: 2 };
/** @type {Unit} */
export const BYTES = { format: bytes, least: 2 ** 20, isBinary: true };
/** @type {Unit} */
export const RATE = { format: (value) => `${rounded(value)}/s`, least: 1 };
/** @type {Unit} */
export const LATENCY = { format: latency, least: 2 };

/**
 * Keeps two significant digits of a small value, so that it does not look like zero.
 * @param {number} value
 */
function rounded(value) {
  return value < 10 ? NUMBER.format(value) : Math.round(value).toLocaleString("en");
}

/** @param {number} ms */
function latency(ms) {
  // The histogram has no bounds below the first of these, or above the second.
  if (ms > 0 && ms < 1) return "< 1 ms";
  if (ms >= 10_000) return "≥ 10 s";
  return ms < 995 ? `${NUMBER.format(ms)} ms` : `${NUMBER.format(ms / 1000)} s`;
}

/** @param {Values} values */
export function peak(values) {
  return Math.max(0, ...values.map((value) => value ?? 0));
}

/**
 * Returns a round number at or above `highest`, whose half is round too.
 * @param {number} highest
 * @param {Unit} unit
 */
export function topOf(highest, { least, isBinary }) {
  const needed = Math.max(highest, least);
  const prefix = isBinary ? 1024 ** Math.floor(Math.log2(needed) / 10) : 1;
  const decade = 10 ** Math.floor(Math.log10(needed / prefix));
  const factor = [1, 2, 3, 4, 6, 8, 10].find((factor) => factor * decade * prefix >= needed) ?? 10;
  const top = factor * decade;
  return (isBinary && top >= 1000 ? 1024 : top) * prefix;
}

/**
 * Returns the shortest axis that holds `measuredMs`, and the distance of its marks.
 * @param {number} measuredMs
 */
export function spanOf(measuredMs) {
  const [span, every] = SPANS.find(([span]) => span * MINUTE_MS >= measuredMs) ?? SPANS[8];
  return { spanMs: span * MINUTE_MS, everyMs: every * MINUTE_MS };
}

/**
 * Returns the round local times between two moments, except those whose label would leave the chart.
 * @param {number} startMs
 * @param {number} endMs
 * @param {number} everyMs
 */
export function timeTicks(startMs, endMs, everyMs) {
  const margin = (endMs - startMs) * 0.05;
  const ticks = [];
  // Each zone differs from UTC by quarters of an hour, and the difference may change within a chart.
  const stepMs = Math.min(everyMs, 15 * MINUTE_MS);
  for (
    let ms = Math.ceil((startMs + margin) / stepMs) * stepMs;
    ms <= endMs - margin;
    ms += stepMs
  ) {
    const localMs = ms - new Date(ms).getTimezoneOffset() * MINUTE_MS;
    if (localMs % everyMs !== 0) continue;
    ticks.push({ ms, label: localMs % DAY_MS === 0 ? day(ms) : hourAndMinute(ms) });
  }
  return ticks;
}

/**
 * Returns SVG paths in a box of one unit for each point and 100 for `top`. The line has straight
 * segments and is broken at each gap. A value between two gaps is a dot.
 * @param {Values} values
 * @param {number} top
 */
export function outline(values, top) {
  const pointAt = (/** @type {number} */ index) =>
    `${index} ${(100 - (100 * Math.min(values[index] ?? 0, top)) / top).toFixed(1)}`;
  const paths = { line: "", dots: "" };
  for (const [first, last] of runs(values.map((value) => value !== null))) {
    if (first === last) paths.dots += `M${pointAt(first)}h0`;
    else paths.line += `M${pointAt(first)}`;
    for (let index = first + 1; index <= last; index++) paths.line += `L${pointAt(index)}`;
  }
  return paths;
}

/**
 * Returns the first and the last index of each run of true flags.
 * @param {boolean[]} flags
 */
export function runs(flags) {
  /** @type {[first: number, last: number][]} */
  const found = [];
  for (const [index, flag] of flags.entries()) {
    if (!flag) continue;
    const current = found.at(-1);
    if (current?.[1] === index - 1) current[1] = index;
    else found.push([index, index]);
  }
  return found;
}
