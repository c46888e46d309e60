// Receives the lines of logs into a bounded buffer, and resumes without repeating any.

/** @import { HistoryPosition, LogEvent, LogLine, LogPosition } from "jaco-api" */
/** @import { Resource } from "./live.js" */
/** @import { Selection } from "./log-selection.js" */
import { lines } from "./api.js";
import { redraw, sustain } from "./live.js";

/**
 * A line of a container, or with the source `jaco` a notice about the stream.
 * @typedef {{ id: number, ms: number, source: string, stream: string, text: string }} Line
 */
/** @typedef {Resource<Line[]> & { received: number, hasEnded: boolean }} Log */

export const KEPT_LINES = 2000;
const MAX_LINE_CHARS = 4000;
/** After a longer pause the log starts over from its tail, rather than fetch all that it missed. */
const MAX_PAUSE_MS = 300_000;

/** The control sequences and commands of ECMA-48, then other controls except the tab. */
const ESCAPES =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: it exists to remove them
  /\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|\x1b[ -/]*[0-~]|[^\P{Cc}\t]/gu;

/**
 * The fields of a request that continue a stream.
 * @typedef {object} Place
 * @property {Record<string, LogPosition>} [resume]
 * @property {{ positions: Record<string, HistoryPosition>, ended: boolean }} history
 */

/** @type {() => Place} */
const start = () => ({ history: { positions: {}, ended: false } });

/**
 * @param {Selection & { targets: string[], tail: number | undefined, previous: boolean }} selection
 * @param {AbortSignal} owner
 */
export function openLog(selection, owner) {
  /** @type {Log} */
  const log = { received: 0, hasEnded: false };
  const follow = !selection.previous && (selection.until ?? Infinity) > Date.now();
  let place = start();
  let heardAt = 0;
  sustain(log, owner, async (signal) => {
    if (!follow || !log.data || Date.now() - heardAt > MAX_PAUSE_MS) place = start();
    let startsOver = !place.resume;
    const request = { ...selection, follow, ...place };
    for await (const item of lines("/v1/logs/stream", signal, request)) {
      const event = /** @type {LogEvent} */ (item);
      if (startsOver || log.fault || event === "end") redraw();
      if (startsOver) log.data = [];
      startsOver = false;
      log.fault = undefined;
      heardAt = Date.now();
      if (event === "end") {
        log.hasEnded = true;
        return "done";
      }
      receive(log, place, event);
    }
    throw new Error("the stream has ended");
  });
  return log;
}

/**
 * @param {Log} log
 * @param {Place} place
 * @param {Exclude<LogEvent, "end">} event
 */
function receive(log, place, event) {
  /** @param {LogLine} line */
  const show = (line) => add(log, Date.parse(line.ts), line.replica, line.stream, line.line);
  if ("line" in event) {
    const { line, instance, cursor } = event.line;
    if (place.resume) place.resume[instance] = { after: cursor };
    show(line);
  } else if ("history_line" in event) {
    const { line, series, position } = event.history_line;
    place.history.positions[series] = position;
    show(line);
  } else if ("history_end" in event) {
    place.history = { positions: {}, ended: true };
  } else if ("positions" in event) {
    place.resume = { ...place.resume, ...event.positions };
  } else if ("gap" in event) {
    // A gap that has ended stands between its lines. One that goes on is news.
    const { from, to } = event.gap.details ?? {};
    add(log, from && to ? Date.parse(from) : Date.now(), "jaco", "notice", event.gap.message);
  } else {
    for (const notice of Object.values(event)) {
      add(log, Date.now(), "jaco", "notice", typeof notice === "string" ? notice : notice.message);
    }
  }
}

/**
 * Inserts a line in the order of time, since the logs of several replicas arrive interleaved.
 * @param {Log} log
 * @param {number} ms
 * @param {string} source
 * @param {string} stream
 * @param {string} raw
 */
function add(log, ms, source, stream, raw) {
  const text = plainText(raw);
  const all = log.data ?? [];
  const index = all.findLastIndex((it) => it.ms <= ms) + 1;
  all.splice(index, 0, { id: log.received++, ms, source, stream, text });
  if (all.length > KEPT_LINES) all.shift();
  redraw();
}

/**
 * Removes the colours and controls from a line of a log, and shortens a very long one.
 * @param {string} raw
 */
export function plainText(raw) {
  const clean = raw.replace(ESCAPES, "");
  return clean.length > MAX_LINE_CHARS ? `${clean.slice(0, MAX_LINE_CHARS)} […]` : clean;
}
