// The end of the log of a replica that fails.

/** @import { LogEvent, OverviewDeployment, OverviewReplica, OverviewView } from "jaco-api" */
/** @import { Problem } from "jaco-api" */
/** @import { Resource } from "./live.js" */
import { to } from "./address.js";
import { lines } from "./api.js";
import { h } from "./dom.js";
import { read } from "./live.js";
import { plainText } from "./log-stream.js";
import { link } from "./parts.js";

/** The errors for which a container's own output may have the reason. */
const CODES = [
  "container_exited",
  "hook_failed",
  "restart_exhausted",
  "start_timeout",
  "unhealthy",
];

const SERVICE_PROBLEMS = ["service_down", "oom_killed", "service_degraded", "job_failed"];
const EXCERPT_LINES = 3;

/**
 * The log of a replica or an instance, and the time of the crash at which it is cut.
 * @typedef {{ replica: string, target: string, until?: number }} Source
 */

/**
 * Returns the log that may explain the trouble of a replica, if it has any. After a crash, the end of
 * the log belongs to a later start or to another container.
 * @param {Pick<OverviewReplica, "id" | "code" | "crashes">} replica
 * @returns {Source | undefined}
 */
export function sourceOf({ id, code, crashes }) {
  if (crashes) return { replica: id, target: crashes.instance, until: crashes.last_at_ms };
  return CODES.includes(code ?? "") ? { replica: id, target: id } : undefined;
}

/**
 * Reads the last lines now and then. A stream for each replica would use up the few connections
 * that a browser opens to one server.
 * @param {Source} source
 * @param {number} tail
 */
export function readLastLines({ target, until }, tail) {
  // The container of a crash may have been removed since.
  const request = { targets: [target], tail, ...(until && { until, history: {} }) };
  /** @type {(path: string, signal: AbortSignal) => Promise<string[]>} */
  const fetcher = async (path, signal) => {
    const texts = [];
    for await (const item of lines(path, signal, request)) {
      const event = /** @type {LogEvent} */ (item);
      if (event === "end") continue;
      if ("line" in event) texts.push(plainText(event.line.line.line));
      if ("history_line" in event) texts.push(plainText(event.history_line.line.line));
    }
    // The tail applies to each of the replica's containers.
    return texts.slice(-tail);
  };
  const key = `last ${tail} lines of ${target} until ${until}`;
  return /** @type {Resource<string[]>} */ (read("/v1/logs/stream", { key, fetcher }));
}

/**
 * Returns for each problem the last lines of the replica that has caused it. There are none if the
 * replica has printed nothing, if the caller may not read its log, or if an earlier problem has them.
 * @param {Problem[]} problems
 * @param {OverviewView} overview
 */
export function excerptsFor(problems, { deployments }) {
  const shown = new Set();
  return problems.map((problem) => {
    const deployment = deployments.find(({ status }) => status.name === problem.deployment);
    if (!deployment) return null;
    const isRollout = problem.kind === "rollout_failed";
    const cause = isRollout ? causeOfRollout(deployment) : causeOfService(problem, deployment);
    if (!cause || shown.has(cause.replica)) return null;
    const { data = [] } = readLastLines(cause, EXCERPT_LINES);
    if (data.length === 0) return null;
    shown.add(cause.replica);
    const log = link(to.logs(cause.target), cause.target);
    const title = h("p.note", {}, "Last lines of ", log, cause.until ? " before its crash" : "");
    return h("div.excerpt", {}, title, output(data));
  });
}

/**
 * @param {Problem} problem
 * @param {OverviewDeployment} deployment
 */
function causeOfService({ kind, subject }, { status, services }) {
  if (!SERVICE_PROBLEMS.includes(kind)) return undefined;
  const service = services.find(({ name }) => subject === `${status.name}/${name}`);
  const replicas = service?.replicas ?? [];
  // A replica that has an error, or is in a crash loop, comes before one that has crashed once.
  return [...replicas.filter(({ code }) => code), ...replicas].map(sourceOf).find(Boolean);
}

/**
 * After a rollback the replica runs another container, so this names the instance that has failed.
 * @param {OverviewDeployment} deployment
 * @returns {Source | undefined}
 */
function causeOfRollout({ status: { failure = {} } }) {
  const { replica, instance, code = "" } = failure;
  return replica && instance && CODES.includes(code) ? { replica, target: instance } : undefined;
}

/** @param {string[]} texts */
export function output(texts) {
  return h(
    "div.output",
    {},
    texts.map((text) => h("p", {}, text)),
  );
}

/**
 * Returns true for a hint that only says how to see the last lines.
 * @param {string} hint
 */
export function leadsToLastLines(hint) {
  return /^`jaco logs [^`]+` shows its last output$/.test(hint);
}
