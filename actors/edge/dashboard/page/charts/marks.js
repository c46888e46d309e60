// The deploys and alerts that are marked in charts. They come from the cluster's events.

/** @import { EventPage, EventView } from "jaco-api" */
/** @import { Resource } from "../live.js" */
import { withQuery } from "../api.js";
import { h } from "../dom.js";
import { clock } from "../format.js";
import { read } from "../live.js";
import { note, prose } from "../parts.js";

/**
 * A deploy ends when it starts. An alert that still fires ends at `Infinity`.
 * @typedef {{ kind: "deploy" | "alert", startMs: number, endMs: number, event: EventView }} Mark
 */

const DEPLOYS = ["applied", "rolled_back"];
const LISTED_MAX = 8;
const DAY_MS = 86_400_000;

/**
 * Returns the marks from a time on, oldest first.
 * @param {number} sinceMs
 * @param {{ deployment?: string | undefined, node?: string | undefined }} owner Of the charts.
 */
export function readMarks(sinceMs, { deployment, node }) {
  // The day before has the start of most alerts that fire at that time. Whole days keep the path.
  const since = (Math.floor(sinceMs / DAY_MS) - 1) * DAY_MS;
  const path = withQuery("/v1/events", { type: "deployment,alert", since });
  const { data } = /** @type {Resource<EventPage>} */ (read(path, { everyMs: 30_000 }));
  /** @param {EventView} event */
  const concerns = (event) =>
    (!deployment || !event.deployment || event.deployment === deployment) &&
    (!node || !event.host || event.host === node);
  return marksOf(data?.events ?? []).filter(({ event }) => concerns(event));
}

/** @param {EventView[]} events In the order in which they were recorded. */
function marksOf(events) {
  /** @type {Mark[]} */
  const deploys = [];
  /** @type {Map<unknown, Mark>} */
  const alerts = new Map();
  for (const event of events) {
    const ms = Date.parse(event.ts);
    if (event.type === "deployment" && DEPLOYS.includes(event.to)) {
      deploys.push({ kind: "deploy", startMs: ms, endMs: ms, event });
    } else if (event.to === "firing") {
      alerts.set(event.incident, { kind: "alert", startMs: ms, endMs: Infinity, event });
    } else if (event.to === "resolved") {
      const begun = alerts.get(event.incident) ?? { kind: "alert", startMs: 0, event };
      alerts.set(event.incident, { ...begun, endMs: ms });
    }
  }
  return [...deploys, ...alerts.values()].sort((a, b) => a.startMs - b.startMs);
}

/** @param {Mark[]} marks */
export function markList(marks) {
  const items = marks.slice(0, LISTED_MAX).map(({ kind, startMs, endMs, event }) => {
    const end = endMs === Infinity ? " until now" : ` until ${clock(endMs)}`;
    const time = `${startMs ? clock(startMs) : ""}${kind === "alert" ? end : ""}`;
    const text = kind === "deploy" ? `${event.deployment}: ${event.message}` : event.message;
    return h("li", { key: event.id, "data-mark": kind }, note(time), " ", prose(text));
  });
  const more = marks.length - items.length;
  return items.length > 0 && h("ul", {}, items, more > 0 && h("li", {}, note(`and ${more} more`)));
}

/**
 * Explains the kinds of marks that are drawn.
 * @param {Mark[]} marks
 */
export function markLegend(marks) {
  const kinds = new Set(marks.map(({ kind }) => kind));
  return [...kinds].sort().map((kind) => h("span", { key: kind, "data-mark": kind }, `${kind} `));
}
