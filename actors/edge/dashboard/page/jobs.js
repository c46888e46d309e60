// Schedules, and the runs of jobs, schedules and commands.

/** @import { OverviewView, RunView, ScheduleView } from "jaco-api" */
/** @import { Resource } from "./live.js" */
/** @import { Columns } from "./table.js" */
import { filter, to } from "./address.js";
import { withQuery } from "./api.js";
import { h } from "./dom.js";
import { duration, shell } from "./format.js";
import { read } from "./live.js";
import {
  ago,
  badge,
  commands,
  empty,
  heading,
  link,
  loaded,
  note,
  prose,
  section,
} from "./parts.js";
import { problems } from "./problems.js";
import { anyOf, choice, matching, paged, search, table } from "./table.js";

/** @param {OverviewView} overview */
export function jobsView(overview) {
  const deployment = filter("deployment");
  const pace = { version: overview, everyMs: 10_000 };
  const schedules = /** @type {Resource<ScheduleView[]>} */ (
    read(withQuery("/v1/schedules", { deployment }), pace)
  );
  const runs = /** @type {Resource<RunView[]>} */ (
    read(withQuery("/v1/runs", { deployment }), pace)
  );
  const names = overview.deployments.map((it) => it.status.name);
  const first = matching(schedules.data ?? [], SCHEDULE_COLUMNS)[0]?.schedule;
  const failing = overview.problems.filter((it) => it.kind.startsWith("job_"));
  const whose = choice("deployment", "Deployment", anyOf("All deployments", names));
  return [
    heading("Jobs", { actions: [search("Filter"), whose] }),
    problems(failing.filter((it) => !deployment || it.deployment === deployment)),
    section("Schedules", loaded(schedules, scheduleTable)),
    section("Runs", loaded(runs, runTable)),
    commands({
      "The same as text": shell`jaco job ls ${deployment}`,
      "Run a schedule now": first && shell`jaco cron run ${first}`,
      "Pause a schedule": first && shell`jaco cron pause ${first}`,
    }),
  ];
}

/** @type {Columns<ScheduleView>} */
const SCHEDULE_COLUMNS = {
  Schedule: (it) => it.schedule,
  "Last run": ({ last, problem }) => [
    last ? [badge(last.state), ago(last.finished_at ?? last.created_at)] : "none yet",
    problem && note(prose(problem.message)),
  ],
  "Next run": (it) => (it.paused ? badge("paused") : ago(it.next[0])),
  Times: (it) => [h("code", {}, it.expression), ` ${it.timezone}`],
};

/** @param {ScheduleView[]} all */
function scheduleTable(all) {
  if (all.length === 0) return empty("No schedules", "Give a service a `schedule` or `cron`.");
  const rows = matching(all, SCHEDULE_COLUMNS);
  if (rows.length === 0) return empty("No schedule matches");
  return table(rows, (it) => it.schedule, SCHEDULE_COLUMNS);
}

/** @type {Columns<RunView>} */
const RUN_COLUMNS = {
  Run: (it) => [it.run, note(it.schedule ?? `${it.deployment}/${it.service}`)],
  State: (it) => [badge(it.state), it.message && note(prose(it.message))],
  Trigger: (it) => it.trigger,
  Started: (it) => ago(it.started_at ?? it.created_at),
  Duration: ({ started_at: start, finished_at: end, ended }) =>
    start && (end ?? !ended) && duration((end ? Date.parse(end) : Date.now()) - Date.parse(start)),
  Node: (it) => it.host && link(to.node(it.host), it.host),
  Output: (it) =>
    it.instance && h("a", { href: to.logs(it.run), "aria-label": `Log of ${it.run}` }, "Log"),
};

/** @param {RunView[]} all */
function runTable(all) {
  const { rows, pager } = paged(matching(all, RUN_COLUMNS).toReversed());
  if (rows.length === 0) return empty(all.length > 0 ? "No run matches" : "No runs yet");
  return [table(rows, (it) => it.run, RUN_COLUMNS), pager];
}
