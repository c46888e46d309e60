// Requests to the API at the page's own origin.

/** @import { ErrorBody, Fault } from "jaco-api" */

/** A stream that is silent for this long has missed its heartbeats. */
const SILENCE_MS = 40_000;
const REQUEST_TIMEOUT_MS = 30_000;

/** @type {Fault} */
export const NO_ANSWER = { code: "unreachable", message: "The cluster does not answer." };

/** Fires `refused` when the API wants a log-in; its `detail` is the fault. */
export const session = new EventTarget();

/**
 * Stores the proof that `jaco ui` has put in the address. Other local servers receive the cookie,
 * since cookies ignore ports, but they cannot read this origin's storage.
 */
export function storeProof() {
  const given = new URLSearchParams(location.search).get("proof") ?? "";
  // Any site can link here, and a value that no header can hold would fail every request.
  if (/^[0-9a-f]{32}$/.test(given)) localStorage.setItem("proof", given);
  history.replaceState({}, "", `/${location.hash}`);
}

function proof() {
  return localStorage.getItem("proof") ?? "1";
}

/** An error response. */
class ApiError extends Error {
  /** @param {Fault} fault */
  constructor(fault) {
    super(fault.message);
    this.fault = fault;
  }
}

/**
 * @param {unknown} error
 * @returns {Fault}
 */
export function faultOf(error) {
  return error instanceof ApiError ? error.fault : NO_ANSWER;
}

/**
 * Returns true if the same request would fail again, so that earlier data no longer applies.
 * @param {Fault} fault
 */
export function isFinal({ code }) {
  return /not_found$|^unknown_|^(forbidden|usage|validation_failed|unsupported|version_skew)$/.test(
    code,
  );
}

/**
 * Appends the parameters that have a value.
 * @param {string} path
 * @param {Record<string, string | number | boolean | null | undefined>} parameters
 */
export function withQuery(path, parameters) {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value) query.set(name, String(value));
  }
  const text = query.toString().replaceAll("%2F", "/");
  return text ? `${path}?${text}` : path;
}

/**
 * Sends a GET request, or a POST request if there is a body.
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {object} [body]
 */
async function send(path, signal, body) {
  const response = await fetch(path, {
    method: body ? "POST" : "GET",
    headers: { "X-Jaco-Dashboard": proof(), ...(body && { "Content-Type": "application/json" }) },
    body: body ? JSON.stringify(body) : null,
    cache: "no-store",
    signal,
  });
  if (response.ok) return response;
  const reply = /** @type {Partial<ErrorBody>} */ (await response.json().catch(() => ({})));
  const message = `The server answered with status ${response.status}.`;
  const fault = reply.error ?? { code: "unreachable", message };
  if (response.status === 401 && path.startsWith("/v1/")) {
    session.dispatchEvent(new CustomEvent("refused", { detail: fault }));
  }
  throw new ApiError(fault);
}

/**
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {number} [timeoutMs]
 * @returns {Promise<unknown>}
 */
export async function get(path, signal, timeoutMs = REQUEST_TIMEOUT_MS) {
  const limited = AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]);
  return (await send(path, limited)).json();
}

/**
 * @param {"/login" | "/logout"} path
 * @param {object} body
 */
export async function post(path, body) {
  await send(path, AbortSignal.timeout(REQUEST_TIMEOUT_MS), body);
}

/**
 * Yields the values of a stream of JSON lines. An error line, or a long silence, throws.
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {object} [body]
 * @returns {AsyncGenerator<unknown>}
 */
export async function* lines(path, signal, body) {
  const closer = new AbortController();
  const close = () => closer.abort();
  let watchdog = setTimeout(close, SILENCE_MS);
  try {
    const response = await send(path, AbortSignal.any([signal, closer.signal]), body);
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    let partial = "";
    for (let chunk = await reader?.read(); chunk?.value; chunk = await reader?.read()) {
      clearTimeout(watchdog);
      watchdog = setTimeout(close, SILENCE_MS);
      const complete = (partial + chunk.value).split("\n");
      partial = complete.pop() ?? "";
      for (const line of complete.filter((it) => it.trim())) {
        const value = /** @type {Partial<ErrorBody>} */ (JSON.parse(line));
        if (value.error) throw new ApiError(value.error);
        yield value;
      }
    }
  } finally {
    clearTimeout(watchdog);
    close();
  }
}
