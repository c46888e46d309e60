// The choice of a time, the data that it gets, and the commands that bring that data back.

/** @import { Fault, RecoveryPointsView, RecoveryPointView } from "jaco-api" */
/** @import { Child } from "../dom.js" */
/** @import { Resource } from "../live.js" */
/** @import { Tone } from "../parts.js" */
/** @import { Subject } from "./view.js" */
import { filtered, setFilter } from "../address.js";
import { h } from "../dom.js";
import { duration, sentence } from "../format.js";
import { keep, redraw } from "../live.js";
import { commandList, empty, exactly, link, prose } from "../parts.js";
import { otherOccurrence, timeField, timeForm } from "../time-form.js";
import { commandsFor } from "./commands.js";

/** The picker of a phone may have no seconds. */
const STEPS = Object.entries({ "−1 min": -60, "−10 s": -10, "−1 s": -1, "+1 s": 1, "+1 min": 60 });

/**
 * @param {Resource<RecoveryPointsView>} points
 * @param {Subject} subject
 * @param {number | undefined} at Unix milliseconds of a whole second.
 */
export function chosenTime(points, subject, at) {
  // No command may stay on display beside a field that shows another time.
  const field = keep(`time ${at}`, () => ({ isEdited: false }));
  const form = timeForm("Time to go back to", [timeField("at", "Time")], (isEdited) => {
    field.isEdited = isEdited;
    redraw();
  });
  if (!at || field.isEdited) {
    const advice = "Enter a time just before the mistake and press Show, or take one of the list.";
    return [form, empty("No time is chosen", advice)];
  }
  return [form, steps(at), h("div", { role: "status" }, outcome(points, subject, at))];
}

/** @param {number} at */
function steps(at) {
  /** @type {(label: string, ms: number) => Child} */
  const step = (label, ms) => {
    const onclick = () => setFilter("at", String(ms), "replaceState");
    return h("button", { type: "button", onclick }, label);
  };
  const other = otherOccurrence(at);
  return h(
    "div.steps",
    {},
    STEPS.map(([label, seconds]) => step(label, at + seconds * 1000)),
    other &&
      h(
        "p",
        {},
        `The clocks showed this time twice. This is the ${at < other ? "first" : "second"} time. `,
        step(`Take the ${at < other ? "second" : "first"}`, other),
      ),
  );
}

/**
 * @param {Resource<RecoveryPointsView>} points
 * @param {Subject} subject
 * @param {number} at
 */
function outcome({ data, fault }, subject, at) {
  const point = data?.chosen?.at === at ? data.chosen : undefined;
  if (point?.refusal) {
    const { refusal } = point;
    return verdict("bad", "Nothing can be restored to this time.", message(refusal));
  }
  if (point) return [explanation(point, subject), commandList(commandsFor(subject, at, point))];
  if (!fault) return h("p.loading", {}, "Reading the list of backups…");
  return [
    verdict("warn", "It is unknown whether a backup has this time.", message(fault)),
    commandList(commandsFor(subject, at)),
  ];
}

/**
 * @param {RecoveryPointView} point
 * @param {Subject} subject
 */
function explanation({ at, backup, commits_until, warnings = [] }, subject) {
  const doubts = warnings.map(message);
  if (at > Date.now()) doubts.push("This time is in the future.");
  const tone = doubts.length > 0 ? "warn" : "ok";
  const single = !subject.service && singleServices(subject);
  if (!backup) {
    const title = "Only the next backup will have this time.";
    return verdict("busy", title, "A command waits for it.", single);
  }
  if (commits_until) {
    const title = ["PostgreSQL gets each commit before ", exactly(commits_until), "."];
    const files = ["Other files, and all that ", h("code", {}, "cp"), " gets, are those of "];
    return verdict(tone, title, [files, exactly(backup), "."], ...doubts);
  }
  const lackedMs = at - Date.parse(backup);
  const lack =
    lackedMs > 0 &&
    `That is ${duration(lackedMs, Math.ceil)} earlier. It lacks the writes in between, if any.`;
  return verdict(tone, ["You get the backup of ", exactly(backup), "."], lack, ...doubts, single);
}

/** @param {Subject} subject All of a project's group. */
function singleServices({ group }) {
  const links = group.services.map((data, index) => [
    index > 0 && ", ",
    link(filtered({ data }), data),
  ]);
  return ["To read from the backup, or for PostgreSQL to the second, choose one service: ", links];
}

/**
 * @param {Tone} tone
 * @param {Child} title
 * @param {Child[]} details
 */
function verdict(tone, title, ...details) {
  const lines = details.map((detail) => detail && h("p", {}, detail));
  return h("div.outcome", { "data-tone": tone }, h("strong", {}, title), lines);
}

/**
 * Shows an error of the daemon as a sentence.
 * @param {Fault} fault
 * @returns {Child}
 */
export function message(fault) {
  return prose(sentence(fault.message));
}
