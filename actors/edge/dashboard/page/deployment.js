// The view of one deployment, and the top that it shares with its history.

/** @import { OverviewDeployment, OverviewView } from "jaco-api" */
import { filter, path, to } from "./address.js";
import { backups } from "./backups.js";
import { rollout, services } from "./blocks.js";
import { h } from "./dom.js";
import { count, shell } from "./format.js";
import { badge, commands, empty, heading, link, prose, section } from "./parts.js";
import { problems } from "./problems.js";
import { replicaTable } from "./replicas.js";

/**
 * @param {OverviewView} overview
 * @param {string} name
 */
export function deploymentView(overview, name) {
  const deployment = overview.deployments.find((it) => it.status.name === name);
  if (!deployment) return noDeployment(name);
  const { status } = deployment;
  const own = overview.problems.filter((it) => it.deployment === name);
  const backedUp = deployment.data?.find((it) => it.target && !it.name.includes("@"))?.name;
  return [
    deploymentHeading(deployment),
    problems(own),
    section("Services", [
      own.length === 0 && status.message && h("p.outdated", {}, prose(status.message)),
      rollout(status),
      services(deployment, deployment.services, "detailed"),
    ]),
    replicaTable({ deployment: name }, overview),
    backups(deployment.data ?? []),
    commands({
      "Explain its state": shell`jaco why ${name}`,
      "Set a number of replicas": shell`jaco scale ${name}/${filter("service") || "SERVICE"}=N`,
      "Replace its containers": shell`jaco restart ${name}`,
      "List its backups": backedUp && shell`jaco volume backups ${backedUp}`,
    }),
  ];
}

/** @param {OverviewDeployment} deployment */
export function deploymentHeading({ status }) {
  const { name, running, wanted, applied_revision } = status;
  const tabs = Object.entries({
    Replicas: to.deployment(name),
    History: to.history(name),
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
