// The moves of services with their data: those in progress, and those that have just failed.

/** @import { MoveProgressView, OperationView } from "jaco-api" */
import { h } from "./dom.js";
import { bytes, duration } from "./format.js";
import { note, prose } from "./parts.js";

/** @type {Record<string, string | undefined>} */
const ACTIVITIES = {
  waiting: "preparing",
  filling: "copying the data",
  stopping: "stopping the services",
  finishing: "sending the last changes",
  switched: "switching to the new node",
};

/** @param {OperationView[]} [operations] */
export function moves(operations = []) {
  return operations.map((operation) => (operation.ended ? failed(operation) : open(operation)));
}

/** @param {OperationView} operation */
function open(operation) {
  const { id, group, phase, move } = operation;
  const cause = move?.waiting_for;
  const progress = cause ? null : move?.progress;
  const activity = cause ? `waiting for ${cause}` : (ACTIVITIES[phase] ?? phase);
  return h(
    "div.rollout",
    { key: `move ${id}`, "data-tone": "busy", "data-move": group },
    h("strong", {}, `Moving ${route(operation)}`),
    progress &&
      h("progress", {
        max: progress.total_bytes || 1,
        value: progress.done_bytes,
        "aria-label": `Move of ${group}`,
      }),
    note(progress ? figures(progress) : prose(activity)),
  );
}

/** @param {OperationView} operation */
function failed(operation) {
  const { id, group, error } = operation;
  return h(
    "div.rollout",
    { key: `move ${id}`, "data-tone": "warn", "data-move": group },
    h("strong", {}, `Could not move ${route(operation)}`),
    note(prose(error?.message)),
  );
}

/** @param {OperationView} operation */
function route({ group, node, move }) {
  return `${group} from ${move?.from ?? "its node"} to ${node}`;
}

/** @param {MoveProgressView} progress */
function figures({ pass, done_bytes, total_bytes, bytes_per_second }) {
  const parts = [`${bytes(done_bytes)} of ${bytes(total_bytes)}`];
  if (pass > 1) parts.unshift(`pass ${pass}`);
  if (bytes_per_second > 0 && done_bytes < total_bytes) {
    const leftMs = ((total_bytes - done_bytes) / bytes_per_second) * 1000;
    parts.push(`${bytes(bytes_per_second)}/s`, `${duration(leftMs, Math.ceil)} left`);
  }
  return parts.join(" · ");
}
