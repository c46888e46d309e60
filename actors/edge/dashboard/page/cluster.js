// Follows the overview of the cluster, on which every view builds.

/** @import { OverviewView, Problem } from "jaco-api" */
/** @import { Resource } from "./live.js" */
import { lines, NO_ANSWER } from "./api.js";
import { announce } from "./dom.js";
import { keep, redraw, sustain } from "./live.js";
import { titleOf } from "./problems.js";

/**
 * `isOpen` is true while the stream delivers, and `closedAt` is the time at which it last ended.
 * @typedef {Resource<OverviewView> & { isOpen: boolean, closedAt: number }} Cluster
 */

/** A connection that takes longer than this counts as interrupted. */
const PATIENCE_MS = 3000;

export function followCluster() {
  return keep("cluster", (owner) => {
    /** @type {Cluster} */
    const cluster = { isOpen: false, closedAt: 0 };
    sustain(cluster, owner, async (signal) => {
      const impatience = setTimeout(() => {
        if (cluster.isOpen || !cluster.data) return;
        cluster.fault ??= NO_ANSWER;
        redraw();
      }, PATIENCE_MS);
      try {
        for await (const item of lines("/v1/overview?watch=true", signal)) {
          const overview = /** @type {OverviewView} */ (item);
          if (cluster.data) announceChanges(cluster.data.problems, overview.problems);
          Object.assign(cluster, { data: overview, fault: undefined, isOpen: true });
          redraw();
        }
      } finally {
        clearTimeout(impatience);
        if (cluster.isOpen) Object.assign(cluster, { isOpen: false, closedAt: Date.now() });
        redraw();
      }
      throw new Error("the stream has ended");
    });
    return cluster;
  });
}

/**
 * Announces new problems and the end of the last one, but no other change.
 * @param {Problem[]} before
 * @param {Problem[]} after
 */
function announceChanges(before, after) {
  const nameOf = (/** @type {Problem} */ problem) => `${titleOf(problem)}: ${problem.subject}`;
  const known = new Set(before.map(nameOf));
  const [first, ...others] = after.map(nameOf).filter((name) => !known.has(name));
  if (first) announce(others.length > 0 ? `${first}, and ${others.length} more.` : `${first}.`);
  else if (before.length > 0 && after.length === 0) announce("All problems have ended.");
}
