//! `jaco stop` and `jaco start`: end the containers of services, and bring them back.

use crate::connect::client::Client;
use crate::output::work;
use crate::output::{notice, show};
use crate::wait::progress::{parse_timeout, wait_for, watch};
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{SwitchRequest, SwitchedView, WaitFor};
use jaco_endpoints::{StartServices, StopServices};
use std::collections::{BTreeMap, BTreeSet};

/// stop services without removing them
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "stop")]
pub(crate) struct Stop {
    /// deployments or services (default: the project here)
    #[argh(positional, arg_name = "TARGET")]
    targets: Vec<String>,
    /// return as soon as the cluster has accepted the change
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

/// start stopped services again
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "start")]
pub(crate) struct Start {
    /// deployments or services (default: the project here)
    #[argh(positional, arg_name = "TARGET")]
    targets: Vec<String>,
    /// return as soon as the cluster has accepted the change
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

/// The differences between the two verbs.
struct Direction {
    call: fn(&Client, String, SwitchRequest) -> Result<SwitchedView, Failure>,
    goal: WaitFor,
    /// The first word of a result, with and without waiting.
    done: &'static str,
    doing: &'static str,
    /// The result if nothing had to change, with and without waiting.
    unchanged: &'static str,
    requested: &'static str,
}

const STOP: Direction = Direction {
    call: |client, name, body| client.call(StopServices { name, body }),
    goal: WaitFor::Stopped,
    done: "Stopped",
    doing: "Stopping",
    unchanged: "Already stopped",
    requested: "Already stopped or stopping",
};

const START: Direction = Direction {
    call: |client, name, body| client.call(StartServices { name, body }),
    goal: WaitFor::Active,
    done: "Started",
    doing: "Starting",
    unchanged: "Nothing is stopped",
    requested: "Nothing is stopped",
};

pub(crate) fn stop(globals: &Globals, client: &Client, verb: &Stop) -> Outcome {
    STOP.run(globals, client, &verb.targets, verb.detach, &verb.timeout)
}

pub(crate) fn start(globals: &Globals, client: &Client, verb: &Start) -> Outcome {
    START.run(globals, client, &verb.targets, verb.detach, &verb.timeout)
}

impl Direction {
    fn run(
        &self,
        globals: &Globals,
        client: &Client,
        given: &[String],
        detach: bool,
        timeout: &str,
    ) -> Outcome {
        let limit = parse_timeout(timeout)?;
        let targets = project::targets(globals, client, given)?;
        // All changes are committed first, so that one slow deployment holds up no other.
        let mut changes = Vec::new();
        for (name, services) in by_deployment(&targets) {
            let body = SwitchRequest { services: services.clone() };
            let changed = (self.call)(client, name.to_owned(), body)?;
            work::announce(globals, &changed.work);
            changes.push((changed, services));
        }
        for (changed, named) in changes {
            let awaited: Vec<Option<String>> = if detach {
                Vec::new()
            } else if named.is_empty() {
                vec![None]
            } else {
                named.iter().cloned().map(Some).collect()
            };
            let mut completed = Vec::new();
            for service in awaited {
                let mut wanted = wait_for(&changed.deployment, self.goal, None, limit);
                wanted.query.service = service;
                let result = watch(globals, client, &wanted)?;
                if let Some(error) = result.error {
                    return Err(error.into());
                }
                let finished = result.services.into_iter().filter(|service| service.completed);
                completed.extend(finished.map(|service| service.name));
            }
            show(globals, &changed, || self.text(&changed, &named, &completed, detach));
            if matches!(self.goal, WaitFor::Stopped) {
                name_schedules(globals, &changed);
            }
        }
        Ok(())
    }

    fn text(
        &self,
        changed: &SwitchedView,
        named: &[String],
        completed: &[String],
        detach: bool,
    ) -> String {
        let name = &changed.deployment;
        let lines = |word: &str, services: &[String]| -> String {
            let line = |service: &String| {
                let note = if completed.contains(service) { " (completed)" } else { "" };
                format!("{word} {name}/{service}{note}\n")
            };
            services.iter().map(line).collect()
        };
        let unchanged = if detach { self.requested } else { self.unchanged };
        if !changed.services.is_empty() {
            lines(if detach { self.doing } else { self.done }, &changed.services)
        } else if named.is_empty() {
            format!("{unchanged}: {name}\n")
        } else {
            lines(&format!("{unchanged}:"), named)
        }
    }
}

/// Names the schedules that a stop leaves.
fn name_schedules(globals: &Globals, stop: &SwitchedView) {
    let name = &stop.deployment;
    if !stop.schedules.is_empty() {
        let schedules = stop.schedules.join(", ");
        notice(
            globals,
            &format!("Schedules that go on: {schedules}; stop all with: jaco stop {name}"),
        );
    }
}

/// Groups the services by deployment. A deployment that is named as a whole has an empty list.
fn by_deployment(targets: &[String]) -> BTreeMap<&str, Vec<String>> {
    let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for target in BTreeSet::from_iter(targets) {
        match target.split_once('/') {
            Some((name, _)) if targets.iter().any(|whole| whole == name) => {}
            Some((name, service)) => groups.entry(name).or_default().push(service.to_owned()),
            None => _ = groups.insert(target, Vec::new()),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_deployment_includes_its_services() {
        let targets = ["shop/web", "blog/db", "shop/db", "blog", "shop/web"].map(str::to_owned);
        let groups = Vec::from_iter(by_deployment(&targets));
        assert_eq!(groups, [("blog", vec![]), ("shop", vec!["db".to_owned(), "web".to_owned()])]);
    }
}
