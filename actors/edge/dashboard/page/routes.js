// The routes of the ingress with their certificates, and the view of one route.

/** @import { CertificateView, OverviewView, RouteRow, RouteUsage, UsageView } from "jaco-api" */
/** @import { Resource } from "./live.js" */
/** @import { Columns } from "./table.js" */
import { matches, to } from "./address.js";
import { LATENCY, PERCENT } from "./charts/scales.js";
import { h } from "./dom.js";
import { shell } from "./format.js";
import { read } from "./live.js";
import {
  ago,
  badge,
  commands,
  empty,
  facts,
  heading,
  link,
  loaded,
  note,
  outsideLink,
  prose,
  section,
} from "./parts.js";
import { problems, serviceBadge } from "./problems.js";
import { matching, search, table } from "./table.js";
import { LINES_MAX, readPeriod, readUsage, routeCharts } from "./usage.js";

/** The owner of the dashboard's own route, which is no deployment. */
const BUILT_IN = "jaco";

/** The table of routes has the figures of this many minutes, which keeps the reply short. */
const RECENT_MINUTES = 5;

/** @param {OverviewView} overview */
function readRoutes(overview) {
  const routes = /** @type {Resource<RouteRow[]>} */ (read("/v1/routes", { version: overview }));
  const certificates = /** @type {Resource<CertificateView[]>} */ (
    read("/v1/certificates", { version: overview })
  );
  return { routes, certificates };
}

/** @param {OverviewView} overview */
export function routesView(overview) {
  const { routes, certificates } = readRoutes(overview);
  const recent = readUsage({ of: "routes", minutes: RECENT_MINUTES });
  const [routed, certified] = [routes, certificates].map(
    ({ data }) => data?.find((it) => matches(it.domain))?.domain ?? "DOMAIN",
  );
  // The figures change all the time, so the filter leaves them out.
  const fixed = { Address: addressOf, Target: target, TLS: (/** @type {RouteRow} */ it) => it.tls };
  const rows = matching(routes.data ?? [], fixed, (it) => [`${it.deployment}/${it.service}`]);
  const list = loaded(routes, (all) => {
    if (all.length === 0) return empty("No routes", "Add `routes` to a deployment's `jaco.yaml`.");
    if (rows.length === 0) return empty("No route matches");
    return routeTable(
      rows,
      certificates.data ?? [],
      recent.fault ? undefined : recent.data,
      overview,
    );
  });
  return [
    heading("Routes and certificates", { actions: search("Filter") }),
    problems(overview.problems.filter((it) => it.kind.startsWith("certificate_"))),
    section(
      "Routes",
      list,
      rows.length > 0 && note(`Figures of the last ${RECENT_MINUTES} minutes`),
    ),
    rows.length > 0 && (recent.data || recent.fault) && busiestCharts(rows, recent.data),
    section("Certificates", loaded(certificates, certificateTable)),
    commands({
      "Trace a request": shell`jaco why route ${routed}`,
      "Explain a certificate": shell`jaco why cert ${certified}`,
    }),
  ];
}

/**
 * Draws the routes with the most recent requests. The charts of all routes could be megabytes.
 * @param {RouteRow[]} rows
 * @param {UsageView | undefined} recent
 */
function busiestCharts(rows, recent) {
  const requests = new Map(rows.map((row) => [row, usageOf(row, recent)?.summary.requests ?? 0]));
  const ranked = [...requests].sort(([, a], [, b]) => b - a).map(([row]) => row);
  const drawn = ranked.slice(0, LINES_MAX);
  const domain = [...new Set(drawn.map((row) => row.domain))].sort().join(",");
  const usage = readPeriod({ of: "routes", domain }, "busiest routes");
  const title = rows.length > LINES_MAX ? `Requests to the ${LINES_MAX} busiest` : "Requests";
  return routeCharts(title, usage, (route) => drawn.some((row) => isSame(row, route)));
}

/**
 * @param {OverviewView} overview
 * @param {string} address A domain with an optional path.
 */
export function routeView(overview, address) {
  const { routes, certificates } = readRoutes(overview);
  const route = routes.data?.find((row) => addressOf(row) === address);
  const top = heading(address, { above: link("#/routes", "Routes") });
  const missing = () =>
    empty("No such route", "It has been removed, or your token does not cover it.");
  if (!route) return [top, h("div.panel", {}, loaded(routes, missing))];
  const usage = readPeriod({ of: "routes", domain: route.domain });
  const figures = figuresOf(route, usage.fault ? undefined : usage.data);
  const owner = route.deployment === BUILT_IN ? undefined : route.deployment;
  const url = urlOf(route, certificates.data ?? []);
  const details = facts({
    Address: outsideLink(url, address),
    Target: target(route),
    Serving: serving(route, overview),
    TLS: route.tls,
  });
  return [
    top,
    routeCharts("Requests", usage, (measured) => isSame(route, measured), owner),
    h(
      "div.halves",
      {},
      section("Details", details),
      figures && section("The period in total", facts(figures)),
    ),
    commands({ "Trace a request": shell`jaco why route ${address}` }),
  ];
}

/**
 * @param {RouteRow[]} rows
 * @param {CertificateView[]} certificates
 * @param {UsageView | undefined} recent
 * @param {OverviewView} overview
 */
function routeTable(rows, certificates, recent, overview) {
  return table(rows, (it) => `${addressOf(it)} ${it.deployment}/${it.service}`, {
    Address: (it) => outsideLink(urlOf(it, certificates), addressOf(it)),
    Target: target,
    Serving: (it) => serving(it, overview),
    TLS: (it) => it.tls,
    Requests: (it) => figuresOf(it, recent)?.Requests,
    Errors: (it) => figuresOf(it, recent)?.Errors,
    Latency: (it) => figuresOf(it, recent)?.Latency,
    Charts: (it) =>
      h("a", { href: to.route(it), "aria-label": `Charts of ${addressOf(it)}` }, "Charts"),
  });
}

/** @param {RouteRow} route */
function addressOf({ domain, path = "" }) {
  return domain + path;
}

/**
 * Returns the URL of a route, with plain HTTP until it has a certificate. A wildcard has none.
 * @param {RouteRow} route
 * @param {CertificateView[]} certificates
 */
function urlOf(route, certificates) {
  if (route.domain.includes("*")) return undefined;
  const certificate = certificates.find(({ domain }) => domain === route.domain);
  const isAwaited = route.tls === "auto" && !certificate?.not_after && !certificate?.served_by;
  return `${route.tls === "off" || isAwaited ? "http" : "https"}://${addressOf(route)}`;
}

/** @param {RouteRow} route */
function target({ deployment, service, port }) {
  if (deployment === BUILT_IN) return "this dashboard";
  const name = service ? `${deployment}/${service}` : deployment;
  return [link(to.deployment(deployment, service), name), port ? ` port ${port}` : null];
}

/**
 * @param {RouteRow} route
 * @param {OverviewView} overview
 */
function serving({ deployment, service, ready_replicas: ready, total_replicas: total }, overview) {
  if (!service) return "by the ingress itself";
  const problem = ready === total && serviceBadge(overview.problems, deployment, service);
  if (problem) return problem;
  return badge(`${ready} of ${total}`, ready === 0 ? "bad" : ready < total ? "warn" : "ok");
}

/**
 * @param {RouteRow} row
 * @param {RouteUsage} usage
 */
function isSame({ domain, path = "", deployment }, usage) {
  return usage.domain === domain && usage.path === path && usage.deployment === deployment;
}

/**
 * @param {RouteRow} row
 * @param {UsageView | undefined} view
 */
function usageOf(row, view) {
  return view?.routes.find((usage) => isSame(row, usage));
}

/**
 * Returns the totals of a route, unless nothing was measured.
 * @param {RouteRow} row
 * @param {UsageView | undefined} view
 */
function figuresOf(row, view) {
  if (!view?.reporting_nodes.some((nodes) => nodes > 0)) return undefined;
  const { requests = 0, server_errors: errors = 0, p95_ms } = usageOf(row, view)?.summary ?? {};
  const share = errors > 0 && ` (${PERCENT.format(Math.min(100, (100 * errors) / requests))})`;
  return {
    Requests: requests.toLocaleString("en"),
    Errors: requests > 0 && [errors.toLocaleString("en"), share],
    Latency: typeof p95_ms === "number" && `95 % within ${LATENCY.format(Math.max(1, p95_ms))}`,
  };
}

/** @type {Columns<CertificateView>} */
const CERTIFICATE_COLUMNS = {
  Domain: (it) => [it.domain, it.served_by && note(`served by ${it.served_by}`)],
  State: (it) => [
    badge(it.state),
    [it.alarm, it.message].map((text) => text && note(prose(text))),
    it.next_attempt_at && note("next attempt ", ago(it.next_attempt_at)),
  ],
  Expires: (it) => ago(it.not_after),
  Issuer: (it) => it.issuer,
  Source: (it) => (it.source === "auto" ? `ACME (${it.environment})` : `secret ${it.source}`),
};

/** @param {CertificateView[]} all */
function certificateTable(all) {
  if (all.length === 0) return empty("No certificates", "A route with TLS gets one by itself.");
  const rows = matching(all, CERTIFICATE_COLUMNS, (it) => it.deployments ?? []);
  if (rows.length === 0) return empty("No certificate matches");
  return table(rows, (it) => it.domain, CERTIFICATE_COLUMNS);
}
