// The way back from a mistake: the times that the backups cover, and the commands for a chosen one.

/** @import { DataGroupsView, DataGroupView, OverviewGroup, OverviewView, RecoveryPointsView } from "jaco-api" */
/** @import { Resource } from "../live.js" */
import { filter, time } from "../address.js";
import { get, withQuery } from "../api.js";
import { targetOf } from "../backups.js";
import { deploymentHeading, noDeployment } from "../deployment.js";
import { h } from "../dom.js";
import { shell } from "../format.js";
import { read } from "../live.js";
import { commands, empty, facts, loaded, note, section } from "../parts.js";
import { choice } from "../table.js";
import { chosenTime } from "./chosen.js";
import { recoveryTimes } from "./times.js";

/**
 * The data that a command names: that of one service, or all of a project's group.
 * @typedef {object} Subject
 * @property {string} key Its name in the address, such as `db`, `db@1` or `@project`.
 * @property {string} label
 * @property {string} argument Its name in a command, such as `shop/db` or `shop/`.
 * @property {string | undefined} service Missing for all of a project's group.
 * @property {DataGroupView} group
 */

const PROJECT = "@project";
/** A node starts a container to list the backups, so the page asks only when there may be new ones. */
const SELDOM_MS = 3_600_000;
/** The list may have to wait for other readers of backups, and then for the target. */
const LIST_TIMEOUT_MS = 180_000;

/**
 * @param {OverviewView} overview
 * @param {string} name
 */
export function recoveryView(overview, name) {
  const deployment = overview.deployments.find((it) => it.status.name === name);
  if (!deployment) return noDeployment(name);
  const path = `/v1/deployments/${encodeURIComponent(name)}`;
  const groups = /** @type {Resource<DataGroupsView>} */ (
    read(`${path}/data-groups`, { version: deployment.status.revision, everyMs: 60_000 })
  );
  const backedUp = groups.data?.groups.filter((it) => it.target || it.has_local_backups) ?? [];
  const all = backedUp.flatMap((group) => subjectsOf(name, group, backedUp.length === 1));
  const subject =
    all.find(({ key }) => key === filter("data")) ??
    all.find(({ group }) => group.service === filter("data")) ??
    all[0];
  if (!subject) {
    const advice =
      "Add `x-jaco: {backup: {to: NAME}}`. A standby copies each deletion, so it cannot undo one.";
    const nothing = loaded(groups, () => empty("Nothing is backed up", advice));
    return [deploymentHeading(deployment), h("div.panel", {}, nothing)];
  }
  const at = Math.floor((time("at") ?? 0) / 1000) * 1000 || undefined;
  const status = deployment.data?.find((it) => it.name === subject.group.group);
  const points = readPoints(path, subject, at, status);
  const options = new Map(all.map(({ key, label }) => [key, label]));
  const which = all.length > 1 && choice("data", "Data", [...options], subject.key);
  const local = ["@local", note("on the host of the data, and lost with it")];
  const target = subject.group.target ? status && targetOf(status) : local;
  const where = facts({ Data: subject.label, Target: target });
  const times = loaded(points, (view) => recoveryTimes(view, subject, status));
  return [
    deploymentHeading(deployment),
    h(
      "div.halves.recovery",
      {},
      section("Go back to a time", chosenTime(points, subject, at), which),
      section("What can be restored", [where, times]),
    ),
    commands({ "List the backups with their ids": shell`jaco volume backups ${name}/` }),
  ];
}

/**
 * @param {string} deployment
 * @param {DataGroupView} group
 * @param {boolean} isOnlyGroup
 * @returns {Subject[]}
 */
function subjectsOf(deployment, group, isOnlyGroup) {
  const { replica } = group;
  const services = group.services.map((service) => ({
    // As in the name of a group, the first replica has no number.
    key: replica && replica !== "0" ? `${service}@${replica}` : service,
    label: replica ? `${service}, replica ${replica}` : service,
    argument: `${deployment}/${service}`,
    service,
    group,
  }));
  if (group.service !== PROJECT) return services;
  const label = `${group.services.join(", ")} together`;
  // `shop/` would also restore the services that have backups of their own.
  const argument = isOnlyGroup ? `${deployment}/` : group.group;
  const whole = { key: PROJECT, label, argument, service: undefined, group };
  return services.length > 1 ? [whole, ...services] : services;
}

/**
 * @param {string} deploymentPath
 * @param {Subject} subject
 * @param {number | undefined} at
 * @param {OverviewGroup | undefined} status
 */
function readPoints(deploymentPath, { service = PROJECT, group }, at, status) {
  const path = withQuery(`${deploymentPath}/recovery-points`, { service, replica: group.replica });
  return /** @type {Resource<RecoveryPointsView>} */ (
    read(at ? `${path}&at=${at}` : path, {
      key: path,
      version: `${status?.last_backup} ${status?.frequent?.saved_until} ${status?.last_local_backup}`,
      pauseMs: 300,
      everyMs: SELDOM_MS,
      fetcher: (path, signal) => get(path, signal, LIST_TIMEOUT_MS),
    })
  );
}
