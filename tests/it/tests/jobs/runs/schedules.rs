//! Schedules by the clock and by hand: their runs, history, failures, pauses and refusals.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Stack, list, only, run_id, unix_ms};
use jaco_lab::until_true;
use serde_json::{Value, json};

use super::service;

/// Seconds from the apply to the first time. A slower apply only makes the test wait a minute.
const LEAD: u64 = 20;

const TIMEOUT: Duration = Duration::from_secs(90);

/// A deployment whose schedules fire at the same second of each minute.
pub(crate) struct Trial {
    stack: Stack,
    expression: String,
    /// The runs that existed when `paused` was paused.
    early: Vec<Value>,
}

impl Trial {
    pub(crate) fn begin(c: &Cluster) -> Result<Trial> {
        let expression = format!("{} * * * * *", (unix_ms() / 1_000 + LEAD) % 60);
        let stack = c.node(0).deploy("cron", project(&expression, "1"))?;
        c.node(0).ok(&["cron", "pause", "cron/paused"])?;
        Ok(Trial { stack, expression, early: c.node(0).runs("cron")? })
    }

    pub(crate) fn check(&self, c: &Cluster) -> Result<()> {
        unreadable_schedules_are_refused(c).context("refusals")?;
        history_keeps_the_last_runs(c).context("history")?;
        entries_run_beside_and_in_a_replica(c).context("x-jaco.cron")?;
        a_failure_is_shown(c).context("a failed run")?;
        self.a_pause_outlasts_a_time_and_an_apply(c).context("a pause")
    }

    fn a_pause_outlasts_a_time_and_an_apply(&self, c: &Cluster) -> Result<()> {
        let node = c.node(0);
        let is_new = |run: &Value| self.early.iter().all(|early| early["run"] != run["run"]);
        let tick = node.run_until("cron/tick", |run| is_new(run) && run["state"] == "succeeded")?;
        ensure!(tick["trigger"] == "schedule" && tick["scheduled_at"].is_string(), "{tick:#}");
        node.run_log_until(&tick, "version 1")?;

        node.redeploy(&self.stack, project(&self.expression, "2"))?;
        let runs = node.runs("cron/paused")?;
        ensure!(!runs.iter().any(is_new), "a paused schedule has {runs:#?}");
        let listed = node.ok(&["cron", "ls", "cron/paused"])?;
        ensure!(only(&listed)?["paused"] == true && listed[0]["next"] == json!([]), "{listed:#}");
        let resumed = node.ok(&["cron", "resume", "cron/paused"])?;
        ensure!(list(&only(&resumed)?["next"])?.len() == 3, "{resumed:#}");
        Ok(())
    }
}

fn project(expression: &str, version: &str) -> Value {
    let scheduled = |script: &str, settings: Value| {
        service(json!({ "command": ["sh", "-c", script], "x-jaco": settings }))
    };
    let every_minute = |script: &str| scheduled(script, json!({ "schedule": expression }));
    let entry = |name: &str| {
        let command = json!(["sh", "-c", format!("echo {name} >>/marks; cat /marks")]);
        json!({ "name": name, "schedule": expression, "command": command, "in": name })
    };
    let by_hand = json!({ "schedule": "0 0 29 2 *", "job": { "history": 2 } });
    json!({ "services": {
        "tick": every_minute(&format!("echo version {version}")),
        "paused": every_minute(&format!("echo version {version}")),
        "broken": every_minute("echo no luck; exit 3"),
        "report": scheduled("echo a report", by_hand),
        "web": service(json!({ "x-jaco": { "cron": [entry("new"), entry("replica")] } })),
    } })
}

fn unreadable_schedules_are_refused(c: &Cluster) -> Result<()> {
    let waits = "x-jaco: {schedule: '@daily'}\n  b:\n    image: shell:1\n    \
        depends_on: {a: {condition: service_completed_successfully}}";
    let stack = Stack::new("refused", json!({}))?;
    for (lines, position, cause) in [
        ("x-jaco: {schedule: '61 * * * *'}", "compose.yaml:5:", "schedule"),
        ("x-jaco: {schedule: '0 0 30 2 *'}", "compose.yaml:5:", "never"),
        ("x-jaco: {schedule: '@daily', schedule_timezone: Mars/Gale}", "compose.yaml:5:", "Mars"),
        (waits, "compose.yaml:8:", "schedule"),
    ] {
        let text = format!("name: refused\nservices:\n  a:\n    image: shell:1\n    {lines}\n");
        fs::write(stack.dir().join("compose.yaml"), text)?;
        let apply = c.node(0).jaco(&["apply", &stack.path()])?.exits(1)?;
        let is_explained = apply.stderr.contains(position) && apply.stderr.contains(cause);
        ensure!(is_explained, "{lines}: no {position} or no {cause:?} in {apply:?}");
    }
    Ok(())
}

fn history_keeps_the_last_runs(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    let run = || node.ok(&["cron", "run", "--wait", "cron/report"]);
    let started = [run()?, run()?, run()?];
    let kept = node.runs("cron/report")?;
    let ids = |runs: &[Value]| Vec::from_iter(runs.iter().map(|run| run["run"].clone()));
    ensure!(ids(&kept) == ids(&started[1..]), "of {:?}, {kept:#?} are kept", ids(&started));
    until_true("the removal of the containers", TIMEOUT, || {
        let containers = c.containers("cron")?;
        Ok(containers.iter().all(|(_, container)| container.service != "report"))
    })?;
    kept.iter().try_for_each(|run| c.node(1).run_log_until(run, "a report").map(drop))
}

fn entries_run_beside_and_in_a_replica(c: &Cluster) -> Result<()> {
    let succeeded = |schedule: &str| {
        let is_met = |run: &Value| run["schedule"] == schedule && run["state"] == "succeeded";
        c.node(0).run_until("cron/web", is_met)
    };
    let log = c.node(0).run_log_until(&succeeded("cron/web/new")?, "new")?;
    ensure!(log == "new\n", "the run had a used container: {log:?}");
    succeeded("cron/web/replica")?;
    let marks = c.node(0).jaco(&["exec", "cron/web", "cat", "/marks"])?.exits(0)?.stdout;
    let are_its_own = !marks.is_empty() && marks.lines().all(|line| line == "replica");
    ensure!(are_its_own, "the replica has the marks {marks:?}");
    Ok(())
}

fn a_failure_is_shown(c: &Cluster) -> Result<()> {
    let node = c.node(1);
    let run = node.run_until("cron/broken", |run| run["state"] == "failed")?;
    ensure!(run["exit_code"] == 3 && run["attempts"] == 1, "{run:#}");
    node.run_log_until(&run, "no luck")?;
    node.jaco(&["wait", &format!("job/{}", run_id(&run)?)])?.exits(1)?;
    for command in ["status", "why"] {
        let mut last = None;
        // The next run may be under way at this moment.
        until_true(&format!("the failure in `{command}`"), TIMEOUT, || {
            let text = &last.insert(node.jaco(&[command, "cron"])?).stdout;
            Ok(text.contains("cron/broken") && text.contains("code 3"))
        })
        .with_context(|| format!("{last:?}"))?;
    }
    Ok(())
}
