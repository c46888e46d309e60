// The changes in the cluster as they happen, newest first.

/** @import { EventPage, EventView, OverviewView } from "jaco-api" */
/** @import { Resource } from "./live.js" */
import { filter, matches, to } from "./address.js";
import { lines, withQuery } from "./api.js";
import { h } from "./dom.js";
import { clock, shell } from "./format.js";
import { keep, redraw, sustain } from "./live.js";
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
import { anyOf, choice, paged, search, table } from "./table.js";

const KEPT_EVENTS = 2000;
const LATEST_EVENTS = 6;
const HOUR_MS = 3_600_000;
const TYPES = ["replica", "rollout", "deployment", "node", "certificate", "run"];

/**
 * Follows events. After an interruption it continues where it was.
 * @param {{ target?: string, type?: string }} selection
 * @param {number} spanMs The age of the oldest event to ask for.
 */
function follow(selection, spanMs) {
  return keep(withQuery(`events ${spanMs}`, selection), (owner) => {
    /** @type {Resource<EventView[]>} */
    const feed = {};
    let after = "";
    sustain(feed, owner, async (signal) => {
      const start = after && feed.data ? { after } : { since: Date.now() - spanMs };
      const path = withQuery("/v1/events", { ...selection, ...start, follow: true });
      for await (const item of lines(path, signal)) {
        const { events, position } = /** @type {EventPage} */ (item);
        after = position;
        if (events.length === 0 && feed.data && !feed.fault) continue;
        feed.data = [...events.reverse(), ...(feed.data ?? [])].slice(0, KEPT_EVENTS);
        feed.fault = undefined;
        redraw();
      }
      throw new Error("the stream has ended");
    });
    return feed;
  });
}

/** @param {EventView} event */
function subject({ type, replica, deployment, service, host, domain }) {
  if (type === "run" && deployment)
    return link(to.jobs(deployment), `${deployment}/${service ?? ""}`);
  if (replica) return link(to.replica(replica), replica);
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

/** @param {OverviewView} overview */
export function eventsView(overview) {
  const [target, type] = [filter("target"), filter("type")];
  const body = loaded(follow({ target, type }, 7 * 24 * HOUR_MS), (events) => {
    const { rows, pager } = paged(
      events.filter((it) => matches(it.replica, it.deployment, it.host, it.to, it.message)),
    );
    if (rows.length === 0) return empty(events.length > 0 ? "No event matches" : "No events");
    const list = table(rows, (it) => it.id, {
      Time: (it) => h("time", { datetime: it.ts }, clock(it.ts)),
      Subject: subject,
      Type: (it) => it.type,
      State: (it) => badge(it.to),
      Node: (it) => it.host,
      Message: (it) => it.message !== it.to && prose(it.message),
    });
    return [list, pager];
  });
  const filters = [
    search("Filter"),
    choice("target", "Deployment or service", anyOf("All deployments", targets(overview))),
    choice("type", "Type", anyOf("All types", TYPES)),
  ];
  const following = type ? shell`jaco events -f --type ${type}` : "jaco events -f";
  return [
    heading("Events", { actions: filters }),
    h("div.panel", {}, body),
    commands({
      "Follow them": `${following} ${shell`${target}`}`.trim(),
      "See who changed what": "jaco audit",
    }),
  ];
}
