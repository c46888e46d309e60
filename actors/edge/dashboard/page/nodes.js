// The list of nodes, and the view of one node.

/** @import { NodeView, NodesView, OverviewView } from "jaco-api" */
/** @import { Resource } from "./live.js" */
import { to } from "./address.js";
import { h } from "./dom.js";
import { entrySection } from "./entry.js";
import { bytes, count, shell } from "./format.js";
import { read } from "./live.js";
import { moves } from "./moves.js";
import {
  ago,
  badge,
  commands,
  empty,
  facts,
  gauge,
  heading,
  link,
  loaded,
  note,
  section,
} from "./parts.js";
import { diagnosis, problems } from "./problems.js";
import { replicaTable } from "./replicas.js";
import { standbys } from "./standbys.js";
import { table } from "./table.js";
import { nodeCharts, nodeGauges, nodesCharts, readUsage, serviceCharts } from "./usage.js";

/** @param {OverviewView} overview */
function readNodes(overview) {
  return /** @type {Resource<NodesView>} */ (read("/v1/nodes", { version: overview }));
}

/** @param {OverviewView} overview */
export function nodesView(overview) {
  const names = overview.nodes.map((it) => it.name);
  const usage = readUsage({ of: "nodes", minutes: 1 });
  const gauges = (/** @type {NodeView} */ node) => nodeGauges(usage, node.hostname, "bytes");
  const list = loaded(readNodes(overview), ({ nodes }) =>
    table(nodes, (it) => it.hostname, {
      Node: (it) => [link(to.node(it.hostname), it.hostname), note(it.address)],
      State: (it) => [states(it), it.down_since && note(ago(it.down_since))],
      Role: (it) => role(overview, it),
      Replicas: (it) => it.replicas,
      CPU: (it) => gauges(it).CPU,
      Memory: (it) => gauges(it).Memory,
      Disk: (it) => gauges(it).Disk,
      Reserved: reservations,
      Version: (it) => it.version,
      Labels: labels,
    }),
  );
  return [
    heading("Nodes", { below: `As seen by ${overview.node}` }),
    problems(overview.problems.filter((it) => !it.deployment && names.includes(it.subject))),
    h("div.panel", {}, list),
    entrySection(overview),
    nodesCharts(),
    commands({
      "Quorum and leader": "jaco cluster status",
      "Add a node": "jaco node add ssh://HOST",
    }),
  ];
}

/**
 * @param {OverviewView} overview
 * @param {string} name
 */
export function nodeView(overview, name) {
  const all = readNodes(overview);
  const node = all.data?.nodes.find((it) => it.hostname === name);
  const top = heading(name, {
    above: link("#/nodes", "Nodes"),
    beside: node && states(node),
    actions: node && link(to.disk(name), "What fills the disk?"),
  });
  const missing = () => empty("No such node", "It may have been removed.");
  if (!node) return [top, h("div.panel", {}, loaded(all, missing))];
  const details = facts({
    Role: role(overview, node),
    Address: node.address && h("code", {}, node.address),
    "Mesh address": node.wireguard?.address && h("code", {}, node.wireguard.address),
    Replicas: replicaCount(overview, node),
    "CPU reserved": cpu(node),
    "Memory reserved": memory(node),
    Platform: `${node.platform.os}/${node.platform.arch}`,
    Version: node.version,
    Docker: node.engine_version || "unreachable",
    Labels: labels(node),
  });
  return [
    top,
    problems(overview.problems.filter((it) => !it.deployment && it.subject === name)),
    movesOf(overview, name),
    nodeCharts(name),
    h("div.board", {}, diagnosis({ node: name }, overview), section("Details", details)),
    serviceCharts("Use by service", overview, { node: name }),
    replicaTable({ node: name }, overview),
    standbysOf(overview, name),
    commands({
      "Move its replicas away": shell`jaco node drain ${name}`,
      "Move them with their data": shell`jaco node drain ${name} --with-data`,
      "Place nothing new on it": node.schedulable && shell`jaco node cordon ${name}`,
      "Use it again": !node.schedulable && shell`jaco node uncordon ${name}`,
    }),
  ];
}

/**
 * @param {OverviewView} overview
 * @param {string} name
 */
function movesOf({ deployments }, name) {
  const all = deployments.flatMap(({ status }) => status.moves ?? []);
  const own = all.filter(({ node, move }) => node === name || move?.from === name);
  return own.length > 0 && section("Moves", moves(own));
}

/**
 * @param {OverviewView} overview
 * @param {string} name
 */
function standbysOf({ deployments }, name) {
  const all = deployments.flatMap(({ status }) => status.standbys ?? []);
  return standbys(all.filter(({ node, primary }) => node === name || primary === name));
}

/** @param {NodeView} node */
function states({ status, conditions = [], schedulable, wireguard }) {
  const path = wireguard?.path ?? "ok";
  const all = new Set(conditions);
  if (!schedulable) all.add("cordoned");
  if (path !== "ok") all.add(`mesh ${path}`);
  return [badge(status), [...all].map((condition) => badge(condition, "warn"))];
}

/**
 * @param {OverviewView} overview
 * @param {NodeView} node
 */
function role({ nodes }, { hostname, suffrage }) {
  return nodes.some((it) => it.is_leader && it.name === hostname) ? "leader" : suffrage;
}

/**
 * Accounts for all rows in the table of the node's replicas, which also has those that have ended.
 * @param {OverviewView} overview
 * @param {NodeView} node
 */
function replicaCount({ deployments, nodes }, { hostname, replicas }) {
  const counted = nodes.find(({ name }) => name === hostname)?.replicas ?? replicas;
  const all = deployments.flatMap(({ services }) => services).flatMap(({ replicas }) => replicas);
  const ended = all.filter(({ host }) => host === hostname).length - counted;
  return ended > 0 ? `${counted}, and ${ended} ended` : counted;
}

/** @param {NodeView} node */
function reservations({ reserved: { cpus, memory_bytes } }) {
  const parts = [cpus > 0 && count(cpus, "CPU"), memory_bytes > 0 && bytes(memory_bytes)];
  return parts.filter(Boolean).join(", ") || "nothing";
}

/** @param {NodeView} node */
function cpu({ reserved, capacity }) {
  return gauge(`${reserved.cpus} of ${capacity.cpus}`, reserved.cpus / capacity.cpus);
}

/** @param {NodeView} node */
function memory({ reserved, capacity }) {
  const [used, total] = [reserved.memory_bytes, capacity.memory_bytes];
  return gauge(`${bytes(used)} of ${bytes(total)}`, used / total);
}

/** @param {NodeView} node */
function labels(node) {
  const all = Object.entries(node.labels);
  return all.length > 0 && all.map(([key, value]) => h("code.label", {}, `${key}=${value}`));
}
