// The changes in the cluster, newest first: as they happen, or within a range of time.

/** @import { EventPage, EventView, Fault, OverviewView } from "jaco-api" */
/** @import { Resource } from "./live.js" */
/** @import { Columns } from "./table.js" */
import { filter, time, to } from "./address.js";
import { lines, withQuery } from "./api.js";
import { h } from "./dom.js";
import { clock, sentence, shell, words } from "./format.js";
import { keep, redraw, sustain } from "./live.js";
import { flagsOf } from "./log-selection.js";
import {
  ago,
  badge,
  commands,
  empty,
  heading,
  link,
  loaded,
  note,
  prose,
  section,
} from "./parts.js";
import { anyOf, choice, matching, paged, search, table } from "./table.js";
import { timeField, timeForm } from "./time-form.js";

/** As many as the cluster keeps. */
const KEPT_EVENTS = 6000;
const LATEST_EVENTS = 6;
const HOUR_MS = 3_600_000;
const DEFAULT_SPAN_MS = 14 * 24 * HOUR_MS;
const TYPES = ["alert", "replica", "rollout", "deployment", "node", "certificate", "run"];

/** @typedef {{ since: number | undefined, until: number | undefined }} Range Unix milliseconds. */

/**
 * Follows events. After an interruption it continues where it was.
 * @param {{ target?: string, type?: string } & Partial<Range>} selection
 * @param {number} spanMs The length of a range without `since`.
 */
function follow(selection, spanMs) {
  return keep(withQuery(`events ${spanMs}`, selection), (owner) => {
    /** @type {Resource<EventView[]> & { gap?: Fault | null | undefined }} */
    const feed = {};
    let after = "";
    sustain(feed, owner, async (signal) => {
      const end = Math.min(selection.until ?? Infinity, Date.now());
      const since = selection.since ?? Math.max(0, end - spanMs);
      const start = after && feed.data ? { after, since: selection.since } : { since };
      const path = withQuery("/v1/events", { ...selection, ...start, follow: true });
      for await (const item of lines(path, signal)) {
        const { events, position, gap } = /** @type {EventPage} */ (item);
        after = position;
        feed.gap = gap ?? feed.gap;
        if (events.length === 0 && feed.data && !feed.fault) continue;
        // The daemon applies `since` only to the first page.
        const selected = events.filter((it) => Date.parse(it.ts) + 999 >= (selection.since ?? 0));
        const all = [...selected.reverse(), ...(feed.data ?? [])];
        // An alert is recorded some time after its problem began.
        all.sort((a, b) => Date.parse(b.ts) - Date.parse(a.ts));
        feed.data = all.slice(0, KEPT_EVENTS);
        feed.fault = undefined;
        redraw();
      }
      throw new Error("the stream has ended");
    });
    return feed;
  });
}

/** @param {EventView} event */
function subject({ type, replica, instance, deployment, service, host, domain }) {
  if (type === "run" && deployment)
    return link(to.jobs(deployment), `${deployment}/${service ?? ""}`);
  if (replica) return link(to.replica(replica), instance ?? replica);
  if (domain) return link(to.routes(domain), domain);
  if (!deployment) return host && link(to.node(host), host);
  return link(to.deployment(deployment), service ? `${deployment}/${service}` : deployment);
}

export function latestEvents() {
  const body = loaded(follow({}, HOUR_MS), (events) => {
    if (events.length === 0) return empty("Nothing in the last hour");
    const items = events
      .slice(0, LATEST_EVENTS)
      .map((it) =>
        h(
          "li",
          { key: it.id },
          subject(it),
          it.type === "rollout" && note("rollout"),
          it.alert && note(words(it.alert)),
          it.to === "cleared" && note(words(it.from ?? "")),
          badge(it.to),
          ago(it.ts),
        ),
      );
    return h("ol.latest", {}, items);
  });
  return section("Latest events", body, link("#/events", "All events"));
}

/**
 * Lists the deployments and services as targets of events and logs.
 * @param {OverviewView} overview
 */
export function targets({ deployments }) {
  return deployments.flatMap(({ status: { name }, services }) => [
    name,
    ...services.map((service) => `${name}/${service.name}`),
  ]);
}

/** @type {Columns<EventView>} */
const COLUMNS = {
  Time: (it) => h("time", { datetime: it.ts, title: it.ts }, clock(it.ts)),
  Subject: subject,
  Type: (it) => it.type,
  State: (it) => badge(it.to),
  Node: (it) => it.deployment && it.host,
  Message: (it) => it.message !== it.to && prose(it.message),
};

/** @param {EventView[]} events */
function eventList(events) {
  /** @param {EventView} event */
  const names = ({ deployment, service, to }) => [
    service ? `${deployment}/${service}` : deployment,
    to,
  ];
  const { rows, pager } = paged(matching(events, COLUMNS, names));
  if (rows.length === 0) return empty(events.length > 0 ? "No event matches" : "No events");
  return [table(rows, (it) => it.id, COLUMNS), pager];
}

/** @param {OverviewView} overview */
export function eventsView(overview) {
  const [target, type] = [filter("target"), filter("type")];
  const range = { since: time("since"), until: time("until") };
  const feed = follow({ target, type, ...range }, DEFAULT_SPAN_MS);
  const gap = feed.gap && h("p.outdated", {}, "Incomplete: ", sentence(feed.gap.message));
  const filters = [
    search("Filter"),
    choice("target", "Deployment or service", anyOf("All deployments", targets(overview))),
    choice("type", "Type", anyOf("All types", TYPES)),
  ];
  const form = timeForm("Range of time", [timeField("since", "From"), timeField("until", "To")]);
  const rangeFlags = flagsOf({ ...range, grep: undefined });
  const selectors = [type && shell`--type ${type}`, shell`${target}`].filter(Boolean);
  return [
    heading("Events", { actions: filters }),
    h("div.panel", {}, form, gap, loaded(feed, eventList)),
    commands({
      "List them": rangeFlags.length > 0 && ["jaco events", ...rangeFlags, ...selectors].join(" "),
      "Follow them": ["jaco events -f", ...selectors].join(" "),
      "See who changed what": "jaco audit",
    }),
  ];
}
