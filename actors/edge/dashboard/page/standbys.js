// The standbys of data groups, each with its age and its way of taking over.

/** @import { StandbyView, SyncView } from "jaco-api" */
/** @import { Tone } from "./parts.js" */
import { to } from "./address.js";
import { h } from "./dom.js";
import { duration } from "./format.js";
import { badge, link, note, prose, section } from "./parts.js";
import { table } from "./table.js";

/** @type {Record<string, Tone | undefined>} */
const TONES = { current: "ok", filling: "busy", stale: "warn", absent: "warn" };

/**
 * Returns the name of a data group in a command, which is `shop/` for that of a project.
 * @param {string} group
 */
export function groupArgument(group) {
  return group.replace(/\/@project$/, "/");
}

/** @param {StandbyView[]} [all] */
export function standbys(all = []) {
  if (all.length === 0) return null;
  const list = table(all, (standby) => standby.group, {
    Data: ({ group, primary }) => [group, primary && note(`on ${primary}`)],
    Standby: ({ node }) => (node ? link(to.node(node), node) : "none"),
    State: progress,
    Age: age,
    "Takes over": takeover,
  });
  const limit =
    "A standby covers the loss of a node. It copies each deletion too, so only a backup undoes one.";
  return section("Standbys", [list, h("p.remarks", {}, limit)]);
}

/** @param {StandbyView} standby */
function progress({ state, reason, sync }) {
  if (sync && state === "current") return [...syncState(sync), reason && note(prose(reason))];
  if (!reason) return badge(state, TONES[state]);
  return [badge(state === "current" ? "not updated" : state, "warn"), note(prose(reason))];
}

/** @param {SyncView} sync */
function syncState({ in_sync, commit_delay_us, reason, remedy }) {
  if (!in_sync) {
    const cause = remedy ? `${reason} (${remedy})` : reason;
    return [badge("not in sync", "warn"), cause && note(prose(cause))];
  }
  if (typeof commit_delay_us !== "number") return [badge("in sync", "ok")];
  return [badge("in sync", "ok"), note(`+${(commit_delay_us / 1000).toFixed(1)} ms a commit`)];
}

/** @param {StandbyView} standby */
function age(standby) {
  const { state, age_ms, filled_percent, held_back, written_files = [] } = standby;
  const { follows_log, log_age_ms, log_off, sync } = standby;
  if (state === "absent") return null;
  if (state === "filling") {
    return typeof filled_percent === "number" ? `${filled_percent} % copied` : null;
  }
  const files = typeof age_ms === "number" ? duration(age_ms, Math.ceil) : "unknown";
  const log =
    typeof log_age_ms === "number" && `The database is ${duration(log_age_ms, Math.ceil)} old.`;
  const ages = sync?.in_sync
    ? ["has each commit", sync.has_other_files && note(`Other files: ${files}`)]
    : [files, log && note(log)];
  return [
    ...ages,
    held_back && note(prose(held_back)),
    follows_log && !sync && note("The WAL is copied each second."),
    log_off && note(prose(`The WAL is not copied: ${log_off}`)),
    written_files.length > 0 && note(`It lacks the changes to ${written_files.join(", ")}.`),
  ];
}

/** @param {StandbyView} standby */
function takeover({ group, state, failover, auto_off, sync }) {
  if (state === "absent" || state === "filling") return "not yet";
  const isAutomatic = sync?.in_sync || (sync?.acts_as ?? failover) === "auto";
  if (isAutomatic && !auto_off) {
    return [
      "by itself",
      sync?.takeover_ms ? note(`in about ${duration(sync.takeover_ms, Math.ceil)}`) : null,
    ];
  }
  const command = prose(`with \`jaco promote ${groupArgument(group)}\``);
  return [command, auto_off && note(prose(`\`auto\` is off: ${auto_off}`))];
}
