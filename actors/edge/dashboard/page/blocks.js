// The services of a deployment with a block for each replica, and the progress of its rollout.

/** @import { DeploymentRow, OverviewDeployment, OverviewReplica, OverviewService } from "jaco-api" */
/** @import { Problem } from "jaco-api" */
/** @import { Tone } from "./parts.js" */
import { to } from "./address.js";
import { h } from "./dom.js";
import { words } from "./format.js";
import { keep, redraw } from "./live.js";
import { badge, glyph, note, toneOf } from "./parts.js";
import { serviceBadge } from "./problems.js";

/** @type {[Tone, string][]} */
const LEGEND = [
  ["ok", "running"],
  ["busy", "starting or stopping"],
  ["waiting", "waiting"],
  ["warn", "degraded, stuck or crashing"],
  ["bad", "failed or lost"],
  ["done", "completed"],
];

/**
 * Returns the tone of the state, unless an error keeps the replica from getting further, or it has
 * not recovered from a crash.
 * @param {Pick<OverviewReplica, "state" | "code" | "crashes">} replica
 * @returns {Tone}
 */
export function replicaTone({ state, code, crashes }) {
  if (state === "running" && crashes) return "warn";
  const isStarting = ["pending", "pulling", "starting"].includes(state);
  return isStarting && code && code !== "depends_on_unmet" ? "warn" : toneOf(state);
}

/** @param {Pick<OverviewReplica, "state" | "code" | "crashes">} replica */
export function replicaBadge(replica) {
  const isBetweenCrashes = replica.state === "running" && replica.crashes?.is_loop;
  return badge(isBetweenCrashes ? "crash_loop" : replica.state, replicaTone(replica));
}

/**
 * The blocks of a deployment are one tab stop; the arrow keys move among them.
 * @param {OverviewDeployment} deployment
 * @param {OverviewService[]} shown
 * @param {"brief" | "detailed"} form
 * @param {Problem[]} problems
 */
export function services({ status }, shown, form, problems) {
  const focus = keep(`blocks ${status.name}`, () => ({ key: "" }));
  const keys = shown.flatMap((service) => service.replicas.map(keyOf));
  const stop = keys.includes(focus.key) ? focus.key : keys[0];
  const items = shown.map((service) => {
    const newest = Math.max(...service.replicas.map((replica) => replica.revision));
    const isRolling = Boolean(status.rollout) && newest === status.applied_revision;
    const blocks = service.replicas.map((replica, index, all) => {
      const key = keyOf(replica, index, all);
      const isOld = isRolling && replica.ready && replica.revision < newest;
      const onfocus = () => {
        focus.key = key;
        redraw();
      };
      return h("a.block", { key, tabindex: key === stop ? 0 : -1, onfocus, ...of(replica, isOld) });
    });
    const problem = serviceBadge(problems, status.name, service.name);
    return h(
      "li",
      { key: service.name, "data-service": service.name },
      h("p", {}, h("strong", {}, service.name), " ", note(tally(status, service)), " ", problem),
      h("div.blocks", {}, blocks),
      form === "detailed" && h("code.image", {}, service.image),
    );
  });
  const label = `Services of ${status.name}. The arrow keys move among their replicas.`;
  return h(`ul.services.${form}`, { "aria-label": label, onkeydown: move }, items);
}

/**
 * Identifies a block by its slot, so that it keeps the focus when its instance is replaced.
 * @param {OverviewReplica} replica
 * @param {number} index
 * @param {OverviewReplica[]} all
 */
function keyOf({ id, generation }, index, all) {
  return all[index - 1]?.id === id ? `${id}.g${generation}` : id;
}

/**
 * Returns the attributes that describe a replica.
 * @param {OverviewReplica} replica
 * @param {boolean} isOld
 */
function of(replica, isOld) {
  const { id, state, host, code, revision } = replica;
  const parts = [state, code && words(code), host && `on ${host}`, isOld && `revision ${revision}`];
  const label = `${id}: ${parts.filter(Boolean).join(", ")}`;
  return {
    href: to.replica(id),
    title: label,
    "aria-label": label,
    "data-replica": id,
    "data-state": state,
    "data-tone": replicaTone(replica),
    "data-old": isOld,
  };
}

/**
 * @param {DeploymentRow} status
 * @param {OverviewService} service
 */
function tally(status, { name, mode, replicas }) {
  if (status.stopped?.includes(name)) return "stopped";
  if (mode === "scheduled") return "scheduled";
  const slots = new Set(replicas.map((it) => it.id)).size;
  if (slots > 0 && replicas.every((it) => it.state === "completed")) return "completed";
  const ready = replicas.filter((it) => it.ready && !it.crashes?.is_loop);
  return `${new Set(ready.map((it) => it.id)).size}/${slots}`;
}

/** @param {KeyboardEvent} event */
function move(event) {
  if (event.altKey || event.ctrlKey || event.metaKey) return;
  const all = [.../** @type {Element} */ (event.currentTarget).querySelectorAll("a")];
  const current = /** @type {HTMLAnchorElement} */ (event.target);
  const index = all.indexOf(current);
  const column = all.filter((block) => block.offsetLeft === current.offsetLeft);
  /** @type {Record<string, HTMLElement | undefined>} */
  const targets = {
    ArrowLeft: all[index - 1],
    ArrowRight: all[index + 1],
    ArrowUp: column[column.indexOf(current) - 1],
    ArrowDown: column[column.indexOf(current) + 1],
    Home: all[0],
    End: all.at(-1),
  };
  if (!(event.key in targets)) return;
  event.preventDefault();
  targets[event.key]?.focus();
}

/** @param {DeploymentRow} status */
export function rollout({ name, revision, rollout }) {
  if (!rollout) return null;
  const { state, step, total } = rollout;
  const isPaused = state === "paused";
  return h(
    "div.rollout",
    { "data-tone": isPaused ? "warn" : "busy" },
    h("strong", {}, `${isPaused ? "Paused rollout of" : "Rolling out"} revision ${revision}`),
    h("progress", { max: total || 1, value: step, "aria-label": `Rollout of ${name}` }),
    note(`${step} of ${total} done`),
  );
}

export function legend() {
  const items = LEGEND.map(([tone, text]) => h("li", {}, glyph(tone), text));
  const old = h(
    "li",
    {},
    h("span.glyph", { "data-tone": "ok", "data-old": true }),
    "to be replaced",
  );
  return h("ul.legend", { "aria-label": "Legend" }, items, old);
}
