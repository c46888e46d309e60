// The data groups of a deployment, each with its last backup, and the backup of the cluster.

/** @import { OverviewGroup, OverviewView } from "jaco-api" */
import { h } from "./dom.js";
import { bytes, duration } from "./format.js";
import { ago, badge, facts, note, prose, section } from "./parts.js";
import { table } from "./table.js";

/** @param {OverviewGroup[]} groups */
export function backups(groups) {
  if (groups.length === 0) return null;
  const hasFrequent = groups.some((it) => it.frequent);
  const list = table(groups, (it) => it.name, {
    Data: (it) => [it.name, note(it.parts.join(", "))],
    "Last backup": lastBackup,
    ...(hasFrequent ? { "Can go back": range } : {}),
    "Next backup": (it) => ago(it.next_backup),
    Target: (it) => it.target,
    "In progress": (it) => it.phase && [badge(it.phase, "busy"), note(it.operation)],
  });
  return section("Backups", list);
}

/** @param {OverviewGroup} group */
function lastBackup({ target, last_backup, last_size }) {
  const last = last_backup && [ago(last_backup), note(bytes(last_size ?? 0))];
  if (target) return last || "none yet";
  return [last, badge("not backed up", "warn"), note(prose("Add `x-jaco: {backup: {to: NAME}}`."))];
}

/** @param {OverviewGroup} group */
function range({ frequent }) {
  if (!frequent) return null;
  const { oldest, saved_until, obstacle, every_ms, stretched_to_ms } = frequent;
  const times = oldest ? ["from ", ago(oldest), " to ", ago(saved_until)] : "none yet";
  if (obstacle) return [times, badge("interrupted", "warn"), note(prose(obstacle.message))];
  return [times, note(`every ${duration(stretched_to_ms ?? every_ms)}`)];
}

/** @param {OverviewView} overview */
export function clusterBackup({ backup }) {
  if (!backup) return null;
  const schedules = backup.schedules.map(({ host, cluster_wide, schedule, error }) =>
    h(
      "p",
      {},
      h("code", {}, schedule),
      !cluster_wide && note(` on ${host}`),
      error && [" ", badge("failed")],
    ),
  );
  const details = facts({
    "Last backup": ago(backup.last_backup) ?? badge("not backed up", "warn"),
    Schedule: schedules.length > 0 ? schedules : "none",
  });
  return section("Cluster backup", details);
}
