// The past use of nodes, services and routes, as sections of charts.

/** @import { NodeUsage, OverviewView, RouteUsage, ServiceUsage, UsageView } from "jaco-api" */
/** @import { Chart, Line } from "./charts/chart.js" */
/** @import { Child } from "./dom.js" */
/** @import { Resource } from "./live.js" */
/** @import { Values } from "./charts/scales.js" */
import { to } from "./address.js";
import { withQuery } from "./api.js";
import { axisOf, chart } from "./charts/chart.js";
import { markLegend } from "./charts/marks.js";
import { inPeriod, moment, period, periodChoice } from "./charts/period.js";
import { BYTES, LATENCY, PERCENT, peak, RATE } from "./charts/scales.js";
import { h } from "./dom.js";
import { bytes, count, duration, sentence } from "./format.js";
import { read } from "./live.js";
import { empty, gauge, loaded, prose, section } from "./parts.js";

/**
 * @typedef {object} Selection
 * @property {"nodes" | "services" | "routes"} of
 * @property {string} [node]
 * @property {string} [deployment]
 * @property {string} [domain]
 * @property {number | undefined} [minutes]
 * @property {number | undefined} [until]
 */

/**
 * The node, deployment or service that some charts are about.
 * @typedef {{ node?: string, deployment?: string | undefined, service?: string | undefined }} Owner
 */

/** The daemons take a sample this often. */
const STEP_MS = 15_000;
/** More lines than this cannot be told apart. */
export const LINES_MAX = 6;

/**
 * @param {Selection} selection
 * @param {{ everyMs?: number, key?: string }} [pace]
 */
export function readUsage(selection, pace) {
  const path = withQuery("/v1/usage", selection);
  return /** @type {Resource<UsageView>} */ (read(path, { everyMs: STEP_MS, ...pace }));
}

/**
 * Reads the period that the address names.
 * @param {Selection} selection
 * @param {string} [name] Keeps the earlier reply on display when `selection` changes.
 */
export function readPeriod(selection, name = JSON.stringify(selection)) {
  const shown = period();
  const everyMs = shown.minutes || shown.until ? 4 * STEP_MS : STEP_MS;
  return readUsage({ ...selection, ...shown }, { everyMs, key: withQuery(name, shown) });
}

/**
 * Returns the gauges of a node's latest sample. Each is missing if that sample lacks its figure.
 * @param {Resource<UsageView>} usage
 * @param {string} name
 * @param {"share" | "bytes"} form
 */
export function nodeGauges({ data, fault }, name, form) {
  const node = fault ? undefined : data?.nodes.find((usage) => usage.node === name);
  const cpu = node?.cpu_percent.at(-1);
  /** @type {(values?: Values, total?: number | null) => Child} */
  const space = (values, total) => {
    const used = values?.at(-1);
    if (typeof used !== "number" || !total) return null;
    const share = `${Math.round((100 * used) / total)} %`;
    return gauge(form === "share" ? share : `${bytes(used)} of ${bytes(total)}`, used / total);
  };
  return {
    CPU: typeof cpu === "number" && gauge(`${Math.round(cpu)} %`, cpu / 100),
    Memory: space(node?.memory_bytes, node?.memory_total_bytes),
    Disk: space(node?.disk_bytes, node?.disk_total_bytes),
  };
}

/** Compares nodes by shares, since their sizes differ. */
export function nodesCharts() {
  /** @type {(values: Values, total?: number | null) => Values} */
  const shares = (values, total) =>
    values.map((value) => (value === null || !total ? null : (100 * value) / total));
  /** @type {[title: string, detail: string, values: (node: NodeUsage) => Values][]} */
  const kinds = [
    ["CPU", "of all cores", (node) => node.cpu_percent],
    ["Memory", "in use", (node) => shares(node.memory_bytes, node.memory_total_bytes)],
    ["Disk", "with Docker's data", (node) => shares(node.disk_bytes, node.disk_total_bytes)],
  ];
  return charts("Use", readPeriod({ of: "nodes" }), "node", {}, ({ nodes }) => {
    const shown = busiest(
      nodes,
      kinds.map(([, , values]) => values),
    );
    const label = (/** @type {NodeUsage} */ { node }) => ({ name: node, href: to.node(node) });
    const list = kinds.map(([title, detail, values]) => {
      return { title, detail, unit: PERCENT, top: 100, lines: linesOf(shown, label, values) };
    });
    return { list, total: nodes.length };
  });
}

/** @param {string} name */
export function nodeCharts(name) {
  const owner = { node: name };
  return charts(
    "Use",
    readPeriod({ of: "nodes", ...owner }),
    "node",
    owner,
    ({ nodes: [node] }) => {
      if (!node) return { list: [], total: 0 };
      const used = (/** @type {Values} */ values) => [{ name: "in use", values, colour: 0 }];
      /** @type {(title: string, values: Values, total?: number | null) => Chart} */
      const space = (title, values, total) => {
        const detail = total ? `of ${bytes(total)}` : "not measured";
        return { title, detail, unit: BYTES, top: total ?? 0, lines: used(values) };
      };
      const cpu = { title: "CPU", detail: "of all cores", unit: PERCENT, top: 100 };
      const list = [
        { ...cpu, lines: used(node.cpu_percent) },
        space("Memory", node.memory_bytes, node.memory_total_bytes),
        space("Disk", node.disk_bytes, node.disk_total_bytes),
      ];
      return { list, total: 1 };
    },
  );
}

/**
 * @param {string} title
 * @param {OverviewView} overview
 * @param {{ deployment: string } | { node: string }} owner
 * @param {string} [only] The name of one service.
 */
export function serviceCharts(title, overview, owner, only) {
  /** @param {ServiceUsage} usage */
  const label = ({ deployment, service }) => ({
    name: "deployment" in owner ? service : `${deployment}/${service}`,
    href: to.deployment(deployment, service),
  });
  const cpu = (/** @type {ServiceUsage} */ usage) => usage.cpu_percent;
  const memory = (/** @type {ServiceUsage} */ usage) => usage.memory_bytes;
  const usage = readPeriod({ of: "services", ...owner });
  const node = "node" in owner ? owner.node : undefined;
  return charts(title, usage, "service", { ...owner, service: only }, (view) => {
    const services = view.services.filter((usage) => !only || usage.service === only);
    const shown = busiest(services, [cpu, memory]);
    const list = [
      {
        title: "CPU",
        detail: "100 % is one core",
        unit: PERCENT,
        lines: linesOf(shown, label, cpu),
      },
      {
        title: "Memory",
        detail: "of all replicas",
        unit: BYTES,
        lines: linesOf(shown, label, memory, (usage) => memoryLimit(overview, usage, node)),
      },
    ];
    return { list, total: services.length };
  });
}

/**
 * Returns the sum of the present limits of a service's replicas, since its line is their sum too.
 * @param {OverviewView} overview
 * @param {ServiceUsage} usage
 * @param {string} [node] Counts only the replicas there.
 */
function memoryLimit({ deployments }, { deployment, service }, node) {
  const services = deployments.find(({ status }) => status.name === deployment)?.services;
  const { memory_limit_bytes, replicas = [] } = services?.find((it) => it.name === service) ?? {};
  const placed = replicas.filter(({ host }) => host && (!node || host === node));
  return (memory_limit_bytes ?? 0) * new Set(placed.map(({ id }) => id)).size || undefined;
}

/**
 * Compares routes. A single one gets the charts with more detail.
 * @param {string} title
 * @param {Resource<UsageView>} usage
 * @param {(route: RouteUsage) => boolean} isShown
 * @param {string} [deployment] The owner of all those routes.
 */
export function routeCharts(title, usage, isShown, deployment) {
  /** @type {[Omit<Chart, "lines">, (route: RouteUsage) => Values][]} */
  const kinds = [
    [{ title: "Requests", detail: "per second", unit: RATE }, (route) => route.requests_per_second],
    [
      { title: "Errors", detail: "status 5xx", unit: RATE },
      (route) => route.server_errors_per_second,
    ],
    [{ title: "Latency", detail: "95 % were faster", unit: LATENCY }, (route) => route.p95_ms],
  ];
  /** @type {(typeof kinds)[number]} */
  const held = [{ title: "Held", detail: "during planned stops", unit: RATE }, heldOf];
  /** @param {RouteUsage} route */
  const label = (route) => ({ name: route.domain + route.path, href: to.route(route) });
  return charts(title, usage, "route", { deployment }, (view) => {
    const routes = view.routes.filter(isShown);
    const [first, second] = routes;
    if (first && !second) return { list: routeDetails(first), total: 1 };
    const shownKinds = routes.some(hasHeld) ? [...kinds, held] : kinds;
    const shown = busiest(
      routes,
      shownKinds.map(([, values]) => values),
    );
    const list = shownKinds.map(([kind, values]) => ({
      ...kind,
      lines: linesOf(shown, label, values),
    }));
    return { list, total: routes.length };
  });
}

/**
 * @param {RouteUsage} route
 * @returns {Values}
 */
function heldOf(route) {
  return route.held_per_second ?? [];
}

/** @param {RouteUsage} route */
function hasHeld(route) {
  return heldOf(route).some(Boolean);
}

/**
 * @param {RouteUsage} route
 * @returns {Chart[]}
 */
function routeDetails(route) {
  const requests = [
    { name: route.domain + route.path, values: route.requests_per_second, colour: 0 },
    ...(hasHeld(route) ? [{ name: "held", values: heldOf(route), colour: "warn" }] : []),
  ];
  const errors = [
    { name: "status 4xx", values: route.client_errors_per_second, colour: "warn" },
    { name: "status 5xx", values: route.server_errors_per_second, colour: "bad" },
  ];
  const latencies = [
    { name: "median", values: route.p50_ms, colour: 0 },
    { name: "95th percentile", values: route.p95_ms, colour: 2 },
    { name: "99th percentile", values: route.p99_ms, colour: 3 },
  ];
  return [
    { title: "Requests", detail: "per second", unit: RATE, lines: requests },
    { title: "Errors", detail: "per second", unit: RATE, lines: errors },
    { title: "Latency", detail: "until the last byte", unit: LATENCY, lines: latencies },
  ];
}

/**
 * Returns the subjects that come closest to the peak of any measure, in their given order.
 * @template T
 * @param {T[]} subjects
 * @param {((subject: T) => Values)[]} measures
 */
export function busiest(subjects, measures) {
  const peaks = measures.map((measure) => subjects.map((subject) => peak(measure(subject))));
  const shares = peaks.map((all) => all.map((value) => value / (peak(all) || 1)));
  const ranked = subjects.map((subject, index) => {
    return { subject, weight: peak(shares.map((all) => all[index] ?? 0)) };
  });
  ranked.sort((a, b) => b.weight - a.weight);
  const chosen = new Set(ranked.slice(0, LINES_MAX).map(({ subject }) => subject));
  return subjects.filter((subject) => chosen.has(subject));
}

/**
 * Gives each subject the same colour in all charts of a section.
 * @template T
 * @param {T[]} subjects
 * @param {(subject: T) => { name: string, href: string }} label
 * @param {(subject: T) => Values} values
 * @param {(subject: T) => number | undefined} [limit]
 * @returns {Line[]}
 */
function linesOf(subjects, label, values, limit) {
  return subjects.map((subject, colour) => {
    const { name, href } = label(subject);
    return { name, href: inPeriod(href), values: values(subject), colour, limit: limit?.(subject) };
  });
}

/**
 * @param {string} title
 * @param {Resource<UsageView>} usage
 * @param {"node" | "service" | "route"} noun
 * @param {Owner} owner
 * @param {(view: UsageView) => { list: Chart[], total: number }} describe `total` counts all subjects.
 */
function charts(title, usage, noun, owner, describe) {
  const body = loaded(usage, (view) => {
    const { list, total } = describe(view);
    if (total === 0) return [missingNodes(view), nothing(view, noun)];
    const axis = axisOf(view, noun !== "node", owner);
    const target = [owner.deployment, owner.service].filter(Boolean).join("/");
    const remarks = [
      total > LINES_MAX && `The busiest ${LINES_MAX} of ${count(total, noun)} are drawn.`,
      axis.partial.includes(true) && "In the shaded time, the share of some nodes is missing.",
      axis.stepMs > STEP_MS && `A point is the peak of ${duration(axis.stepMs)}.`,
      axis.stepMs > STEP_MS && noun === "route" && "Latencies are of all its requests.",
      list.some(({ lines }) => lines.some(({ limit }) => limit)) &&
        "A dashed line is the present memory limit of all replicas, once the use comes near it.",
      "Click a moment for its events and logs.",
    ].filter(Boolean);
    return [
      missingNodes(view),
      h(
        "div.charts",
        {},
        list.map((description) => chart(axis, description)),
      ),
      moment(axis, target),
      h("p.remarks", {}, markLegend(axis.marks), remarks.join(" ")),
    ];
  });
  return section(title, body, periodChoice());
}

/** @param {UsageView} view */
function missingNodes({ errors: [first, ...others] }) {
  const more =
    others.length > 0 && ` The figures of ${count(others.length, "more node")} are incomplete.`;
  return first && h("p.outdated", {}, prose(sentence(first.message)), more);
}

/**
 * @param {UsageView} view
 * @param {"node" | "service" | "route"} noun
 */
function nothing({ reporting_nodes, errors }, noun) {
  if (reporting_nodes.some((nodes) => nodes > 0)) {
    return empty(noun === "route" ? "No requests were measured" : "No containers were measured");
  }
  if (errors.length > 0) return null;
  if (period().until) return empty("No figures of that time");
  return empty("No figures yet", "The first ones appear about 30 seconds after a daemon starts.");
}
