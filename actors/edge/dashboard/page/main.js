// The frame around the views: navigation, the state of the connection, and the session.

/** @import { Fault, OverviewView } from "jaco-api" */
/** @import { Cluster } from "./cluster.js" */
/** @import { Child } from "./dom.js" */
/** @import { Resource } from "./live.js" */
import { path } from "./address.js";
import { faultOf, post, session, storeProof } from "./api.js";
import { followCluster } from "./cluster.js";
import { deploymentView } from "./deployment.js";
import { diskView } from "./disk/view.js";
import { announce, h, patch } from "./dom.js";
import { eventsView } from "./events.js";
import { keepFocus } from "./focus.js";
import { clock } from "./format.js";
import { historyView } from "./history.js";
import { jobsView } from "./jobs.js";
import { drawNow, read, redraw, start } from "./live.js";
import { loginView } from "./login.js";
import { logsView } from "./logs.js";
import { nodesView, nodeView } from "./nodes.js";
import { overviewView } from "./overview.js";
import { commandLine, glyph, heading, link, loaded, prose } from "./parts.js";
import { worstTone } from "./problems.js";
import { recoveryView } from "./recovery/view.js";
import { replicaView } from "./replicas.js";
import { routesView, routeView } from "./routes.js";

/** @typedef {(overview: OverviewView, subject: string) => Child} View */

/** @type {[pattern: RegExp, name: string, tab: string, view: View][]} */
const VIEWS = [
  [/^\/$/, "overview", "Overview", overviewView],
  [/^\/deployments\/([^/]+)$/, "deployment", "Overview", deploymentView],
  [/^\/deployments\/([^/]+)\/history$/, "history", "Overview", historyView],
  [/^\/deployments\/([^/]+)\/backups$/, "backups", "Overview", recoveryView],
  [/^\/replicas\/([^/]+)$/, "replica", "Overview", replicaView],
  [/^\/nodes$/, "nodes", "Nodes", nodesView],
  [/^\/nodes\/([^/]+)$/, "node", "Nodes", nodeView],
  [/^\/nodes\/([^/]+)\/disk$/, "disk", "Nodes", diskView],
  [/^\/routes$/, "routes", "Routes", routesView],
  [/^\/routes\/([^/]+)$/, "route", "Routes", routeView],
  [/^\/jobs$/, "jobs", "Jobs", jobsView],
  [/^\/events$/, "events", "Events", eventsView],
  [/^\/logs$/, "logs", "Logs", logsView],
];
const TABS = [...new Set(VIEWS.map(([, , tab]) => tab))];
/** @type {Record<string, string | undefined>} The words before the subject, by the name of a view. */
const TITLES = { history: "History of ", backups: "Backups of " };
/** Texts such as "5 min ago" are renewed this often. */
const TICK_MS = 10_000;

const app = /** @type {HTMLElement} */ (document.getElementById("app"));
/** @type {Fault | undefined} */
let refusal;
let shownPath = path();

function draw() {
  keepFocus(app, () => patch(app, refusal ? loggedOut(refusal) : loggedIn()));
  app.querySelector("main")?.setAttribute("aria-busy", String(!!app.querySelector(".loading")));
}

/** @param {Fault} fault */
function loggedOut(fault) {
  document.title = "Log in · JACO";
  const body = loginView(fault, () => setRefusal(undefined));
  return [h("main", { key: "login", "data-view": "login" }, brand("JACO"), body)];
}

function loggedIn() {
  const cluster = followCluster();
  // After an interruption, another `jaco ui` may have the port.
  const { data: visit } = /** @type {Resource<{ login: string, flags?: string }>} */ (
    read("/login", { version: cluster.isOpen, everyMs: 3_600_000 })
  );
  commandLine.flags = visit?.flags ?? "";
  const { name, tab, subject, view } = route();
  const { problems = [], cluster: clusterName = "JACO" } = cluster.data ?? {};
  const alarm = problems.length > 0 ? `(${problems.length}) ` : "";
  const what = `${TITLES[name] ?? ""}${subject || tab || "Not found"}`;
  document.title = `${alarm}${what} · ${clusterName}`;
  const stale = staleness(cluster);
  const connection = status(cluster, !!stale, visit?.login === "token");
  const waiting = () => [
    heading(what),
    h(
      "div.panel",
      {},
      loaded(cluster, () => null),
    ),
  ];
  return [
    h(
      "header",
      {},
      h("button.shortcut", { type: "button", onclick: focusHeading }, "Skip to the content"),
      h("div.bar", {}, brand(clusterName), tabs(tab, cluster.data), connection),
      h("div", { role: "status" }, h("p", { id: "stale", hidden: !stale }, stale)),
    ),
    h(
      "main",
      { key: path(), "data-view": name, "data-stale": !!stale },
      cluster.data ? view(cluster.data, subject) : waiting(),
    ),
  ];
}

/** @returns {{ name: string, tab: string, subject: string, view: View }} */
function route() {
  for (const [pattern, name, tab, view] of VIEWS) {
    const match = pattern.exec(path());
    // Unlike `decodeURIComponent`, this does not throw on a mistyped address.
    const subject = new URLSearchParams(`it=${match?.[1] ?? ""}`).get("it") ?? "";
    if (match) return { name, tab, subject, view };
  }
  const view = () => heading("No such page", { below: link("#/", "Go to the overview") });
  return { name: "missing", tab: "", subject: "", view };
}

/** @param {string} name */
function brand(name) {
  const mark = h("img", { src: "/mark.svg", alt: "", width: 28, height: 28 });
  return h("a.brand", { href: "#/" }, mark, h("span", {}, name));
}

/**
 * @param {string} current
 * @param {OverviewView | undefined} overview
 */
function tabs(current, overview) {
  const problems = overview?.problems ?? [];
  const alarm =
    problems.length > 0 &&
    h(
      "span.alarm",
      { "data-tone": worstTone(problems) },
      h("span.unseen", {}, ", problems: "),
      problems.length,
    );
  const links = TABS.map((tab, index) => {
    const href = index ? `#/${tab.toLowerCase()}` : "#/";
    return h("a", { href, "aria-current": tab === current && "page" }, tab, index === 0 && alarm);
  });
  return h("nav", { "aria-label": "Views" }, links);
}

/**
 * @param {Cluster} cluster
 * @param {boolean} isStale
 * @param {boolean} hasToken
 */
function status({ isOpen }, isStale, hasToken) {
  const state = isStale ? "stale" : isOpen ? "live" : "connecting";
  const tone = isStale ? "warn" : isOpen ? "ok" : "waiting";
  const onclick = () => {
    post("/logout", {}).then(
      () => location.reload(),
      (/** @type {unknown} */ error) => announce(`Not logged out. ${faultOf(error).message}`),
    );
  };
  return h(
    "div.session",
    {},
    h("span", { id: "connection", "data-state": state }, glyph(tone), state),
    hasToken && h("button", { id: "logout", type: "button", onclick }, "Log out"),
  );
}

/**
 * Says why the data on display may be out of date, if it may.
 * @param {Cluster} cluster
 */
function staleness({ data, fault, closedAt }) {
  if (!data) return null;
  if (fault) {
    const title = h("strong", {}, `Not updated since ${clock(closedAt)}. `);
    return [title, prose(fault.message.replace(/\.?$/, ".")), " Reconnecting…"];
  }
  const [warning] = data.warnings;
  return warning && [h("strong", {}, "This may be out of date: "), prose(warning.message)];
}

/** @param {Fault | undefined} fault */
function setRefusal(fault) {
  refusal = fault;
  drawNow();
  if (fault) document.getElementById("token")?.focus();
  else focusHeading();
}

function focusHeading() {
  app.querySelector("h1")?.focus({ preventScroll: true });
}

session.addEventListener("refused", (event) => {
  setRefusal(/** @type {CustomEvent<Fault>} */ (event).detail);
});

addEventListener("popstate", () => {
  drawNow();
  // An entry with a state was visited before, and the browser restores its scroll position.
  const isNew = history.state === null;
  history.replaceState({}, "");
  if (path() === shownPath) return;
  shownPath = path();
  if (isNew) scrollTo(0, 0);
  focusHeading();
});

addEventListener("keydown", (event) => {
  const field = document.getElementById("search");
  if (event.key !== "/" || !field || document.activeElement?.matches("input, select")) return;
  event.preventDefault();
  field.focus();
});

storeProof();
setInterval(redraw, TICK_MS);
start(draw);
