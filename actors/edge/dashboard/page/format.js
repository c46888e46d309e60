// Numbers, times and names as text.

/** @type {[string, number][]} */
const TIME_UNITS = [
  ["d", 86_400],
  ["h", 3600],
  ["min", 60],
];
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const CLOCK = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const MINUTES = new Intl.DateTimeFormat("en-GB", { timeStyle: "short" });
const DATE = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

/**
 * @param {number} number
 * @param {string} noun
 */
export function count(number, noun) {
  return `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
}

/**
 * Formats a size as the daemon and the command line do: in binary units, with at most three digits.
 * @param {number} number
 */
export function bytes(number) {
  let power = 0;
  while (power < BYTE_UNITS.length - 1 && number / 1024 ** power >= 999.5) power++;
  const value = number / 1024 ** power;
  return `${value.toFixed(power > 0 && value < 9.95 ? 1 : 0)} ${BYTE_UNITS[power]}`;
}

/**
 * Formats a length of time in the largest unit of which it has two.
 * @param {number} ms
 * @param {(value: number) => number} [round] `Math.ceil` for a loss or a wait, so that it never seems
 *   smaller than it is.
 */
export function duration(ms, round = Math.floor) {
  const seconds = Math.abs(ms) / 1000;
  if (seconds < 1) return "< 1 s";
  const [unit, size] = TIME_UNITS.find(([, size]) => seconds >= 2 * size) ?? ["s", 1];
  return `${round(seconds / size)} ${unit}`;
}

/**
 * Formats the distance from now, such as `5 min ago` or `in 3 d`.
 * @param {string} time RFC 3339.
 * @param {(value: number) => number} [round]
 */
export function relative(time, round) {
  const ms = Date.parse(time) - Date.now();
  if (Math.abs(ms) < 10_000) return "just now";
  return ms < 0 ? `${duration(ms, round)} ago` : `in ${duration(ms, round)}`;
}

/**
 * Formats a local time with its year and its second.
 * @param {string | number} time
 */
export function fullTime(time) {
  const date = new Date(time);
  return `${DATE.format(date)} ${date.getFullYear()} ${CLOCK.format(date)}`;
}

/**
 * Replaces the UTC times in a message of the daemon by local ones. The value of a flag stays, so
 * that its command still works.
 * @param {string} text
 */
export function withLocalTimes(text) {
  const time = /(?<=^|[ (])(?<!--[a-z-]+ )\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g;
  return text.replace(time, (utc) => (Number.isNaN(Date.parse(utc)) ? utc : fullTime(utc)));
}

/**
 * Formats the local time of day, after the date unless that is today.
 * @param {string | number} time
 */
export function clock(time) {
  const date = new Date(time);
  if (Number.isNaN(date.getTime())) return "";
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? CLOCK.format(date) : `${DATE.format(date)} ${CLOCK.format(date)}`;
}

/** @param {number} ms */
export function hourAndMinute(ms) {
  return MINUTES.format(ms);
}

/** @param {number} ms */
export function day(ms) {
  return DATE.format(ms);
}

/** @param {number} ms */
export function dayAndMinute(ms) {
  return `${day(ms)} ${hourAndMinute(ms)}`;
}

/**
 * Turns a message of the daemon into a sentence.
 * @param {string} message
 */
export function sentence(message) {
  return message.replace(/^no /, "No ").replace(/\.?$/, ".");
}

/**
 * Turns a code such as `rolled_back` into words.
 * @param {string} code
 */
export function words(code) {
  return code.toLowerCase().replaceAll("_", " ");
}

/**
 * A template for a command line. It quotes its values, and keeps them from being read as
 * flags, since some come from the address.
 * @param {TemplateStringsArray} parts
 * @param {(string | number)[]} values
 */
export function shell(parts, ...values) {
  const quoted = values.map((value) => {
    const text = String(value)
      .replace(/\p{Cc}/gu, "")
      .replace(/^-+/, "");
    // In fish, a backslash escapes even within single quotes.
    return /^[\w@%+=:,./-]*$/.test(text) ? text : `'${text.replace(/['\\]/g, "'\\$&'")}'`;
  });
  return String.raw(parts, ...quoted).trim();
}

/**
 * Formats a time as the value of a field of the type `datetime-local`.
 * @param {number | undefined} ms
 */
export function localSecond(ms) {
  if (ms === undefined) return "";
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return local.toJSON()?.slice(0, "2026-01-31T12:00:00".length) ?? "";
}

/**
 * Formats a time for a command: with the digits that the page shows, and their offset from UTC, so
 * that it means the same on each machine.
 * @param {number} ms
 */
export function withOffset(ms) {
  const minutes = -new Date(ms).getTimezoneOffset();
  if (minutes === 0) return `${localSecond(ms)}Z`;
  const digits = (/** @type {number} */ number) => String(Math.floor(number)).padStart(2, "0");
  const offset = `${digits(Math.abs(minutes) / 60)}:${digits(Math.abs(minutes) % 60)}`;
  return `${localSecond(ms)}${minutes > 0 ? "+" : "-"}${offset}`;
}
