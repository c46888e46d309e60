// The standbys of data groups, each with its age and its way of taking over.

/** @import { StandbyView } from "jaco-api" */
/** @import { Tone } from "./parts.js" */
import { to } from "./address.js";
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
  return section("Standbys", list);
}

/** @param {StandbyView} standby */
function progress({ state, reason }) {
  if (!reason) return badge(state, TONES[state]);
  return [badge(state === "current" ? "not updated" : state, "warn"), note(prose(reason))];
}

/** @param {StandbyView} standby */
function age(standby) {
  const { state, age_ms, filled_percent, held_back, written_files = [] } = standby;
  const { follows_log, log_age_ms, log_off } = standby;
  if (state === "absent") return null;
  if (state === "filling") {
    return typeof filled_percent === "number" ? `${filled_percent} % copied` : null;
  }
  return [
    typeof age_ms === "number" ? duration(age_ms) : "unknown",
    typeof log_age_ms === "number" && note(`The database is ${duration(log_age_ms)} old.`),
    held_back && note(prose(held_back)),
    follows_log && note("The log is copied each second."),
    log_off && note(prose(`The log is not copied: ${log_off}`)),
    written_files.length > 0 && note(`It lacks the changes to ${written_files.join(", ")}.`),
  ];
}

/** @param {StandbyView} standby */
function takeover({ group, state, failover, auto_off }) {
  if (state === "absent" || state === "filling") return "not yet";
  if (failover === "auto" && !auto_off) return "by itself";
  const command = prose(`with \`jaco promote ${groupArgument(group)}\``);
  return [command, auto_off && note(prose(`\`auto\` is off: ${auto_off}`))];
}
