// The address: its fragment holds the view as a path, and the filters as a query.

import { withQuery } from "./api.js";
import { drawNow } from "./live.js";

function parse() {
  const [path = "", ...query] = location.hash.slice(1).split("?");
  return { path: path || "/", query: new URLSearchParams(query.join("?")) };
}

export function path() {
  return parse().path;
}

/**
 * Returns the value of a filter, or an empty string.
 * @param {string} name
 */
export function filter(name) {
  return parse().query.get(name) ?? "";
}

/**
 * Returns a filter that is a time. It is in Unix milliseconds, so that a link means the same in each
 * time zone.
 * @param {string} name
 */
export function time(name) {
  const text = filter(name);
  return /^\d{1,14}$/.test(text) ? Number(text) : undefined;
}

/**
 * Returns the current address with other filters, on the first page unless they name one.
 * @param {Record<string, string | number>} changes
 */
export function filtered(changes) {
  return withQuery(`#${path()}`, { ...Object.fromEntries(parse().query), page: "", ...changes });
}

/**
 * Changes a filter. Typing replaces the entry in the history, so that Back skips the keystrokes.
 * @param {string} name
 * @param {string} value
 * @param {"pushState" | "replaceState"} method
 */
export function setFilter(name, value, method) {
  history[method]({}, "", filtered({ [name]: value }));
  drawNow();
}

/**
 * Returns true if one of the texts contains the filter `q`, in any case.
 * @param {(string | null | undefined)[]} texts
 */
export function matches(...texts) {
  return texts.join("\n").toLowerCase().includes(filter("q").trim().toLowerCase());
}

const segment = encodeURIComponent;

/** The addresses of the views. */
export const to = {
  /** @type {(name: string, service?: string) => string} */
  deployment: (name, service) => withQuery(`#/deployments/${segment(name)}`, { service }),
  /** @type {(name: string) => string} */
  history: (name) => `#/deployments/${segment(name)}/history`,
  /** @type {(name: string, data?: string) => string} */
  backups: (name, data) => withQuery(`#/deployments/${segment(name)}/backups`, { data }),
  /** @type {(id: string) => string} */
  replica: (id) => `#/replicas/${segment(id)}`,
  /** @type {(name: string) => string} */
  node: (name) => `#/nodes/${segment(name)}`,
  /** @type {(node: string) => string} */
  disk: (node) => `#/nodes/${segment(node)}/disk`,
  /** @type {(q: string) => string} */
  routes: (q) => withQuery("#/routes", { q }),
  /** @type {(route: { domain: string, path?: string }) => string} */
  route: ({ domain, path = "" }) => `#/routes/${segment(domain + path)}`,
  /** @type {(deployment: string) => string} */
  jobs: (deployment) => withQuery("#/jobs", { deployment }),
  /** @type {(target: string) => string} */
  events: (target) => withQuery("#/events", { target }),
  /** @type {(target: string) => string} */
  logs: (target) => withQuery("#/logs", { target }),
};
