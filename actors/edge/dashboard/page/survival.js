// The line that says whether a deployment would survive the loss of a host.

/** @import { DeploymentRow, StandbyView } from "jaco-api" */
import { h } from "./dom.js";
import { note, prose } from "./parts.js";

/** @param {DeploymentRow} status */
export function survivalLine({ survival, standbys = [] }) {
  if (!survival) return null;
  const { survives, summary, hint } = survival;
  return h(
    "p.survival",
    { "data-survives": String(survives) },
    prose(survives ? summary + lostTime(standbys) : summary),
    hint && note(prose(` (${hint})`)),
  );
}

/** @param {StandbyView[]} standbys */
function lostTime(standbys) {
  if (standbys.length === 0) return "";
  const lagging = standbys.filter(({ sync }) => !sync?.in_sync || sync.has_other_files);
  if (lagging.length === 0) return ", loses no commit";
  const oldest = Math.max(...lagging.map((standby) => standby.age_ms ?? Infinity));
  if (oldest === Infinity) return ", with data of unknown age";
  const time = `about ${Math.max(1, Math.ceil(oldest / 1000))}s`;
  const keepsCommits = standbys.every(({ sync }) => sync?.in_sync);
  return keepsCommits ? `, loses no commit, but ${time} of other files` : `, loses ${time}`;
}

/**
 * Returns true if a deployment has `standby: auto` or `sync`, and would still not survive.
 * @param {DeploymentRow} status
 */
export function isUnprotected({ survival, standbys = [] }) {
  return survival?.survives === false && standbys.some(({ failover }) => failover !== "manual");
}
