// Draws series over time. The browser stretches a chart to its box, so nothing here measures one.

/** @import { UsageView } from "jaco-api" */
/** @import { Mark } from "./marks.js" */
/** @import { Unit, Values } from "./scales.js" */
import { setFilter, time } from "../address.js";
import { h } from "../dom.js";
import { clock, dayAndMinute, hourAndMinute } from "../format.js";
import { keep, redraw } from "../live.js";
import { link } from "../parts.js";
import { readMarks } from "./marks.js";
import { period } from "./period.js";
import { outline, peak, runs, spanOf, timeTicks, topOf } from "./scales.js";

/**
 * @typedef {object} Line
 * @property {string} name
 * @property {Values} values
 * @property {string | number} colour
 * @property {string} [href]
 * @property {number | undefined} [limit] The most that the values may reach.
 */

/**
 * `top` fixes the end of the axis, such as the size of a disk.
 * @typedef {{ title: string, detail: string, unit: Unit, lines: Line[], top?: number }} Chart
 */

/**
 * The points that some charts show, and the one under the pointer, which they share.
 * @typedef {object} Axis
 * @property {number} points
 * @property {number} stepMs
 * @property {(index: number) => number} timeOf The end of a point.
 * @property {{ ms: number, label: string }[]} ticks
 * @property {Mark[]} marks
 * @property {boolean[]} partial True for a point that lacks the share of some nodes.
 * @property {number | undefined} chosen The point under the pointer, or else the pinned one.
 * @property {(index: number | undefined) => void} choose
 * @property {number | undefined} pinned The point that a click has put into the address.
 * @property {(index: number) => void} pin
 */

/**
 * Returns the axis for a view. That of the last hour is shorter while the cluster is young.
 * @param {UsageView} view
 * @param {boolean} hasSums
 * @param {Parameters<typeof readMarks>[1]} owner
 * @returns {Axis}
 */
export function axisOf({ end, step_seconds, reporting_nodes, asked_nodes }, hasSums, owner) {
  const endMs = Date.parse(end);
  const stepMs = step_seconds * 1000;
  const { minutes, until } = period();
  const first = minutes || until ? 0 : reporting_nodes.findIndex((nodes) => nodes > 0);
  const measured = first < 0 ? 0 : reporting_nodes.length - first;
  const { spanMs, everyMs } = spanOf(measured * stepMs);
  const points = Math.min(reporting_nodes.length, spanMs / stepMs);
  const timeOf = (/** @type {number} */ index) => endMs - (points - 1 - index) * stepMs;
  const nearestTime = (/** @type {number} */ index) =>
    timeOf(Math.max(0, Math.min(points - 1, index)));
  /** @param {number} ms */
  const pointAt = (ms) => {
    const index = Math.ceil((ms - timeOf(0)) / stepMs);
    return index >= 0 && index < points ? index : undefined;
  };
  // A time, so that the choice stays on its values when newer ones arrive.
  const cursor = keep("cursor", () => ({ ms: Number.NaN }));
  const startMs = timeOf(-1);
  // The last point of the present may end before the latest deploy.
  const pinned = pointAt(Math.min(time("at") ?? Number.NaN, until ? Infinity : endMs));
  const isShown = (/** @type {Mark} */ mark) =>
    mark.endMs > startMs && (!until || mark.startMs <= endMs);
  return {
    points,
    stepMs,
    timeOf,
    ticks: timeTicks(timeOf(0), endMs, everyMs),
    marks: readMarks(startMs, owner).filter(isShown),
    partial: reporting_nodes
      .slice(-points)
      .map((nodes) => hasSums && nodes > 0 && nodes < asked_nodes),
    chosen: pointAt(cursor.ms) ?? pinned,
    choose(index) {
      const ms = index === undefined ? Number.NaN : nearestTime(index);
      if (!Object.is(ms, cursor.ms)) redraw();
      cursor.ms = ms;
    },
    pinned,
    pin: (index) => setFilter("at", String(nearestTime(index)), "replaceState"),
  };
}

/**
 * Names a point: a single sample by its time, and a longer step by its start and end.
 * @param {Axis} axis
 * @param {number} index
 */
function nameOf({ stepMs, timeOf }, index) {
  if (stepMs < 60_000) return clock(timeOf(index));
  return `${dayAndMinute(timeOf(index - 1))}–${hourAndMinute(timeOf(index))}`;
}

/**
 * Draws a chart. Its legend has the values under the pointer, or else the latest.
 * @param {Axis} axis
 * @param {Chart} description
 */
export function chart(axis, { title, detail, unit, lines: whole, top: fixedTop }) {
  const lines = whole.map((line) => ({ ...line, values: line.values.slice(-axis.points) }));
  const top = fixedTop || topOf(peak(lines.map(heightOf)), unit);
  const index = axis.chosen ?? axis.points - 1;
  const when = nameOf(axis, index);
  const textOf = (/** @type {Line} */ { values, limit }) => {
    const value = values[index];
    if (typeof value !== "number") return undefined;
    return limit ? `${unit.format(value)} of ${unit.format(limit)}` : unit.format(value);
  };
  const spoken = lines.map((line) => `${line.name} ${textOf(line) ?? "unknown"}`).join(", ");
  const slider = {
    role: "slider",
    tabindex: 0,
    "aria-label": `${title}, ${detail}. The arrow keys move through time, and Enter chooses a moment.`,
    "aria-valuemin": 0,
    "aria-valuemax": axis.points - 1,
    "aria-valuenow": index,
    "aria-valuetext": `${when}: ${spoken}`,
  };
  const entries = lines.map((line) =>
    h(
      "li",
      { key: line.name, "data-line": line.colour },
      h("span.name", { title: line.name }, line.href ? link(line.href, line.name) : line.name),
      h("span.value", {}, textOf(line) ?? "–"),
      h("span.unseen", {}, highest(axis, line.values, unit)),
    ),
  );
  return h(
    "figure.chart",
    { key: title, "data-chart": title },
    h(
      "figcaption",
      {},
      h("strong", {}, title),
      h("span.note", {}, detail),
      h("time", { "data-chosen": axis.chosen !== undefined }, when),
    ),
    h("div.plot", { ...slider, ...controls(axis, index) }, plot(axis, lines, top, unit)),
    h("ul.readout", {}, entries),
  );
}

/**
 * Returns the value up to which the axis must reach for a line. A distant limit would flatten it.
 * @param {Line} line
 */
function heightOf({ values, limit = 0 }) {
  const highest = peak(values);
  return highest >= limit / 4 ? Math.max(highest, limit) : highest;
}

/**
 * Says what a glance at a line would show.
 * @param {Axis} axis
 * @param {Values} values
 * @param {Unit} unit
 */
function highest(axis, values, unit) {
  const value = peak(values);
  if (value === 0) return null;
  return `, highest ${unit.format(value)} at ${nameOf(axis, values.indexOf(value))}`;
}

/**
 * Returns the handlers with which a pointer, a finger or the keyboard chooses a point.
 * @param {Axis} axis
 * @param {number} index The point on display.
 */
function controls({ points, choose, pin }, index) {
  /** @param {MouseEvent} event */
  const pointUnder = ({ clientX, currentTarget }) => {
    const { left, width } = /** @type {Element} */ (currentTarget).getBoundingClientRect();
    return Math.round(((clientX - left) / width) * (points - 1));
  };
  const point = (/** @type {PointerEvent} */ event) => choose(pointUnder(event));
  /** @type {Record<string, number | undefined>} */
  const targets = {
    ArrowLeft: index - 1,
    ArrowRight: index + 1,
    Home: 0,
    End: undefined,
    Escape: undefined,
  };
  return {
    onpointerdown: point,
    onpointermove: point,
    onclick: (/** @type {MouseEvent} */ event) => pin(pointUnder(event)),
    // A finger covers the chart, so its choice stays after it is lifted.
    onpointerleave: (/** @type {PointerEvent} */ { pointerType }) => {
      if (pointerType !== "touch") choose(undefined);
    },
    onblur: () => choose(undefined),
    onkeydown: (/** @type {KeyboardEvent} */ event) => {
      if (event.key === "Enter") pin(index);
      if (!(event.key in targets) || event.altKey || event.ctrlKey || event.metaKey) return;
      event.preventDefault();
      choose(targets[event.key]);
    },
  };
}

/**
 * @param {Axis} axis
 * @param {Line[]} lines
 * @param {number} top
 * @param {Unit} unit
 */
function plot({ points, timeOf, ticks, marks, partial, chosen, pinned }, lines, top, unit) {
  const last = points - 1;
  const shareAt = (/** @type {number} */ ms) =>
    Math.max(0, Math.min(1, (ms - timeOf(0)) / (timeOf(last) - timeOf(0))));
  const levels = [1, 0.5, 0].map((share) => {
    const y = percent(1 - share);
    const label = share === 0 ? "0" : unit.format(top * share).replace(/\.0 /, " ");
    return [
      h("line.rule", { x1: 0, x2: "100%", y1: y, y2: y }),
      h("text.level", { x: -8, y, dy: "0.33em" }, label),
    ];
  });
  const times = ticks.map(({ ms, label }) =>
    h("text.time", { key: ms, x: percent(shareAt(ms)), y: "100%", dy: "1.4em" }, label),
  );
  const shades = runs(partial).map(([from, to]) => {
    const x = Math.max(0, from - 0.5);
    return h("rect.partial", { x, width: Math.min(last, to + 0.5) - x, height: 100 });
  });
  const paths = lines.map(({ name, values, colour, limit = Infinity }) => {
    const { line, dots } = outline(values, top);
    return h(
      "g",
      { key: name, "data-line": colour },
      h("path", { d: line }),
      h("path.dots", { d: dots }),
      limit <= top &&
        h("path.limit", { d: `M0 ${(100 - (100 * limit) / top).toFixed(1)}H${last}` }),
    );
  });
  const box = { viewBox: `0 0 ${last} 100`, preserveAspectRatio: "none" };
  return h(
    "svg",
    { "aria-hidden": "true" },
    h("svg", box, shades),
    levels,
    times,
    marks.map((mark) => drawMark(mark, shareAt(mark.startMs), shareAt(mark.endMs))),
    h("svg", box, paths),
    pinned !== undefined && vertical("line.pinned", percent(pinned / last)),
    chosen !== undefined && cursor(percent(chosen / last), lines, chosen, top),
  );
}

/**
 * A deploy is a line with a dot at its top. An alert is a bar above the chart for as long as it fires.
 * @param {Mark} mark
 * @param {number} start A share of the width.
 * @param {number} end
 */
function drawMark({ kind, event }, start, end) {
  const [x1, x2, y] = [percent(start), percent(end), kind === "alert" ? -10 : -4];
  return h(
    "svg",
    { key: event.id, "data-mark": kind },
    h("title", {}, event.message),
    kind === "deploy" && vertical("line.deploy", x1),
    h("line.head", { x1, x2, y1: y, y2: y }),
  );
}

/**
 * @param {string} selector
 * @param {string} x
 */
function vertical(selector, x) {
  return h(selector, { x1: x, x2: x, y1: 0, y2: "100%" });
}

/**
 * @param {string} x
 * @param {Line[]} lines
 * @param {number} index
 * @param {number} top
 */
function cursor(x, lines, index, top) {
  const dots = lines.map(({ values, colour }) => {
    const value = values[index];
    if (typeof value !== "number") return null;
    return h("circle", {
      cx: x,
      cy: percent(1 - Math.min(1, value / top)),
      r: 3.5,
      "data-line": colour,
    });
  });
  return [vertical("line.cursor", x), dots];
}

/** @param {number} share */
function percent(share) {
  return `${(100 * share).toFixed(2)}%`;
}
