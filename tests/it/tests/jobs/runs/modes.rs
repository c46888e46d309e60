//! Swarm's job modes: completions, the limit of concurrent runs, and attempts.

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Stack};
use serde_json::{Value, json};

use super::service;

pub(crate) fn check(c: &Cluster) -> Result<()> {
    let mut batch = job("replicated-job", 0);
    batch["deploy"]["replicas"] = json!(4);
    batch["x-jaco"] = json!({ "job": { "max_concurrent": 2 } });
    let services = json!({ "batch": batch, "each": job("global-job", 0) });
    let stack = c.node(0).deploy("modes", json!({ "services": services }))?;

    apply_has_waited_for_all(c).context("completions")?;
    at_most_two_ran_at_once(c).context("max_concurrent")?;
    only_a_restart_repeats(c, &stack).context("a second apply")?;
    a_failure_takes_three_attempts(c).context("attempts")
}

fn job(mode: &str, code: u8) -> Value {
    let command = json!(["/probe", "job", "500", code.to_string()]);
    service(json!({ "command": command, "deploy": { "mode": mode, "update_config": null } }))
}

fn apply_has_waited_for_all(c: &Cluster) -> Result<()> {
    let runs = c.node(0).runs("modes")?;
    let has_succeeded = |run: &Value| run["state"] == "succeeded" && run["exit_code"] == 0;
    ensure!(runs.len() == 6 && runs.iter().all(has_succeeded), "{runs:#?}");
    for node in c.nodes() {
        let here = runs.iter().filter(|run| run["service"] == "each" && run["host"] == node.name());
        ensure!(here.count() == 1, "the global job on {}: {runs:#?}", node.name());
    }
    Ok(())
}

/// The engines of a lab share one clock.
fn at_most_two_ran_at_once(c: &Cluster) -> Result<()> {
    let mut spans = Vec::new();
    for (node, container) in c.containers("modes")? {
        if container.service == "batch" {
            let state = c.node(node).engine().inspect(&container.id)?["State"].take();
            spans.push(state["StartedAt"].to_string()..state["FinishedAt"].to_string());
        }
    }
    let running = |time| spans.iter().filter(|span| span.contains(time)).count();
    ensure!(spans.len() == 4 && spans.iter().all(|span| running(&span.start) <= 2), "{spans:#?}");
    Ok(())
}

fn only_a_restart_repeats(c: &Cluster, stack: &Stack) -> Result<()> {
    let applied = c.node(0).apply(stack)?;
    ensure!(applied["changed"] == false, "{applied:#}");
    c.node(0).ok(&["restart", "modes/each"])?;
    let runs = c.node(0).runs("modes")?;
    let again = runs.get(6..).unwrap_or_default();
    let is_each = |run: &Value| run["service"] == "each" && run["state"] == "succeeded";
    ensure!(again.len() == 2 && again.iter().all(is_each), "{runs:#?}");
    // A new container has replaced that of the first run.
    let first = runs.iter().find(|run| is_each(run)).context("no run")?;
    c.node(1).run_log_until(first, "probe: job done").map(drop)
}

fn a_failure_takes_three_attempts(c: &Cluster) -> Result<()> {
    let stack = Stack::new("broken", json!({ "services": { "job": job("replicated-job", 7) } }))?;
    let apply = c.node(0).jaco(&["apply", &stack.path()])?.exits(1)?;
    for part in ["code 7", "probe: job done"] {
        ensure!(apply.stderr.contains(part), "no {part:?} in {apply:?}");
    }
    let run = c.node(0).run_until("broken", |run| run["ended"] == true)?;
    ensure!(run["state"] == "failed" && run["exit_code"] == 7 && run["attempts"] == 3, "{run:#}");
    Ok(())
}
