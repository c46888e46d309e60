// The time that charts show, and the moment that is chosen in them. Both are part of the address:
// `minutes` is the length, `until` the end, and `at` the moment.

/** @import { Axis } from "./chart.js" */
import { filter, filtered, time } from "../address.js";
import { withQuery } from "../api.js";
import { h } from "../dom.js";
import { dayAndMinute, hourAndMinute } from "../format.js";
import { link, note } from "../parts.js";
import { choice } from "../table.js";
import { markList } from "./marks.js";

const MINUTE_MS = 60_000;

/** @type {[minutes: string, text: string][]} */
const LENGTHS = [
  ["", "1 hour"],
  ["360", "6 hours"],
  ["1440", "24 hours"],
  ["10080", "7 days"],
  ["20160", "14 days"],
];

/** Returns the parameters of `/v1/usage`. The last hour is the default, and has none. */
export function period() {
  return { minutes: Number(length()) || undefined, until: time("until") };
}

function length() {
  return LENGTHS.find(([minutes]) => minutes === filter("minutes"))?.[0] ?? "";
}

/**
 * Makes a link to other charts keep the period and the moment.
 * @param {string} href
 */
export function inPeriod(href) {
  const [path = "", query] = href.split("?");
  const own = Object.fromEntries(new URLSearchParams(query));
  return withQuery(path, { ...own, ...period(), at: time("at") });
}

export function periodChoice() {
  const { until } = period();
  return [
    choice("minutes", "Period of the charts", LENGTHS, length()),
    until && note(`until ${dayAndMinute(until)}`),
    until && link(filtered({ until: "" }), "Back to now"),
  ];
}

/**
 * Shows the marks around the chosen moment, and leads to its events and logs.
 * @param {Axis} axis
 * @param {string | undefined} target The deployment or service of the charts.
 */
export function moment({ pinned, stepMs, timeOf, marks }, target) {
  if (pinned === undefined) return null;
  const at = timeOf(pinned);
  // A finger misses a point by a few, and a cause comes before its effect.
  const marginMs = 3 * stepMs;
  const since = Math.floor((at - stepMs - marginMs) / MINUTE_MS) * MINUTE_MS;
  const until = Math.ceil((at + marginMs) / MINUTE_MS) * MINUTE_MS;
  const near = marks.filter(({ startMs, endMs }) => startMs <= until && endMs >= since);
  const starts = near.map(({ startMs }) => startMs).filter((ms) => ms >= since);
  const links = [
    link(withQuery("#/events", { target, since, until }), "Events"),
    link(withQuery("#/logs", { target, since, until }), "Logs"),
    zoomLink(at - stepMs / 2, starts),
    link(filtered({ at: "" }), "Close"),
  ];
  return h(
    "div.moment",
    {},
    h("p", {}, h("strong", {}, `${dayAndMinute(since)} to ${hourAndMinute(until)}`), links),
    markList(near),
  );
}

/**
 * Leads to a shorter period around a moment, unless this is the shortest. The points are shorter
 * there, so the nearest mark becomes the chosen moment, or else it would drop out of the list.
 * @param {number} ms
 * @param {number[]} starts Of the marks that begin near the moment.
 */
function zoomLink(ms, starts) {
  const { minutes = 60 } = period();
  if (minutes === 60) return null;
  const shorter = minutes > 1440 ? 360 : 60;
  const [at = ms] = starts.toSorted((a, b) => Math.abs(a - ms) - Math.abs(b - ms));
  const until = Math.round((ms + at) / 2 / MINUTE_MS + shorter / 2) * MINUTE_MS;
  const changes = {
    at,
    minutes: shorter === 60 ? "" : shorter,
    until: until < Date.now() ? until : "",
  };
  return link(filtered(changes), "Zoom in");
}
