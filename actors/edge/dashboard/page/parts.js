// The small parts that the views share.

/** @import { Fault } from "jaco-api" */
/** @import { Child } from "./dom.js" */
/** @import { Resource } from "./live.js" */
import { announce, h } from "./dom.js";
import { fullTime, relative, withLocalTimes, words } from "./format.js";
import { keep, redraw } from "./live.js";

/** @typedef {"ok" | "busy" | "waiting" | "warn" | "bad" | "done" | "off"} Tone */

/** The states of all kinds of subjects by tone. Each tone has a colour and a shape. */
const STATES = Object.entries({
  ok: "running active ready issued renewed resolved",
  busy: "pulling starting updating draining stopping deleting renewing joining staging in_progress moving",
  waiting: "pending waiting",
  warn: "degraded paused rolled_back unknown missed cordoned move_failed upgrade_failed disk_pressure",
  bad: "failed lost down expired firing oom_killed disk_full daemon_failed",
  done: "completed succeeded applied moved",
});

/** @param {string} state */
export function toneOf(state) {
  const found = STATES.find(([, states]) => states.split(" ").includes(state.toLowerCase()));
  return /** @type {Tone} */ (found?.[0] ?? "off");
}

/**
 * @param {string} state
 * @param {Tone} [tone]
 */
export function badge(state, tone = toneOf(state)) {
  return h("span.badge", { "data-tone": tone }, glyph(tone), words(state));
}

/** @param {Tone} tone */
export function glyph(tone) {
  return h("span.glyph", { "data-tone": tone });
}

/**
 * @param {string} href
 * @param {Child} text
 */
export function link(href, text) {
  return h("a", { href }, text);
}

/**
 * A link to an address of the cluster's users, in a new tab. Without a URL it is plain text.
 * @param {string | null | undefined} url
 * @param {string} text
 */
export function outsideLink(url, text) {
  if (!url || !/^https?:\/\//.test(url)) return text;
  return h("a.outside", { href: url, target: "_blank", rel: "noreferrer" }, text);
}

/** @param {string | null | undefined} time RFC 3339. */
export function ago(time) {
  if (!time) return null;
  return h("time", { datetime: time, title: new Date(time).toLocaleString() }, relative(time));
}

/**
 * The time of a backup to the second, and its age, which is rounded up.
 * @param {string} time RFC 3339.
 */
export function backupTime(time) {
  return [exactly(time), note(relative(time, Math.ceil))];
}

/** @param {string} time RFC 3339. */
export function exactly(time) {
  return h("time", { datetime: time }, fullTime(time));
}

/**
 * Shows a message of the daemon, in which backticks enclose commands. Its other times are shown in
 * the browser's zone, like all on the page.
 * @param {string | null | undefined} text
 */
export function prose(text) {
  const parts = text?.split(/`([^`]+)`/);
  return parts?.map((part, index) => (index % 2 ? h("code", {}, part) : withLocalTimes(part)));
}

/** @param {Child[]} children */
export function note(...children) {
  return h("span.note", {}, children);
}

/**
 * The top of a view.
 * @param {Child} title
 * @param {{ above?: Child, beside?: Child, below?: Child, actions?: Child }} [parts]
 */
export function heading(title, { above, beside, below, actions } = {}) {
  return h(
    "div.heading",
    {},
    h(
      "div",
      {},
      above && h("p.above", {}, above),
      h("div.title", {}, h("h1", { tabindex: -1 }, title), beside),
      below && h("p.below", {}, below),
    ),
    actions && h("div.actions", {}, actions),
  );
}

/**
 * @param {string} title
 * @param {Child} body
 * @param {Child} [tools] Shown beside the title.
 */
export function section(title, body, tools) {
  const name = h("h2", { tabindex: -1 }, title);
  const head = h("div.head", {}, name, tools && h("div.tools", {}, tools));
  return h("section", { key: title }, head, h("div.panel", {}, body));
}

/**
 * Lists the terms that have a value.
 * @param {Record<string, Child>} terms
 */
export function facts(terms) {
  const known = Object.entries(terms).filter(([, value]) => value || value === 0);
  const pairs = known.map(([key, it]) => h("div", { key }, h("dt", {}, key), h("dd", {}, it)));
  return h("dl.facts", {}, pairs);
}

/**
 * A text with a bar for a share.
 * @param {string} text
 * @param {number} share From 0 to 1.
 */
export function gauge(text, share) {
  const value = Number.isFinite(share) ? share : 0;
  const bar = h("meter", { value, "aria-hidden": "true", "data-full": value > 0.9 });
  return h("span.gauge", {}, text, bar);
}

/**
 * @param {string} title
 * @param {string} [advice]
 */
export function empty(title, advice) {
  return h("div.empty", {}, h("strong", {}, title), advice && h("p", {}, prose(advice)));
}

/** @param {Fault} fault */
export function failure({ code, message, details }) {
  const isForbidden = code === "forbidden";
  const title = isForbidden
    ? "Your token does not allow this"
    : code.endsWith("not_found")
      ? "Not found"
      : "This could not be read";
  const hint = details?.hint;
  return h(
    "div.fault",
    { "data-code": code },
    h("strong", {}, title),
    h("p", {}, prose(message)),
    hint && h("p", {}, prose(hint)),
  );
}

/**
 * Shows a resource that is loading, has failed, is out of date or is current.
 * @template T
 * @param {Resource<T>} resource
 * @param {(data: T) => Child} show
 * @returns {Child}
 */
export function loaded({ data, fault }, show) {
  if (data === undefined) return fault ? failure(fault) : h("p.loading", {}, "Loading…");
  return [fault && h("p.outdated", {}, "Out of date. ", prose(fault.message)), show(data)];
}

/** The flags with which a command reaches the cluster on display. */
export const commandLine = { flags: "" };

/**
 * A command line with a button that copies it.
 * @param {string} plain
 */
export function command(plain) {
  const text = plain.replace(/^jaco\b/, () => `jaco ${commandLine.flags}`.trimEnd());
  const state = keep(`copy ${text}`, () => ({ label: "Copy" }));
  /** @param {string} label */
  const show = (label) => {
    state.label = label;
    redraw();
  };
  /** @param {Event} event */
  const copy = async (event) => {
    const code = /** @type {Element} */ (event.currentTarget).previousElementSibling;
    try {
      await navigator.clipboard.writeText(text);
      show("Copied");
    } catch {
      if (code) getSelection()?.selectAllChildren(code);
      show("Selected");
    }
    announce(`${state.label}: ${text}`);
    setTimeout(() => show("Copy"), 2000);
  };
  const onclick = (/** @type {Event} */ event) => void copy(event);
  const name = `${state.label} ${text}`;
  const button = h("button", { type: "button", "aria-label": name, onclick }, state.label);
  // A narrow screen would otherwise break a flag or a time at its hyphens.
  const parts = text.split(/( +)/).map((part, index) => (index % 2 ? part : h("span", {}, part)));
  return h("div.command", {}, h("code", {}, parts), button);
}

/**
 * The foot of a view: the commands that do more, by purpose.
 * @param {Record<string, string | false | undefined>} purposes
 */
export function commands(purposes) {
  return h("section.commands", {}, h("h2", {}, "In a terminal"), commandList(purposes));
}

/** @param {Record<string, string | false | undefined>} purposes */
export function commandList(purposes) {
  const items = Object.entries(purposes).map(
    ([key, text]) => text && h("li", { key }, note(key), command(text)),
  );
  return h("ul.command-list", {}, items);
}
