// The view of one deployment, and the top that it shares with its history.

/** @import { AddressRow, OverviewDeployment, OverviewView } from "jaco-api" */
/** @import { Resource } from "./live.js" */
import { filter, path, to } from "./address.js";
import { backups } from "./backups.js";
import { rollout, services } from "./blocks.js";
import { h } from "./dom.js";
import { follows } from "./follows.js";
import { count, shell } from "./format.js";
import { read } from "./live.js";
import { moves } from "./moves.js";
import {
  badge,
  commands,
  empty,
  heading,
  link,
  note,
  outsideLink,
  prose,
  section,
} from "./parts.js";
import { problems } from "./problems.js";
import { replicaTable } from "./replicas.js";
import { groupArgument, standbys } from "./standbys.js";
import { readPeriod, routeCharts, serviceCharts } from "./usage.js";

/**
 * @param {OverviewView} overview
 * @param {string} name
 */
export function deploymentView(overview, name) {
  const deployment = overview.deployments.find((it) => it.status.name === name);
  if (!deployment) return noDeployment(name);
  const { status } = deployment;
  const own = overview.problems.filter((it) => it.deployment === name);
  const groups = deployment.data?.map((group) => ({ ...group, name: groupArgument(group.name) }));
  const backedUp = groups?.find((group) => group.target && !group.name.includes("@"))?.name;
  const withData = groups?.find((group) => !group.name.includes("@"))?.name;
  const serviceList = section("Services", [
    own.length === 0 && status.message && h("p.outdated", {}, prose(status.message)),
    rollout(status),
    moves(status.moves),
    services(deployment, deployment.services, "detailed", own),
  ]);
  const addressList = addresses(name, overview);
  return [
    deploymentHeading(deployment),
    problems(own, overview),
    h("div", { class: addressList && "board" }, serviceList, addressList),
    follows(deployment.follows),
    serviceCharts("Use", overview, { deployment: name }, filter("service")),
    requests(name),
    replicaTable({ deployment: name }, overview),
    standbys(status.standbys),
    backups(deployment.data ?? []),
    commands({
      "Explain its state": shell`jaco why ${name}`,
      "Set a number of replicas": shell`jaco scale ${name}/${filter("service") || "SERVICE"}=N`,
      "Replace its containers": shell`jaco restart ${name}`,
      "List its backups": backedUp && shell`jaco volume backups ${backedUp}`,
      "Move a service with its data":
        withData && overview.nodes.length > 1 && shell`jaco move ${withData} --to NODE`,
    }),
  ];
}

/**
 * @param {string} name
 * @param {OverviewView} overview
 */
function addresses(name, overview) {
  const url = `/v1/deployments/${encodeURIComponent(name)}/addresses`;
  const { data = [] } = /** @type {Resource<AddressRow[]>} */ (
    read(url, { version: overview, everyMs: 60_000 })
  );
  const items = data.map(({ address, url, service, notes = [] }) =>
    h(
      "li",
      {},
      h("strong", {}, outsideLink(url, address)),
      note([service, ...notes].filter(Boolean).join(", ")),
    ),
  );
  return items.length > 0 && section("Addresses", h("ul.addresses", {}, items));
}

/**
 * Shows nothing for a deployment whose routes have had no requests, or that has none.
 * @param {string} deployment
 */
function requests(deployment) {
  const usage = readPeriod({ of: "routes", deployment });
  return (
    Boolean(usage.data?.routes.length) && routeCharts("Requests", usage, () => true, deployment)
  );
}

/** @param {OverviewDeployment} deployment */
export function deploymentHeading({ status, data }) {
  const { name, running, wanted, applied_revision } = status;
  const tabs = Object.entries({
    Replicas: to.deployment(name),
    History: to.history(name),
    ...(data && { Backups: to.backups(name) }),
    Logs: to.logs(name),
    Events: to.events(name),
    Jobs: to.jobs(name),
  });
  return heading(name, {
    above: link("#/", "Deployments"),
    beside: badge(status.state ?? status.status),
    below: `Revision ${applied_revision} · ${running} of ${count(wanted, "replica")} ready`,
    actions: tabs.map(([text, href]) =>
      h("a", { href, "aria-current": href === `#${path()}` && "page" }, text),
    ),
  });
}

/** @param {string} name */
export function noDeployment(name) {
  const advice = "It has been deleted, or your token does not cover it.";
  return [
    heading(name, { above: link("#/", "Deployments") }),
    h("div.panel", {}, empty("No such deployment", advice)),
  ];
}
