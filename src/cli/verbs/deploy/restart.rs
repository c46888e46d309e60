//! `jaco restart`: replaces containers with an unchanged spec, or restarts them in place.

use super::apply::print_warning;
use crate::connect::client::Client;
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::show;
use crate::output::{visitors, work};
use crate::wait::progress::{parse_timeout, reach_replicas, wait_for};
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ReplicaRow, ReplicaState, RestartRequest, WaitFor};
use jaco_endpoints::{ListReplicas, PlanRestart, ReplicasQuery};
use jaco_model::{Fault, Millis};

/// restart services with new containers
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "restart")]
pub(crate) struct Restart {
    /// deployments, services or replicas (default: this directory's project)
    #[argh(positional, arg_name = "TARGET")]
    targets: Vec<String>,
    /// restart the existing containers, which keep their files, instead of replacing them
    #[argh(switch)]
    in_place: bool,
    /// return as soon as the cluster has accepted the change
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Restart) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let targets = project::targets(globals, client, &verb.targets)?;
    targets.into_iter().try_for_each(|target| restart(globals, client, verb, target, limit))
}

fn restart(
    globals: &Globals,
    client: &Client,
    verb: &Restart,
    target: String,
    limit: Millis,
) -> Outcome {
    let body = RestartRequest { target: target.clone(), in_place: verb.in_place };
    let shown = confirm_changes_to_data(globals, client, &body)?;
    let restarted = client.call(jaco_endpoints::Restart { body })?;
    work::announce(globals, &restarted.work);
    visitors::announce(globals, &restarted.visitors);
    for warning in restarted.warnings.iter().filter(|warning| !shown.contains(warning)) {
        print_warning(globals, warning);
    }
    let mut stranded = Vec::new();
    if !verb.detach {
        let wanted = wait_for(&restarted.deployment, WaitFor::Active, None, limit);
        reach_replicas(globals, client, &wanted)?;
        let deployment = Some(restarted.deployment.clone());
        let query = ReplicasQuery { deployment, ..ReplicasQuery::default() };
        stranded = stranded_replicas(&client.call(ListReplicas { query })?);
    }
    let done = if verb.detach { "Restarting" } else { "Restarted" };
    let line = |name: String| match stranded.iter().find(|row| row.instance == name) {
        Some(row) => format!("Restarting {name} once {} is back\n", row.host),
        None => format!("{done} {name}\n"),
    };
    show(globals, &restarted, || {
        if restarted.started.is_empty() && restarted.restarted.is_empty() {
            return format!("No container of {target} was there to restart\n");
        }
        let started =
            restarted.started.iter().map(|service| format!("{}/{service}", restarted.deployment));
        started.chain(restarted.restarted.iter().cloned()).map(line).collect()
    });
    Ok(())
}

/// Shows the changes to data before they are made, asks in a terminal, and returns them.
fn confirm_changes_to_data(
    globals: &Globals,
    client: &Client,
    body: &RestartRequest,
) -> Result<Vec<Fault>, Failure> {
    // The restart itself reports a wrong name.
    let Ok(plan) = client.call_once(PlanRestart { body: body.clone() }) else {
        return Ok(Vec::new());
    };
    for warning in &plan.warnings {
        print_warning(globals, warning);
    }
    if !plan.warnings.is_empty() && !globals.yes && has_terminal() {
        require_yes(&format!("Restart {}?", body.target))?;
    }
    Ok(plan.warnings)
}

/// Returns the lost instances that have no successor. A rollout ends without them.
fn stranded_replicas(rows: &[ReplicaRow]) -> Vec<ReplicaRow> {
    let is_lost = |row: &ReplicaRow| row.state == ReplicaState::Lost;
    let is_stranded =
        |row: &&ReplicaRow| rows.iter().filter(|other| other.id == row.id).all(is_lost);
    rows.iter().filter(is_stranded).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_waits_for_its_node_is_not_restarted() {
        let row = |id: &str, state| ReplicaRow { id: id.into(), state, ..ReplicaRow::default() };
        let rows = [
            row("shop-db-0", ReplicaState::Lost),
            row("shop-web-0", ReplicaState::Lost),
            row("shop-web-0", ReplicaState::Running),
        ];
        assert_eq!(stranded_replicas(&rows), rows[..1]);
    }
}
