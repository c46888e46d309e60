// Tables, and the controls that filter them through the address.

/** @import { Child } from "./dom.js" */
import { filter, filtered, matches, setFilter } from "./address.js";
import { h, textOf } from "./dom.js";

/**
 * The cells of a row, by the titles of their columns.
 * @template T
 * @typedef {Record<string, (row: T) => Child>} Columns
 */

const PAGE_ROWS = 50;

/**
 * A table whose first column names the row. On a phone each row is a card.
 * @template T
 * @param {T[]} rows
 * @param {(row: T) => string} keyOf
 * @param {Columns<T>} columns
 */
export function table(rows, keyOf, columns) {
  const titles = Object.keys(columns).map((title) => h("th", { scope: "col" }, title));
  const body = rows.map((row) => {
    const cells = Object.entries(columns).map(([title, cell], index) =>
      index ? h("td", { "data-label": title }, cell(row)) : h("th", { scope: "row" }, cell(row)),
    );
    return h("tr", { key: keyOf(row), "data-key": keyOf(row) }, cells);
  });
  return h("table", {}, h("thead", {}, h("tr", {}, titles)), h("tbody", {}, body));
}

/**
 * Returns the rows that show the text of the filter `q`.
 * @template T
 * @param {T[]} rows
 * @param {Columns<T>} columns
 * @param {(row: T) => (string | null | undefined)[]} [names] Finds a row too, although no cell has it.
 */
export function matching(rows, columns, names = () => []) {
  if (!filter("q")) return rows;
  const cells = Object.values(columns);
  return rows.filter((row) => matches(...cells.map((cell) => textOf(cell(row))), ...names(row)));
}

/**
 * Returns the rows of the page that the address names, and links to its neighbours.
 * @template T
 * @param {T[]} all
 */
export function paged(all) {
  const last = Math.max(1, Math.ceil(all.length / PAGE_ROWS));
  const page = Math.min(last, Math.max(1, Number.parseInt(filter("page"), 10) || 1));
  const first = (page - 1) * PAGE_ROWS;
  const rows = all.slice(first, first + PAGE_ROWS);
  const pager = h(
    "nav.pager",
    { "aria-label": "Pages" },
    h("span", {}, `${first + 1}–${first + rows.length} of ${all.length}`),
    page > 1 && turn(page - 1, "Previous"),
    page < last && turn(page + 1, "Next"),
  );
  return { rows, pager: last > 1 && pager };
}

/**
 * @param {number} page
 * @param {string} text
 */
function turn(page, text) {
  const onclick = (/** @type {Event} */ event) =>
    /** @type {Element} */ (event.target).closest(".panel")?.scrollIntoView();
  return h("a", { href: filtered({ page }), onclick }, text);
}

/**
 * The field of the filter `q`.
 * @param {string} label
 * @param {(event: KeyboardEvent) => void} [onkeydown]
 */
export function search(label, onkeydown) {
  return h("input", {
    id: "search",
    type: "search",
    "aria-label": label,
    "aria-keyshortcuts": "/",
    placeholder: label,
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
    value: filter("q"),
    oninput: (/** @type {Event} */ event) => setFilter("q", entered(event), "replaceState"),
    onkeydown,
  });
}

/**
 * A choice for a filter. The value in the address is offered even if `options` lacks it.
 * @param {string} name
 * @param {string} label
 * @param {[value: string, text: string][]} options
 * @param {string} [value]
 */
export function choice(name, label, options, value = filter(name)) {
  const all = new Map(options);
  if (!all.has(value)) all.set(value, value);
  const onchange = (/** @type {Event} */ event) => setFilter(name, entered(event), "pushState");
  const items = [...all].map(([key, text]) => h("option", { key, value: key }, text));
  return h("select", { name, "aria-label": label, value, onchange }, items);
}

/**
 * Returns the options of a choice among names, after one for no filter.
 * @param {string} unfiltered
 * @param {string[]} names
 * @returns {[string, string][]}
 */
export function anyOf(unfiltered, names) {
  return [["", unfiltered], ...new Map(names.map((name) => [name, name]))];
}

/** @param {Event} event */
function entered(event) {
  return /** @type {HTMLInputElement} */ (event.target).value;
}
