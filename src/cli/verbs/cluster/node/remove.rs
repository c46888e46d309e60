//! `jaco node remove`.

use super::list::members;
use crate::connect::client::Client;
use crate::connect::contexts::forget_node;
use crate::output::prompt::{ask_to_remove, has_terminal};
use crate::output::work::{self, Remaining};
use crate::output::{list, notice, show};
use crate::time::parse_duration_flag;
use crate::verbs::deploy::apply::print_warning;
use crate::wait::{Pace, Waiter};
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{CopyRole, NodeView, RemoveNodeRequest, VolumeView};
use jaco_endpoints::{ListVolumes, PlanNodeRemoval, RemoveNode};
use jaco_model::{ErrorCode, Millis};
use std::io::IsTerminal;

/// remove a node from the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "remove")]
pub(crate) struct Remove {
    /// the name of the node, as `jaco node ls` shows it
    #[argh(positional, arg_name = "NODE")]
    host: String,
    /// remove the node at once: end what runs on it, and give up data that only it has
    #[argh(switch)]
    force: bool,
    /// return as soon as the removal has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 5m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"5m\")")]
    deadline: String,
}

const PACE: Pace = Pace::every_ms(200);

pub(super) fn remove(globals: &Globals, client: &Client, verb: &Remove) -> Outcome {
    let limit = parse_duration_flag("--deadline", &verb.deadline)?;
    let host = &verb.host;
    let body = RemoveNodeRequest { force: verb.force };
    let mut printed = Vec::new();
    if verb.force && !globals.yes && std::io::stdin().is_terminal() {
        // The removal itself reports a refusal.
        let plan = client.call_once(PlanNodeRemoval { name: host.clone(), query: body.clone() });
        let plan = plan.unwrap_or_default();
        plan.warnings.iter().for_each(|warning| print_warning(globals, warning));
        work::warn_before_question(&plan.work);
        printed = plan.warnings;
        let volumes = client.call_once(ListVolumes {}).unwrap_or_default();
        let diverged = diverged_warning(host, &volumes).unwrap_or_default();
        ask_to_remove(&(diverged + &question(host, &volumes)))?;
    } else if !globals.yes && has_terminal() {
        let volumes = client.call(ListVolumes {})?;
        if let Some(question) = diverged_question(host, &volumes) {
            ask_to_remove(&question)?;
        }
    }
    // The removal reports what is wrong with the daemon.
    let cluster = client.recent_cluster().unwrap_or_default();
    let mut response = client.call(RemoveNode { name: host.clone(), body })?;
    work::announce(globals, &response.work);
    let new = response.warnings.iter().filter(|warning| !printed.contains(warning));
    new.for_each(|warning| print_warning(globals, warning));
    if !verb.detach {
        await_removal(globals, client, host, limit)?;
        response.removed = true;
    }
    let done = if response.removed { "Removed" } else { "Removing" };
    let title = "Its volumes stay on its disk, and so do these copies of data";
    let copies = list(title, &response.abandoned_copies);
    show(globals, &response, || format!("{done} node {host}\n{copies}"));
    forget_node(globals, client.context(), &cluster, host);
    notice(globals, &advice_on_disk(host));
    Ok(())
}

/// Returns the advice for the data and keys that a removed host may still have.
fn advice_on_disk(host: &str) -> String {
    format!(
        "The disk of {host} may still hold its volumes and the cluster's secrets and keys. If \
         somebody else may get that disk, run `jaco cluster rekey --remove {host}`."
    )
}

/// Returns the question before a forced removal, after the volumes that the cluster loses by it.
fn question(host: &str, volumes: &[VolumeView]) -> String {
    let held = volumes.iter().filter(|volume| {
        volume.host == host && volume.role == CopyRole::Primary && !volume.lost && !volume.removing
    });
    let names = held.map(|volume| format!("{} of {}", volume.name, volume.deployment));
    let warning = list(&format!("These volumes are on {host}, and do not move"), names);
    format!(
        "{warning}The cluster loses all data that only {host} has. Remove {host} without moving \
         its replicas first?"
    )
}

/// Returns the question before a plain removal, if the host has diverged copies.
fn diverged_question(host: &str, volumes: &[VolumeView]) -> Option<String> {
    Some(format!("{}Remove {host}, and give them up?", diverged_warning(host, volumes)?))
}

/// Lists the diverged copies that the cluster gives up with a host, if there are any.
pub(crate) fn diverged_warning(host: &str, volumes: &[VolumeView]) -> Option<String> {
    let held =
        volumes.iter().filter(|volume| volume.host == host && volume.role == CopyRole::Diverged);
    let names =
        Vec::from_iter(held.map(|volume| format!("copy {} of {}", volume.copy, volume.name)));
    if names.is_empty() {
        return None;
    }
    Some(list("These diverged copies may have writes that no other copy has", names))
}

pub(crate) fn await_removal(
    globals: &Globals,
    client: &Client,
    host: &str,
    limit: Millis,
) -> Outcome {
    let mut remaining = Remaining::default();
    let mut last_seen = NodeView::default();
    let removed = Waiter::new(PACE, limit).until(client, || {
        match members(client) {
            Ok(nodes) => match nodes.into_iter().find(|node| node.hostname == host) {
                Some(node) => last_seen = node,
                None => return Ok(Some(())),
            },
            // If the local node is being removed, its error code signals completion.
            Err(failure)
                if failure.is(ErrorCode::NodeFenced)
                    || failure.is(ErrorCode::ClusterUninitialized) =>
            {
                return Ok(Some(()));
            }
            // A daemon that restarts binds its socket before it gives it to the group.
            Err(failure) if failure.is(ErrorCode::PermissionDenied) => {}
            Err(failure) => return Err(failure),
        }
        remaining.show(globals, &last_seen);
        work::check_unblocked(&last_seen, "removal")?;
        Ok(None)
    })?;
    removed.ok_or_else(|| work::not_removed_yet(host, &last_seen).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_names_what_the_disk_of_a_removed_host_holds() {
        let start = "The disk of a may still hold its volumes and the cluster's secrets and keys.";
        assert!(advice_on_disk("a").starts_with(start));
    }

    #[test]
    fn the_question_names_the_volumes_that_the_cluster_loses() {
        let volume = |name: &str, host: &str, role| VolumeView {
            name: name.to_owned(),
            deployment: "shop".to_owned(),
            host: host.to_owned(),
            role,
            ..VolumeView::default()
        };
        let volumes = [
            volume("data", "a", CopyRole::Primary),
            volume("next", "a", CopyRole::Filling),
            volume("files", "b", CopyRole::Primary),
        ];
        let start = "These volumes are on a, and do not move:\n  data of shop\nThe cluster loses";
        assert!(question("a", &volumes).starts_with(start));
        assert!(question("c", &volumes).starts_with("The cluster loses all data that only c has."));
    }

    #[test]
    fn a_plain_removal_asks_only_about_diverged_copies() {
        let volumes =
            [("a", CopyRole::Diverged), ("b", CopyRole::Retired)].map(|(host, role)| VolumeView {
                name: "data".to_owned(),
                host: host.to_owned(),
                role,
                ..VolumeView::default()
            });
        assert!(diverged_question("a", &volumes).unwrap().contains("\n  copy 0 of data\n"));
        assert_eq!(diverged_question("b", &volumes), None);
    }
}
