// The revisions of a deployment, and the differences between two of them.

/** @import { DeployBackupView, FieldChange, OverviewView, RevisionView } from "jaco-api" */
/** @import { Resource } from "./live.js" */
import { filter, filtered } from "./address.js";
import { withQuery } from "./api.js";
import { rollout } from "./blocks.js";
import { deploymentHeading, noDeployment } from "./deployment.js";
import { h } from "./dom.js";
import { version } from "./follows.js";
import { shell } from "./format.js";
import { read } from "./live.js";
import { ago, badge, commands, empty, exactly, loaded, note, prose, section } from "./parts.js";
import { choice, table } from "./table.js";

/** Revisions never change. */
const SELDOM_MS = 3_600_000;

/**
 * @param {OverviewView} overview
 * @param {string} name
 */
export function historyView(overview, name) {
  const deployment = overview.deployments.find((it) => it.status.name === name);
  if (!deployment) return noDeployment(name);
  const base = `/v1/deployments/${encodeURIComponent(name)}`;
  const history = /** @type {Resource<RevisionView[]>} */ (
    read(`${base}/history`, { version: overview, everyMs: 60_000 })
  );
  const all = history.data ?? [];
  const named = (/** @type {string} */ key) => all.find((it) => `${it.revision}` === filter(key));
  const to = named("to") ?? all[0];
  const from = named("from") ?? (to && all[all.indexOf(to) + 1]);
  const earlier = to && wayBack(all, to);
  const list = loaded(history, () => revisions(all, to));
  return [
    deploymentHeading(deployment),
    h(
      "div.halves",
      {},
      section("Revisions", [rollout(deployment.status), list]),
      to && differences(base, all, from, to),
    ),
    commands({
      "With the hidden values":
        from && to && shell`jaco diff ${name}@${from.revision} ${name}@${to.revision}`,
      "Compare with this directory": "jaco diff",
      [`Go back to revision ${earlier?.revision}`]:
        earlier && shell`jaco rollback --to ${earlier.revision} ${name}`,
      ...Object.fromEntries(
        all.map((it) => [`Undo revision ${it.revision}, with its data`, it.undo ?? undefined]),
      ),
    }),
  ];
}

/**
 * Returns the revision that the user has selected, or for the current one the last that nothing
 * speaks against.
 * @param {RevisionView[]} all Newest first.
 * @param {RevisionView} selected
 */
export function wayBack(all, selected) {
  /** @param {RevisionView} revision */
  const hasFailed = ({ failure, state }) =>
    Boolean(failure) || state === "failed" || state === "rolled_back";
  if (selected !== all[0]) return hasFailed(selected) ? undefined : selected;
  // The way back has just been taken, and the revision before it is the one that was left.
  if (selected.restored_from && !hasFailed(selected)) return undefined;
  /** @param {RevisionView} it */
  const wasUndone = (it) =>
    all.some(
      ({ revision, restored_from }) =>
        restored_from && restored_from < it.revision && it.revision < revision,
    );
  return all.slice(1).find((it) => !hasFailed(it) && !wasUndone(it));
}

/**
 * @param {RevisionView[]} all
 * @param {RevisionView | undefined} shown
 */
function revisions(all, shown) {
  return table(all, (it) => String(it.revision), {
    Revision: (it) => {
      const href = filtered({ from: "", to: it.revision });
      return h("a", { href, "aria-current": it === shown && "true" }, `Revision ${it.revision}`);
    },
    State: (it) => badge(it.state ?? it.status),
    Change: ({ changes, summary, commit, failure, backup }) => [
      changes?.join("; ") ?? summary,
      commit && note("commit ", version(commit)),
      failure?.message && note(prose(failure.message)),
      backup && backupNotes(backup),
    ],
    Applied: (it) => [ago(it.applied_at), note(`by ${it.identity}`)],
  });
}

/** @param {DeployBackupView} backup */
function backupNotes({ state, time, reason, left_out = [] }) {
  const lead = state === "stored" ? "Backup before it" : `Backup ${state}`;
  return [
    note(lead, time && [", of ", exactly(time)], reason && [", because ", prose(reason)]),
    left_out.map((it) => note(`without ${it.services.join(", ")}, because `, prose(it.reason))),
  ];
}

/**
 * @param {string} base
 * @param {RevisionView[]} all
 * @param {RevisionView | undefined} from Without it, everything is new.
 * @param {RevisionView} to
 */
function differences(base, all, from, to) {
  const path = withQuery(`${base}/changes`, { from: from?.revision, to: to.revision });
  const changes = /** @type {Resource<FieldChange[]>} */ (read(path, { everyMs: SELDOM_MS }));
  const body = loaded(changes, (fields) =>
    fields.length > 0 ? h("dl.diff", {}, fields.map(field)) : empty("No differences"),
  );
  const options = new Map(all.map((it) => [String(it.revision), `Revision ${it.revision}`]));
  const older = choice(
    "from",
    "Compare from",
    from ? [...options] : [["", "Nothing"], ...options],
    String(from?.revision ?? ""),
  );
  const newer = choice("to", "Compare to", [...options], String(to.revision));
  return section("Differences", body, h("div.range", {}, older, note("to"), newer));
}

/** @param {FieldChange} change */
function field({ field, change, from, to }) {
  const isHidden = typeof (from ?? to) !== "string";
  return h(
    "div",
    { key: field },
    h("dt", {}, h("code", {}, field), note(change, isHidden && ", value hidden")),
    h(
      "dd",
      {},
      typeof from === "string" && h("del.del", {}, from),
      typeof to === "string" && h("ins.add", {}, to),
    ),
  );
}
