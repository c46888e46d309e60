// The data groups of a deployment, each with its last backup, and the backup of the cluster.

/** @import { OverviewGroup, OverviewView } from "jaco-api" */
import { to } from "./address.js";
import { h } from "./dom.js";
import { bytes, duration, relative } from "./format.js";
import { ago, backupTime, badge, exactly, facts, link, note, prose, section } from "./parts.js";
import { groupArgument } from "./standbys.js";
import { table } from "./table.js";

/** @param {OverviewGroup[]} groups */
export function backups(groups) {
  if (groups.length === 0) return null;
  const list = table(groups, (it) => it.name, {
    Data: ({ name, parts, last_size }) => [
      groupArgument(name),
      note(parts.join(", "), last_size ? ` · ${bytes(last_size)}` : null),
    ],
    "Saved until": savedUntil,
    "Way back": wayBack,
    "Next backup": nextBackup,
    Target: targetOf,
  });
  return section("Backups", list);
}

/**
 * A frequent backup that finds no change stores nothing, so the last stored one may be older.
 * @param {OverviewGroup} group
 */
function savedUntil({ target, frequent, last_backup, last_local_backup }) {
  if (!target && last_local_backup) return backupTime(last_local_backup);
  const times = [frequent?.saved_until, last_backup].filter((it) => typeof it === "string");
  const latest = times.sort().at(-1);
  return latest ? backupTime(latest) : target && "no backup yet";
}

/** @param {OverviewGroup} group */
function wayBack({ name, target, frequent, last_local_backup }) {
  const [deployment = "", data] = name.split("/");
  const choose = link(to.backups(deployment, data), "Choose a time");
  if (target) return [choose, frequent?.oldest && note("from ", exactly(frequent.oldest), " on")];
  const advice = note(prose("To outlast its host, add `x-jaco: {backup: {to: NAME}}`."));
  if (!last_local_backup) return [badge("not backed up", "warn"), advice];
  return [choose, " ", badge("only on its host", "warn"), advice];
}

/** @param {OverviewGroup} group */
function nextBackup({ frequent, next_backup, operation, phase }) {
  const progress = phase && [badge(phase, "busy"), note(operation)];
  if (!frequent) return progress || ago(next_backup);
  const { obstacle, every_ms, stretched_to_ms } = frequent;
  const interval = obstacle
    ? [badge("interrupted", "warn"), note(prose(obstacle.message))]
    : `every ${duration(stretched_to_ms ?? every_ms, Math.ceil)}`;
  const scheduled = next_backup && note(`and a scheduled one ${relative(next_backup)}`);
  return progress || [interval, !obstacle && scheduled];
}

/** @param {OverviewGroup} group */
export function targetOf({ target, target_node }) {
  return [target, target_node && note("a directory of ", link(to.node(target_node), target_node))];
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
    "Last backup": backup.last_backup
      ? backupTime(backup.last_backup)
      : badge("not backed up", "warn"),
    Schedule: schedules.length > 0 ? schedules : "none",
  });
  return section("Cluster backup", details);
}
