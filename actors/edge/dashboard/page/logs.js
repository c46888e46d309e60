// The view of logs. It follows new lines until the user scrolls up or selects text.

/** @import { OverviewView } from "jaco-api" */
/** @import { Tree } from "./dom.js" */
/** @import { Selection } from "./log-selection.js" */
/** @import { Line, Log } from "./log-stream.js" */
import { filter, filtered } from "./address.js";
import { announce, h } from "./dom.js";
import { targets } from "./events.js";
import { clock, count, shell } from "./format.js";
import { drawNow, keep, redraw } from "./live.js";
import { flagsOf, literally, selection, selectionForm } from "./log-selection.js";
import { KEPT_LINES, openLog } from "./log-stream.js";
import { commands, empty, glyph, heading, link, loaded, note } from "./parts.js";
import { anyOf, choice, search } from "./table.js";

/**
 * @typedef {object} Reader
 * @property {Log} log
 * @property {{ lines: Line[], received: number } | undefined} held The log when following stopped.
 * @property {number} top The scroll position when it was last at the end.
 * @property {Line | undefined} current The match that was last jumped to.
 */

const COLOURS = 6;
/** A pane that is this close to its end counts as being there. */
const END_PX = 4;

/** @type {WeakMap<Line, { needle: string, isCurrent: boolean, tree: Tree }>} */
const trees = new WeakMap();

/** @param {OverviewView} overview */
export function logsView(overview) {
  const [target, previous] = [filter("target"), Boolean(filter("previous"))];
  const which = choice("target", "Deployment or service", anyOf("Choose…", targets(overview)));
  if (!target) return [heading("Logs", { actions: which }), chooser(overview)];
  const selected = selection();
  const reader = keep(`log ${JSON.stringify([previous, target, selected])}`, (owner) => {
    // A selection fills the buffer, so that the toolbar shows when it has more lines.
    const lines = flagsOf(selected).length > 0 ? KEPT_LINES : tailOf(overview, target);
    // A tail is taken before the search, which would then miss the earlier lines.
    const tail = selected.grep ? undefined : lines;
    const log = openLog({ targets: [target], tail, previous, ...selected }, owner);
    // Lines wrap anew, so the end moves.
    addEventListener("resize", drawNow, { signal: owner });
    return /** @type {Reader} */ ({ log, held: undefined, top: 0, current: undefined });
  });
  const when = choice("previous", "Run", [
    ["", "All runs"],
    ["1", "Before the last restart"],
  ]);
  if (!reader.held && selectionInLog()) hold(reader, true);
  const needle = filter("q");
  const all = reader.held?.lines ?? reader.log.data ?? [];
  const pattern = needle ? new RegExp(`(${literally(needle)})`, "i") : undefined;
  const found = pattern ? all.filter((line) => pattern.test(line.text)) : [];
  // A microtask runs when the lines are in the document, and before they are painted.
  if (!reader.held) queueMicrotask(() => scrollToEnd(reader));
  const pane = () =>
    h(
      "div",
      {
        key: target,
        id: "log",
        role: "log",
        "aria-live": "off",
        "aria-label": `Log of ${target}`,
        tabindex: 0,
        onscroll: (/** @type {Event} */ event) => scrolled(reader, event),
      },
      all.map((line) => draw(line, pattern, line === reader.current)),
      all.length === 0 && empty(noLines(selected, reader.log)),
    );
  const whole = previous ? shell`jaco logs -p ${target}` : shell`jaco logs -f ${target}`;
  return [
    heading("Logs", { actions: [which, when] }),
    h("div.panel", {}, selectionForm(), toolbar(reader, found, all), loaded(reader.log, pane)),
    commands({
      "The whole log": [whole, ...flagsOf(selected)].join(" "),
      "Only matching lines": shell`jaco logs --grep ${needle ? `(?i)${literally(needle)}` : "PATTERN"} ${target}`,
    }),
  ];
}

/**
 * Only a log of which all was asked for is called empty.
 * @param {Selection} selected
 * @param {Log} log
 */
function noLines({ since, until, grep }, { hasEnded }) {
  const when = since === undefined && until === undefined ? "" : " in this time";
  if (grep) return `No line${when} contains “${filter("text")}”`;
  if (when) return `No lines${when}`;
  return hasEnded ? "The log is empty" : "No lines yet";
}

/** @param {OverviewView} overview */
function chooser({ deployments }) {
  const rows = deployments.map(({ status: { name }, services }) => {
    const links = services.map((it) => link(filtered({ target: `${name}/${it.name}` }), it.name));
    return h("li", { key: name }, h("strong", {}, link(filtered({ target: name }), name)), links);
  });
  return h("div.panel", {}, rows.length > 0 ? h("ul.chooser", {}, rows) : empty("No deployments"));
}

/**
 * Shares the buffer among the replicas of a target.
 * @param {OverviewView} overview
 * @param {string} target
 */
function tailOf({ deployments }, target) {
  const [name, service] = target.split("/");
  const services = deployments.find((it) => it.status.name === name)?.services ?? [];
  const replicas = services
    .filter((it) => !service || it.name === service)
    .flatMap((it) => it.replicas);
  return Math.ceil(KEPT_LINES / 2 / Math.max(1, replicas.length));
}

/**
 * @param {Reader} reader
 * @param {Line[]} found
 * @param {Line[]} all
 */
function toolbar(reader, found, all) {
  const { log, held, current } = reader;
  const position = current ? found.indexOf(current) + 1 : 0;
  const matching = `${position ? `${position} of ` : ""}${count(found.length, "matching line")}`;
  const total = all.filter((line) => line.stream !== "notice").length;
  const size = `${all.length === KEPT_LINES ? "last " : ""}${count(total, "line")}`;
  const unseen = held ? log.received - held.received : 0;
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    if (event.key === "Enter") jump(reader, found, event.shiftKey ? 1 : -1);
  };
  /** @type {(text: string, step: number) => Tree} */
  const stepper = (text, step) => {
    const onclick = () => jump(reader, found, step);
    return h("button", { type: "button", disabled: found.length === 0, onclick }, text);
  };
  const onclick = () => hold(reader, !held);
  return h(
    "div.toolbar",
    {},
    search("Search", onkeydown),
    stepper("Older", -1),
    stepper("Newer", 1),
    note(
      filter("q") ? matching : size,
      unseen > 0 && ` · ${unseen} new`,
      log.hasEnded && " · ended",
    ),
    h(
      "button",
      { id: "follow", type: "button", "aria-pressed": String(!held), onclick },
      glyph(held ? "off" : "ok"),
      "Follow",
    ),
  );
}

/**
 * Describes a line. An unchanged line keeps its tree, which spares the update.
 * @param {Line} line
 * @param {RegExp | undefined} pattern
 * @param {boolean} isCurrent
 */
function draw(line, pattern, isCurrent) {
  const needle = pattern?.source ?? "";
  const known = trees.get(line);
  if (known?.needle === needle && known.isCurrent === isCurrent) return known.tree;
  const parts = pattern ? line.text.split(pattern) : [line.text];
  const colour = line.source.split("").reduce((sum, it) => sum + it.charCodeAt(0), 0) % COLOURS;
  const tree = h(
    "div.line",
    { key: line.id, "data-stream": line.stream, "aria-current": isCurrent && "true" },
    h("span.time", {}, `${clock(line.ms)} `),
    h("span.source", { "data-colour": colour }, `${line.source} `),
    h(
      "span",
      {},
      parts.map((part, index) => (index % 2 ? h("mark", {}, part) : part)),
    ),
  );
  trees.set(line, { needle, isCurrent, tree });
  return tree;
}

/**
 * @param {Reader} reader
 * @param {boolean} isHeld
 */
function hold(reader, isHeld) {
  const { data = [], received } = reader.log;
  if (isHeld) reader.held ??= { lines: [...data], received };
  else {
    [reader.held, reader.current] = [undefined, undefined];
    selectionInLog()?.removeAllRanges();
  }
  redraw();
}

function selectionInLog() {
  const selection = getSelection();
  const isInside = document.getElementById("log")?.contains(selection?.anchorNode ?? null);
  return isInside && !selection?.isCollapsed ? selection : undefined;
}

/** @param {Reader} reader */
function scrollToEnd(reader) {
  const pane = document.getElementById("log");
  if (!pane) return;
  pane.scrollTop = pane.scrollHeight;
  reader.top = pane.scrollTop;
}

/**
 * @param {Reader} reader
 * @param {Event} event
 */
function scrolled(reader, event) {
  const { scrollTop, scrollHeight, clientHeight } = /** @type {Element} */ (event.target);
  const isAtEnd = scrollHeight - scrollTop - clientHeight < END_PX;
  if (!reader.held && !isAtEnd && scrollTop < reader.top) hold(reader, true);
  else if (reader.held && isAtEnd && !reader.current && !selectionInLog()) hold(reader, false);
}

/**
 * Shows the next older or newer line with a match, starting from the newest.
 * @param {Reader} reader
 * @param {Line[]} found
 * @param {number} step
 */
function jump(reader, found, step) {
  if (found.length === 0) return;
  const index = reader.current ? found.indexOf(reader.current) : -1;
  reader.current = found.at(index < 0 ? -1 : (index + step) % found.length);
  hold(reader, true);
  drawNow();
  const [pane, line] = document.querySelectorAll("#log, #log [aria-current]");
  if (pane && line instanceof HTMLElement) pane.scrollTop = line.offsetTop - pane.clientHeight / 2;
  announce(reader.current?.text ?? "");
}
