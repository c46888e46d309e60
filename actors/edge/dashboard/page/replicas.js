// The table of replicas with their use of resources, and the view of one replica.

/** @import { OverviewView, ReplicaDetail, ReplicaRow, StatsView } from "jaco-api" */
/** @import { Resource } from "./live.js" */
import { filter, matches, to } from "./address.js";
import { withQuery } from "./api.js";
import { replicaBadge, replicaTone } from "./blocks.js";
import { h, textOf } from "./dom.js";
import { bytes, clock, shell } from "./format.js";
import { output, readLastLines, sourceOf } from "./last-lines.js";
import { read } from "./live.js";
import {
  ago,
  badge,
  commands,
  empty,
  facts,
  failure,
  gauge,
  heading,
  link,
  loaded,
  note,
  prose,
  section,
} from "./parts.js";
import { diagnosis } from "./problems.js";
import { anyOf, choice, paged, search, table } from "./table.js";

const LAST_LINES = 10;
const URGENCY = ["bad", "warn", "busy", "waiting", "ok", "done", "off"];

/**
 * Measures the replicas that run. Each measurement costs their nodes a request to the engine, so
 * only those on display are measured, and seldom.
 * @param {ReplicaRow[]} rows
 */
function measure(rows) {
  const running = rows.filter((it) => ["running", "degraded"].includes(it.state));
  const target = [...new Set(running.map((it) => it.id))].sort().join(",");
  const pace = { key: "stats", pauseMs: 5000, everyMs: 30_000 };
  const { data, fault } = /** @type {Resource<StatsView>} */ (
    target ? read(withQuery("/v1/stats", { target }), pace) : {}
  );
  const error = fault ?? data?.errors[0];
  const usage = new Map(fault ? [] : data?.replicas.map((it) => [it.instance, it]));
  return {
    usage,
    notice: error && h("p.outdated", {}, "Some use is unknown. ", prose(error.message)),
    /** @param {ReplicaRow} row */
    cpu({ instance }) {
      const it = usage.get(instance);
      return it && gauge(`${it.cpu_percent.toFixed(1)} %`, it.cpu_percent / 100);
    },
    /** @param {ReplicaRow} row */
    memory({ instance }) {
      const it = usage.get(instance);
      return it && gauge(bytes(it.memory_bytes), it.memory_bytes / it.memory_limit_bytes);
    },
  };
}

/**
 * Lists the replicas of a deployment or node, those in trouble first.
 * @param {{ deployment: string } | { node: string }} owner
 * @param {OverviewView} overview
 */
export function replicaTable(owner, overview) {
  const all = /** @type {Resource<ReplicaRow[]>} */ (
    read(withQuery("/v1/replicas", owner), { version: overview, everyMs: 60_000 })
  );
  const [service, state] = [filter("service"), filter("state")];
  const body = loaded(all, (replicas) => {
    const urgency = (/** @type {ReplicaRow} */ row) => URGENCY.indexOf(replicaTone(row));
    const { rows, pager } = paged(
      replicas
        .filter((it) => (!service || it.service === service) && (!state || it.state === state))
        .filter((it) => matches(it.id, textOf(replicaBadge(it)), it.host, it.image, it.message))
        .sort((a, b) => urgency(a) - urgency(b)),
    );
    if (rows.length === 0) return empty(replicas.length ? "No replica matches" : "No replicas");
    const use = measure(rows);
    const list = table(rows, (it) => it.instance || it.id, {
      Replica: (it) => link(to.replica(it.id), it.id),
      State: (it) => [replicaBadge(it), it.message && note(prose(it.message))],
      ...("deployment" in owner && { Node: (it) => it.host && link(to.node(it.host), it.host) }),
      Revision: (it) => it.revision || null,
      Since: (it) => ago(it.since),
      Restarts: (it) => it.restart_count,
      CPU: (it) => use.cpu(it),
      Memory: (it) => use.memory(it),
    });
    return [use.notice, list, pager];
  });
  const valuesOf = (/** @type {"service" | "state"} */ field) =>
    (all.data ?? []).map((it) => it[field]).sort();
  return section("Replicas", body, [
    search("Filter"),
    choice("service", "Service", anyOf("All services", valuesOf("service"))),
    choice("state", "State", anyOf("All states", valuesOf("state"))),
  ]);
}

/**
 * @param {OverviewView} overview
 * @param {string} id
 */
export function replicaView(overview, id) {
  const detail = /** @type {Resource<ReplicaDetail>} */ (
    read(`/v1/replicas/${encodeURIComponent(id)}`, { version: overview })
  );
  const { data, fault } = detail;
  const top = heading(id, {
    above: data && [
      link(to.deployment(data.deployment), data.deployment),
      " / ",
      link(to.deployment(data.deployment, data.service), data.service),
    ],
    beside: data && replicaBadge(data),
    actions: data && [link(to.logs(id), "Logs"), link(to.events(id), "Events")],
  });
  if (!data && fault) return [top, h("div.panel", {}, failure(fault))];
  return [
    top,
    h(
      "div.board",
      {},
      h(
        "div",
        {},
        data && endOfLog(data),
        diagnosis({ subject: id }, overview),
        section("History", loaded(detail, past)),
      ),
      h("div", {}, section("Details", loaded(detail, details))),
    ),
    commands({
      "Open a shell": shell`jaco exec ${id} -- sh`,
      "Replace it": shell`jaco restart ${id}`,
      "Log before the last crash": shell`jaco logs --previous ${id}`,
    }),
  ];
}

/** @param {ReplicaDetail} replica */
function endOfLog(replica) {
  const source = sourceOf(replica);
  if (!source) return null;
  const { data = [] } = readLastLines(source, LAST_LINES);
  if (data.length === 0) return null;
  const title = source.until ? "Last lines before its crash" : "Last lines";
  return section(title, output(data), link(to.logs(replica.id), "Whole log"));
}

/** @param {ReplicaDetail} replica */
function details(replica) {
  const use = measure([replica]);
  const usage = use.usage.get(replica.instance);
  const needs = replica.depends_on.map((it) => `${it.service} (${it.state})`);
  return [
    use.notice,
    facts({
      Node: replica.host && link(to.node(replica.host), replica.host),
      CPU: use.cpu(replica),
      Memory: use.memory(replica),
      Network: usage && `${bytes(usage.net_rx_bytes)} in, ${bytes(usage.net_tx_bytes)} out`,
      Image: replica.image && h("code", { title: replica.digest }, replica.image),
      Revision: replica.revision || null,
      Instance: replica.instance && h("code", {}, replica.instance),
      Container: replica.container_id && h("code", {}, replica.container_id.slice(0, 12)),
      Address: replica.ip && h("code", {}, replica.ip),
      Ports: replica.ports?.join(", "),
      Started: ago(replica.started_at),
      Restarts: replica.restart_count,
      "Depends on": needs.join(", "),
    }),
  ];
}

/** @param {ReplicaDetail} replica */
function past({ state_history, past }) {
  const changes = state_history.map((it, index) => ({ ...it, key: String(index) })).reverse();
  if (changes.length + past.length === 0) return empty("It has not started yet");
  return [
    changes.length > 0 &&
      table(changes, (it) => it.key, {
        Time: (it) => h("time", { datetime: it.ts }, clock(it.ts)),
        State: (it) => badge(it.to),
        Cause: (it) => prose(it.message),
      }),
    past.length > 0 &&
      table(past, (it) => it.instance, {
        "Earlier instance": (it) => it.instance,
        State: (it) => [badge(it.state), it.message && note(prose(it.message))],
        Node: (it) => it.host,
        Revision: (it) => it.revision,
        Ended: (it) => ago(it.since),
      }),
  ];
}
