// The line that says whether a deployment would survive the loss of a host.

/** @import { DeploymentRow, StandbyView } from "jaco-api" */
import { h } from "./dom.js";
import { note, prose } from "./parts.js";

/** @param {DeploymentRow} status */
export function survivalLine({ survival, standbys = [] }) {
  if (!survival) return null;
  const { survives, summary, hint, risks_commits = false } = survival;
  return h(
    "p.survival",
    { "data-survives": String(survives) },
    prose(survives ? summary + lostTime(standbys, risks_commits) : summary),
    hint && note(prose(` (${hint})`)),
  );
}

/**
 * A loss may come at the worst moment, so the highest age of the last hour counts.
 * @param {StandbyView[]} standbys
 * @param {boolean} risksCommits
 */
function lostTime(standbys, risksCommits) {
  if (standbys.length === 0) return "";
  const lagging = standbys.filter(({ sync }) => !sync?.in_sync || sync.has_other_files);
  if (lagging.length === 0) return risksCommits ? "" : ", loses no commit";
  const ages = lagging.flatMap(({ age_ms, worst_age_ms }) => [
    age_ms ?? Infinity,
    worst_age_ms ?? 0,
  ]);
  const oldest = Math.max(...ages);
  if (oldest === Infinity) return ", with data of unknown age";
  const time = `about ${Math.max(1, Math.ceil(oldest / 1000))}s`;
  const keepsCommits = !risksCommits && standbys.every(({ sync }) => sync?.in_sync);
  return keepsCommits ? `, loses no commit, but ${time} of other files` : `, loses ${time}`;
}

/**
 * Returns true if a deployment has `standby: auto` or `sync`, and would still not survive.
 * @param {DeploymentRow} status
 */
export function isUnprotected({ survival, standbys = [] }) {
  return survival?.survives === false && standbys.some(({ failover }) => failover !== "manual");
}
