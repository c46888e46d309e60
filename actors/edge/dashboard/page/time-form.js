// Forms whose fields are filters of the address. A time is entered in the browser's zone.

/** @import { Child } from "./dom.js" */
import { filter, filtered, time } from "./address.js";
import { h } from "./dom.js";
import { localSecond } from "./format.js";
import { drawNow } from "./live.js";
import { note } from "./parts.js";

const DAY_MS = 86_400_000;

/**
 * @param {string} label
 * @param {Child[]} fields
 * @param {(isEdited: boolean) => void} [onedit] Learns whether the fields differ from the address.
 */
export function timeForm(label, fields, onedit) {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const inputs = /** @type {Element} */ (event.target).querySelectorAll("input");
    const values = [...inputs].map((input) => [input.name, valueFor(input)]);
    history.pushState({}, "", filtered(Object.fromEntries(values)));
    onedit?.(false);
    drawNow();
  };
  return h(
    "form.time-form",
    { "aria-label": label, onsubmit, oninput: () => onedit?.(true) },
    fields,
    h("button", { type: "submit" }, "Show"),
    note(`Times are in ${new Intl.DateTimeFormat().resolvedOptions().timeZone}`),
  );
}

/**
 * @param {string} name
 * @param {string} label
 */
export function timeField(name, label) {
  const limits = { min: "1970-01-02T00:00", max: "2999-12-31T00:00", step: 1 };
  const initial = localSecond(time(name));
  return h("label", {}, label, h("input", { name, type: "datetime-local", initial, ...limits }));
}

/**
 * @param {string} name
 * @param {string} label
 */
export function textField(name, label) {
  return h("label", {}, label, h("input", { name, type: "text", initial: filter(name) }));
}

/** @param {HTMLInputElement} input */
function valueFor({ name, type, value }) {
  if (type !== "datetime-local") return value;
  const entered = Date.parse(value) || undefined;
  // A time that the clocks showed twice is read as the earlier one, but an unchanged field stays as it was.
  const isUnchanged = localSecond(entered) === localSecond(time(name));
  return (isUnchanged ? time(name) : entered) ?? "";
}

/**
 * Returns the other moment with the same local time, if the clocks were set back over it.
 * @param {number} ms
 */
export function otherOccurrence(ms) {
  const offsetMs = (/** @type {number} */ at) => new Date(at).getTimezoneOffset() * 60_000;
  return [ms - DAY_MS, ms + DAY_MS]
    .map((near) => ms + offsetMs(near) - offsetMs(ms))
    .find((other) => other !== ms && localSecond(other) === localSecond(ms));
}
