// The times to which data can be restored. Each is a link that chooses it.

/** @import { BackupRangeView, OverviewGroup, RecoveryPointsView } from "jaco-api" */
/** @import { Child } from "../dom.js" */
/** @import { Subject } from "./view.js" */
import { filtered } from "../address.js";
import { h } from "../dom.js";
import { count } from "../format.js";
import { empty, exactly, note } from "../parts.js";
import { paged } from "../table.js";
import { message } from "./chosen.js";

/**
 * @param {RecoveryPointsView} view
 * @param {Subject} subject
 * @param {OverviewGroup | undefined} status
 */
export function recoveryTimes({ backups, ranges, warnings }, subject, status) {
  const doubts = warnings.map((it) => h("p.outdated", {}, message(it)));
  if (backups.length + ranges.length === 0) return [doubts, empty("No backup yet")];
  const newest = [...backups, ...ranges.map((it) => it.to)].sort().at(-1) ?? "";
  const savedUntil = status?.frequent?.saved_until ?? "";
  const { rows, pager } = paged(backups.toReversed());
  return [
    doubts,
    h(
      "ul.recovery-times",
      {},
      savedUntil > newest &&
        item("Unchanged since the newest backup", ["until ", choose(savedUntil, subject.key)]),
      ranges.toReversed().map((it) => range(it, subject)),
      rows.length > 0 &&
        item(
          "Scheduled and requested backups",
          rows.map((time) => choose(time, subject.key)),
        ),
    ),
    pager,
  ];
}

/**
 * @param {BackupRangeView} range
 * @param {Subject} subject
 */
function range({ from, to, count: number, is_hourly, any_second_of }, subject) {
  // Only the restore of one service goes to a second.
  const key = (!subject.service && any_second_of) || subject.key;
  const ends = from === to ? choose(from, key) : [choose(from, key), " to ", choose(to, key)];
  if (any_second_of) return item(`Any second of the PostgreSQL of ${any_second_of}`, ends);
  const title = is_hourly ? "The last backup of each hour" : "Each frequent backup";
  return item([title, " ", note(count(number, "backup"))], ends);
}

/**
 * @param {Child} title
 * @param {Child} times
 */
function item(title, times) {
  return h("li", {}, h("strong", {}, title), h("p", {}, times));
}

/**
 * @param {string} time RFC 3339.
 * @param {string} data
 */
function choose(time, data) {
  // On a phone the commands are above the list.
  const onclick = () => document.querySelector(".recovery")?.scrollIntoView();
  return h("a", { href: filtered({ data, at: Date.parse(time) }), onclick }, exactly(time));
}
