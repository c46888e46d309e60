// The first screen: problems, every deployment with its replicas, the nodes and the latest events.

/** @import { OverviewDeployment, OverviewView, Problem } from "jaco-api" */
/** @import { Tone } from "./parts.js" */
import { filter, matches, to } from "./address.js";
import { clusterBackup } from "./backups.js";
import { legend, replicaTone, rollout, services } from "./blocks.js";
import { followCluster } from "./cluster.js";
import { h } from "./dom.js";
import { entrySection } from "./entry.js";
import { latestEvents } from "./events.js";
import { count } from "./format.js";
import { moves } from "./moves.js";
import {
  badge,
  commands,
  empty,
  facts,
  glyph,
  heading,
  link,
  note,
  section,
  toneOf,
} from "./parts.js";
import { problems, worstTone } from "./problems.js";
import { isUnprotected, survivalLine } from "./survival.js";
import { choice, search } from "./table.js";
import { nodeGauges, readUsage } from "./usage.js";

/** The conditions of a node that a user has asked for. */
const INTENDED = ["cordoned", "draining", "drained", "leaving"];

/** @param {OverviewView} overview */
export function overviewView(overview) {
  const show = choice("show", "Deployments to show", [
    ["", "All"],
    ["trouble", "In trouble"],
  ]);
  const list = section("Deployments", deployments(overview), [search("Filter"), show]);
  return [
    verdict(overview),
    problems(overview.problems, overview),
    h(
      "div.board",
      {},
      h("div", {}, list, overview.deployments.length > 0 && legend()),
      h(
        "div",
        {},
        overview.nodes.length > 0 && nodes(overview),
        entrySection(overview),
        clusterBackup(overview),
        latestEvents(),
      ),
    ),
    commands({
      "The same as text": "jaco status",
      "Deploy this directory": "jaco apply",
      "Resource use": "jaco stats",
    }),
  ];
}

/** @param {OverviewView} overview */
function verdict(overview) {
  const { deployments, nodes } = overview;
  const statuses = deployments.map((it) => it.status);
  const ready = statuses.reduce((sum, it) => sum + it.running, 0);
  const wanted = statuses.reduce((sum, it) => sum + it.wanted, 0);
  const [tone, title] = judge(overview);
  const up = nodes.filter(
    (it) => it.status === "ready" && !it.conditions?.includes("suspect"),
  ).length;
  const figures = [
    `${ready} of ${count(wanted, "replica")} ready`,
    count(deployments.length, "deployment"),
    nodes.length > 0 && `${up} of ${count(nodes.length, "node")} up`,
  ];
  return h(
    "div.verdict",
    { "data-tone": tone },
    glyph(tone),
    heading(title, { below: figures.map((it) => it && [h("span", {}, it), " "]) }),
  );
}

/**
 * @param {OverviewView} overview
 * @returns {[Tone, string]}
 */
export function judge({ problems, warnings, deployments, nodes, entry }) {
  if (problems.length > 0) return [worstTone(problems), count(problems.length, "problem")];
  if (warnings.length > 0 || followCluster().fault) return ["warn", "The current state is unknown"];
  const tones = [...deployments.map((it) => it.status), ...nodes].map((it) => toneOf(it.status));
  if (tones.includes("warn") || tones.includes("bad")) return ["warn", "Not everything is ready"];
  const replicas = deployments.flatMap(({ services = [] }) =>
    services.flatMap((it) => it.replicas),
  );
  const crashed = replicas.find((it) => it.crashes);
  if (crashed) return ["warn", `${crashed.id} has crashed recently`];
  const conditions = nodes.flatMap((node) => node.conditions ?? []);
  if (conditions.some((word) => !INTENDED.includes(word)))
    return ["warn", "A node needs attention"];
  if (entry?.error || entry?.warning) return ["warn", "The entry needs attention"];
  const isMoving = deployments.some(({ status }) => status.moves?.some((move) => !move.ended));
  if (isMoving || tones.includes("busy") || tones.includes("waiting")) {
    return ["busy", "Changes are under way"];
  }
  const inUse = deployments.filter(({ status }) => (status.state ?? status.status) !== "stopped");
  const standbys = inUse.flatMap(({ status }) => status.standbys ?? []);
  const hasTrouble = standbys.some(
    ({ state, reason, auto_off, sync }) =>
      state !== "current" || reason || auto_off || sync?.in_sync === false,
  );
  if (hasTrouble) {
    return ["warn", "A standby is not ready"];
  }
  if (inUse.some(({ status }) => isUnprotected(status))) {
    return ["warn", "A deployment would not survive a host"];
  }
  return ["done", "All is well"];
}

/** @param {OverviewView} overview */
function deployments(overview) {
  if (overview.deployments.length === 0) {
    return empty("No deployments yet", "Run `jaco apply` in a directory with a compose file.");
  }
  const named = new Set(overview.problems.map((problem) => problem.deployment));
  /** @param {OverviewDeployment} deployment */
  const isTroubled = ({ status, services }) =>
    named.has(status.name) ||
    services.some((it) => it.replicas.some((one) => ["warn", "bad"].includes(replicaTone(one))));
  const troubled = overview.deployments.filter(isTroubled);
  const others = filter("show") ? [] : overview.deployments.filter((it) => !troubled.includes(it));
  const rows = [...troubled, ...others].map((it) => row(it, overview.problems)).filter(Boolean);
  return rows.length > 0 ? rows : empty("No deployment matches the filter");
}

/**
 * @param {OverviewDeployment} deployment
 * @param {Problem[]} problems
 */
function row(deployment, problems) {
  const { status } = deployment;
  const hasFailed = problems.some(
    (it) => it.kind === "rollout_failed" && it.subject === status.name,
  );
  const shown = deployment.services.filter((it) => matches(`${status.name}/${it.name}`, it.image));
  if (shown.length === 0 && !matches(status.name)) return null;
  return h(
    "article.deployment",
    { key: status.name, "data-deployment": status.name },
    h(
      "div",
      {},
      h("h3", {}, link(to.deployment(status.name), status.name)),
      h("p", {}, badge(status.state ?? status.status), note(`rev ${status.applied_revision}`)),
      hasFailed && h("p", {}, badge("rollout_failed", "bad")),
    ),
    h(
      "div",
      {},
      services(deployment, shown, "brief", problems),
      rollout(status),
      moves(status.moves),
      survivalLine(status),
    ),
  );
}

/** @param {OverviewView} overview */
function nodes({ nodes }) {
  const usage = readUsage({ of: "nodes", minutes: 1 }, { everyMs: 30_000 });
  const items = nodes.map(({ name, status, is_leader, replicas, conditions = [] }) => {
    // Conditions replace the word "ready", which they contradict.
    const remarks = status === "ready" ? conditions.map((it) => badge(it, "warn")) : [];
    const details = [replicas !== undefined && count(replicas, "replica"), is_leader && "leader"];
    const gauges = nodeGauges(usage, name, "share");
    return h(
      "li",
      { key: name, "data-node": name, "data-state": status },
      link(to.node(name), name),
      note(details.filter(Boolean).join(" · ")),
      remarks.length > 0 ? remarks : badge(status),
      Object.values(gauges).some(Boolean) && facts(gauges),
    );
  });
  return section("Nodes", h("ul.nodes", {}, items));
}
