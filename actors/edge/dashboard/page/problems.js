// The things that are wrong, and the chain of checks of `jaco why`.

/** @import { OverviewView, Problem, WhyStep, WhyView } from "jaco-api" */
/** @import { Resource } from "./live.js" */
import { to } from "./address.js";
import { withQuery } from "./api.js";
import { h } from "./dom.js";
import { words } from "./format.js";
import { excerptsFor, leadsToLastLines } from "./last-lines.js";
import { keep, read, redraw } from "./live.js";
import { ago, badge, command, glyph, link, loaded, prose, section } from "./parts.js";

/** More problems than this are folded, so that they leave room for the deployments. */
const UNFOLDED = 4;

const OUTCOMES = { done: ", passed", warn: ", warning", bad: ", failed" };

const OUTAGES = [
  "no_leader",
  "entry_down",
  "node_lost",
  "recovery_late",
  "node_unfit",
  "path_broken",
  "engine_down",
  "service_down",
  "route_failing",
  "restore_failed",
  "rollout_failed",
];

/** The problems with which a service is not well. */
const OF_SERVICES = ["service_down", "route_failing", "oom_killed", "service_degraded"];

/**
 * Names the worst problem of a service, wherever its replicas alone may look well.
 * @param {Problem[]} problems
 * @param {string} deployment
 * @param {string} service
 */
export function serviceBadge(problems, deployment, service) {
  const problem = problems.find(
    ({ kind, subject }) => OF_SERVICES.includes(kind) && subject === `${deployment}/${service}`,
  );
  return problem && badge(titleOf(problem).toLowerCase(), worstTone([problem]));
}

/** @param {Problem} problem */
export function titleOf({ kind }) {
  if (kind === "engine_down") return "Docker down";
  if (kind === "oom_killed") return "Out of memory";
  const text = kind === "disk_full" ? "disk nearly full" : words(kind);
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** @param {Problem[]} problems */
export function worstTone(problems) {
  if (problems.length === 0) return "ok";
  return problems.some(({ kind }) => OUTAGES.includes(kind)) ? "bad" : "warn";
}

/** @param {Problem} problem */
function addressOf({ kind, subject, deployment }) {
  if (kind.startsWith("certificate_")) return to.routes(subject);
  if (kind === "entry_down" || kind === "heartbeat_failing") return "#/nodes";
  if (kind === "disk_full") return to.disk(subject);
  if (!deployment) return to.node(subject);
  if (kind === "rollout_failed") return to.history(deployment);
  if (kind.startsWith("job_")) return to.jobs(deployment);
  return to.deployment(deployment, subject.split(/[/@]/)[1] || undefined);
}

/**
 * @param {Problem[]} all
 * @param {OverviewView} [overview] With it, the first problems show the last lines of their replicas.
 */
export function problems(all, overview) {
  if (all.length === 0) return null;
  const fold = keep("problems", () => ({ isOpen: false }));
  const excerpts = overview ? excerptsFor(all.slice(0, UNFOLDED), overview) : [];
  const items = (fold.isOpen ? all : all.slice(0, UNFOLDED)).map((problem, index) => {
    const { kind, subject, summary, hint } = problem;
    const tone = worstTone([problem]);
    const excerpt = excerpts[index];
    const advice = hint && !(excerpt && leadsToLastLines(hint)) && h("p.note", {}, prose(hint));
    return h(
      "li",
      { key: `${kind} ${subject}`, "data-problem": kind, "data-tone": tone },
      glyph(tone),
      h("h3", {}, h("span", {}, titleOf(problem)), " ", link(addressOf(problem), subject)),
      h("div", {}, h("p.summary", {}, prose(summary)), advice, excerpt),
      command(problem.command),
    );
  });
  const onclick = () => {
    fold.isOpen = !fold.isOpen;
    redraw();
  };
  const label = fold.isOpen ? "Show fewer" : `Show all ${all.length} problems`;
  return h(
    "section.problems",
    { "data-tone": worstTone(all) },
    h("h2.unseen", {}, "Problems"),
    h("ul", {}, items),
    all.length > UNFOLDED &&
      h("button", { type: "button", "aria-expanded": String(fold.isOpen), onclick }, label),
  );
}

/**
 * @param {{ subject: string } | { node: string }} question
 * @param {OverviewView} overview
 */
export function diagnosis(question, overview) {
  const answer = /** @type {Resource<WhyView>} */ (
    read(withQuery("/v1/why", question), { version: overview, pauseMs: 3000 })
  );
  const body = loaded(answer, ({ summary, hint, chain }) => {
    const steps = chain.map((it) =>
      h(
        "li",
        { "data-ok": String(it.ok) },
        glyph(toneOfStep(it)),
        h("strong", {}, words(it.step), h("span.unseen", {}, OUTCOMES[toneOfStep(it)])),
        h("span", {}, prose(it.detail)),
        ago(it.ts),
      ),
    );
    const tones = chain.map(toneOfStep);
    const passed = hint || tones.includes("warn") ? "warn" : "ok";
    return [
      h(
        "div.conclusion",
        { "data-tone": tones.includes("bad") ? "bad" : passed },
        h("p.summary", {}, prose(summary)),
        hint && !leadsToLastLines(hint) && h("p.note", {}, prose(hint)),
      ),
      h("ol.chain", {}, steps),
    ];
  });
  return section("Diagnosis", body);
}

/** @param {WhyStep} step */
function toneOfStep({ ok, warning }) {
  if (warning) return "warn";
  return ok ? "done" : "bad";
}
