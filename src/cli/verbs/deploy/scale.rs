//! `jaco scale`: overrides the replica counts from the files.

use super::apply::print_warning;
use crate::connect::client::Client;
use crate::output::work;
use crate::output::{notice, show};
use crate::wait::progress::{parse_timeout, reach_unless_stopped, wait_for};
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ReplicaState, ScaleRequest, ScaledView, StatusView, WaitFor};
use jaco_endpoints::{GetStatus, StatusQuery};
use std::collections::BTreeMap;

/// change the number of replicas of a service
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "scale")]
pub(crate) struct Scale {
    /// one or more services with their numbers, such as web=3, shop/web=3 or web 3
    #[argh(positional, arg_name = "SERVICE=N")]
    targets: Vec<String>,
    /// return as soon as the cluster has accepted the change
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Scale) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let mut wanted: BTreeMap<String, BTreeMap<String, u32>> = BTreeMap::new();
    for target in &verb.targets {
        let (deployment, service, replicas) = read(target)?;
        let deployment = project::deployment(globals, deployment)?;
        wanted.entry(deployment).or_default().insert(service.to_owned(), replicas);
    }
    if wanted.is_empty() {
        return Err(Failure::usage("scale needs [<deployment>/]<service>=<replicas>"));
    }
    for (deployment, services) in wanted {
        let scaled = client.call(jaco_endpoints::Scale {
            name: deployment.clone(),
            body: ScaleRequest { services },
        })?;
        for warning in &scaled.warnings {
            print_warning(globals, warning);
        }
        work::announce(globals, &scaled.work);
        let lines = scaled.services.iter().map(|service| {
            format!("Scaled {deployment}/{}: {} -> {}\n", service.name, service.from, service.to)
        });
        let lines: String = lines.collect();
        if !verb.detach {
            let wanted = wait_for(&deployment, WaitFor::Active, None, limit);
            reach_unless_stopped(globals, client, &wanted)?;
        }
        show(globals, &scaled, || lines);
        let query = StatusQuery { target: Some(deployment), ..StatusQuery::default() };
        // The change is made, even if this fails.
        let status = client.call_once(GetStatus { query }).unwrap_or_default();
        caveats(&scaled, &status).iter().for_each(|line| notice(globals, line));
    }
    Ok(())
}

/// Returns the reasons why the scaled services do not run as many replicas as their counts say.
fn caveats(scaled: &ScaledView, status: &StatusView) -> Vec<String> {
    let is_scaled = |name: &String| scaled.services.iter().any(|service| service.name == *name);
    let mut lines = Vec::new();
    // The wait reports a deployment that is stopped as a whole.
    for row in status.deployments.iter().filter(|row| !row.state.is_stopped_or_stopping()) {
        for service in row.stopped.iter().filter(|service| is_scaled(service)) {
            let name = format!("{}/{service}", row.name);
            lines.push(format!("{name} is stopped; the change applies at `jaco start {name}`"));
        }
    }
    let replicas = status.replicas.iter().filter(|row| is_scaled(&row.service));
    for row in replicas.filter(|row| row.state == ReplicaState::Lost) {
        lines.push(format!("warning: {} is lost with {}", row.instance, row.host));
    }
    lines
}

/// Parses `[<deployment>/]<service>=<replicas>`.
fn read(target: &str) -> Result<(Option<&str>, &str, u32), Failure> {
    let parts = target.split_once('=').and_then(|(names, number)| {
        let (deployment, service) = names.split_once('/').unzip();
        Some((deployment, service.unwrap_or(names), number.parse().ok()?))
    });
    parts.ok_or_else(|| {
        Failure::usage(format!("{target} is not [<deployment>/]<service>=<replicas>"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{DeploymentRow, ReplicaRow, ScaledService};

    #[test]
    fn a_scaled_service_that_is_stopped_or_lost_is_named() {
        let service = |name: &str| ScaledService { name: name.to_owned(), from: 1, to: 2 };
        let services = vec![service("web"), service("db")];
        let scaled = ScaledView { deployment: "shop".into(), services, ..ScaledView::default() };
        let stopped = vec!["web".to_owned(), "cache".to_owned()];
        let lost = ReplicaRow {
            instance: "shop-db-0.g1".into(),
            service: "db".into(),
            state: ReplicaState::Lost,
            host: "b".into(),
            ..ReplicaRow::default()
        };
        let status = StatusView {
            deployments: vec![DeploymentRow { name: "shop".into(), stopped, ..Default::default() }],
            replicas: vec![lost],
            ..StatusView::default()
        };
        let wanted = [
            "shop/web is stopped; the change applies at `jaco start shop/web`",
            "warning: shop-db-0.g1 is lost with b",
        ];
        assert_eq!(caveats(&scaled, &status), wanted);
    }
}
