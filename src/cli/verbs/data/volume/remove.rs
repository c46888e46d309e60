//! `jaco volume rm`: removes a volume or a copy, and waits until its node has deleted it.

mod diverged;

use crate::cluster_view::cannot_remove;
use crate::connect::client::Client;
use crate::output::prompt::{confirm_removal, has_terminal};
use crate::output::{notice, show};
use crate::wait::progress::parse_timeout;
use crate::wait::{Pace, Waiter};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{CopyRole, NodeView, RemovedVolumeView, VolumeView};
use jaco_endpoints::{ListNodes, ListVolumes, RemoveVolume, VolumeQuery};
use jaco_model::data::DataSource;
use jaco_model::{ErrorCode, Fault, Millis, prose};

const PACE: Pace = Pace::every_ms(100);

/// delete a volume and its data
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
pub(super) struct Rm {
    /// the name of the volume, as `jaco volume ls` shows it; with --diverged, of a deployment
    #[argh(positional, arg_name = "VOLUME")]
    name: String,
    /// the node to remove it from, if several nodes have this volume
    #[argh(option, arg_name = "NODE")]
    node: Option<String>,
    /// delete only the retired or diverged copy with this number
    #[argh(option, arg_name = "N")]
    copy: Option<u32>,
    /// delete all diverged copies of a deployment
    #[argh(switch)]
    diverged: bool,
    /// do not wait for the node to delete the data
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

/// The progress of a removal.
#[derive(Debug, PartialEq, Eq)]
enum Removal {
    Done,
    Running,
    /// The node or its engine is down, and deletes the data when it is back.
    Postponed,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Rm) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    if verb.diverged {
        return diverged::run(globals, client, verb, limit);
    }
    let copy = verb.copy.map(|number| format!("copy {number} of ")).unwrap_or_default();
    let is_asked = !globals.yes && has_terminal();
    let volumes = if is_asked { client.call(ListVolumes {})? } else { Vec::new() };
    let thing = format!("the data in {copy}{}{}", verb.name, role_and_node(verb, &volumes));
    confirm_removal(globals, "volume rm", &thing)?;
    let query = VolumeQuery { node: verb.node.clone(), copy: verb.copy };
    let removed = client.call(RemoveVolume { name: verb.name.clone(), query })?;
    let removal =
        if verb.detach { look(client, &removed)? } else { await_node(client, &removed, limit)? };
    show(globals, &removed, || result_line(&copy, &removed, &removal));
    if removal == Removal::Postponed {
        warn_of_postponement(globals, &removed.host);
    }
    Ok(())
}

/// `copy` is empty, or as in `copy 2 of `.
fn result_line(copy: &str, removed: &RemovedVolumeView, removal: &Removal) -> String {
    let RemovedVolumeView { name, host, data_kept, .. } = removed;
    let word = if *removal == Removal::Done { "Removed" } else { "Removing" };
    let note = if *data_kept { " from the cluster; its data stays on that host" } else { "" };
    let mut text = format!("{word} {copy}volume {name} of {host}{note}\n");
    if removed.in_local_backups {
        text += "Local backups still have its data, until they expire within 8 days.\n";
    }
    text
}

fn warn_of_postponement(globals: &Globals, host: &str) {
    notice(
        globals,
        &format!("warning: {host} or its Docker is down; the data stays until it is back"),
    );
}

/// Describes the data for the question, so that a wrong number or node stands out, and names the copies
/// that go with it. The text is empty unless the arguments select exactly one row.
fn role_and_node(verb: &Rm, volumes: &[VolumeView]) -> String {
    let is_meant = |volume: &&VolumeView| {
        volume.name == verb.name
            && verb.node.as_ref().is_none_or(|node| *node == volume.host)
            && verb.copy.map_or(volume.role == CopyRole::Primary, |number| number == volume.copy)
    };
    let meant: Vec<&VolumeView> = volumes.iter().filter(is_meant).collect();
    match meant.as_slice() {
        [volume] => {
            format!(" ({}, on {}){}", volume.role, volume.host, also_removed(volume, volumes))
        }
        _ => String::new(),
    }
}

/// Names the retired copies that go with a primary, as the end of the question.
fn also_removed(primary: &VolumeView, volumes: &[VolumeView]) -> String {
    let copies = volumes.iter().filter(|copy| goes_with(copy, primary));
    let names = Vec::from_iter(
        copies.map(|copy| format!("copy {} of {} on {}", copy.copy, copy.name, copy.host)),
    );
    if names.is_empty() {
        return String::new();
    }
    // A replica that waits for a removed node keeps its copies on the other nodes.
    let condition =
        if primary.lost && primary.left_by.is_some() { ", if its service is gone," } else { "" };
    format!(" and{condition} in the retired {}", prose::list(&names))
}

fn goes_with(copy: &VolumeView, primary: &VolumeView) -> bool {
    if primary.role != CopyRole::Primary || copy.role != CopyRole::Retired {
        return false;
    }
    if primary.left_by.is_some() {
        return copy.deployment == primary.deployment
            && copy.name.starts_with(primary.name.trim_end_matches('*'));
    }
    // A volume in use can be removed only if it has vanished.
    let is_only_record = primary.adopted
        || primary.lost
        || !primary.in_use_by.is_empty()
        || DataSource::parse(&primary.name).is_directory();
    !is_only_record && (&copy.name, &copy.host) == (&primary.name, &primary.host)
}

fn await_node(
    client: &Client,
    removed: &RemovedVolumeView,
    limit: Millis,
) -> Result<Removal, Failure> {
    let ended = Waiter::new(PACE, limit).until(client, || {
        let removal = look(client, removed)?;
        Ok((removal != Removal::Running).then_some(removal))
    })?;
    ended.ok_or_else(|| still_there(removed).into())
}

fn look(client: &Client, removed: &RemovedVolumeView) -> Result<Removal, Failure> {
    Ok(progress(removed, &client.call(ListVolumes {})?, &client.call(ListNodes {})?.nodes))
}

fn progress(removed: &RemovedVolumeView, volumes: &[VolumeView], nodes: &[NodeView]) -> Removal {
    let is_left = |volume: &VolumeView| {
        volume.removing
            && (&volume.name, &volume.host) == (&removed.name, &removed.host)
            && removed.copy.is_none_or(|number| number == volume.copy)
    };
    if removed.data_kept || !volumes.iter().any(is_left) {
        return Removal::Done;
    }
    let is_down = |node: &NodeView| node.hostname == removed.host && cannot_remove(node);
    if nodes.iter().any(is_down) { Removal::Postponed } else { Removal::Running }
}

fn still_there(RemovedVolumeView { name, host, .. }: &RemovedVolumeView) -> Fault {
    let message = format!("{host} has not deleted {name} yet; the removal continues");
    let hint =
        format!("`docker ps -a --filter volume={name}` on {host} shows containers that use it");
    Fault::new(ErrorCode::WaitTimeout, message).with("waiting_for", "removal").with("hint", hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{NodeCondition, NodeState};

    #[test]
    fn the_question_names_the_role_and_the_node() {
        let row = |copy: u32, role: CopyRole, host: &str| VolumeView {
            name: "data".into(),
            host: host.into(),
            copy,
            role,
            ..VolumeView::default()
        };
        let volumes = [row(1, CopyRole::Primary, "a"), row(2, CopyRole::Standby, "b")];
        let described = |args: &[&str]| {
            let verb = Rm::from_args(&["rm"], args).unwrap();
            role_and_node(&verb, &volumes)
        };
        assert_eq!(described(&["data"]), " (primary, on a)");
        assert_eq!(described(&["data", "--copy", "2"]), " (standby, on b)");
        assert_eq!(described(&["data", "--copy", "2", "--node", "a"]), "");
    }

    #[test]
    fn the_question_names_the_copies_that_go_too() {
        let row = |name: &str, role: CopyRole, host: &str| VolumeView {
            name: name.into(),
            host: host.into(),
            role,
            left_by: name.ends_with('*').then(|| "db-0".into()),
            ..VolumeView::default()
        };
        let volumes = [
            row("data", CopyRole::Primary, "a"),
            row("data", CopyRole::Retired, "a"),
            row("data", CopyRole::Retired, "b"),
            row("db-0_*", CopyRole::Primary, "a"),
            row("db-0_c6", CopyRole::Retired, "b"),
            row("db-0_c6", CopyRole::Diverged, "c"),
        ];
        let described = |name| role_and_node(&Rm::from_args(&["rm"], &[name]).unwrap(), &volumes);
        assert_eq!(described("data"), " (primary, on a) and in the retired copy 0 of data on a");
        assert_eq!(
            described("db-0_*"),
            " (primary, on a) and in the retired copy 0 of db-0_c6 on b"
        );
    }

    #[test]
    fn a_volume_is_removed_only_once_its_node_has_deleted_it() {
        let removed = RemovedVolumeView {
            name: "data".into(),
            host: "a".into(),
            data_kept: false,
            copy: None,
            in_local_backups: false,
        };
        let volume = |host: &str, removing| {
            [VolumeView {
                name: "data".into(),
                host: host.into(),
                removing,
                ..VolumeView::default()
            }]
        };
        let node = |status| [NodeView { hostname: "a".into(), status, ..NodeView::default() }];
        let ready = node(NodeState::Ready);
        assert_eq!(progress(&removed, &volume("a", true), &ready), Removal::Running);
        assert_eq!(
            progress(&removed, &volume("a", true), &node(NodeState::Down)),
            Removal::Postponed
        );
        let mut without_engine = node(NodeState::Ready);
        without_engine[0].conditions.push(NodeCondition::EngineUnavailable);
        assert_eq!(progress(&removed, &volume("a", true), &without_engine), Removal::Postponed);
        assert_eq!(progress(&removed, &volume("b", true), &ready), Removal::Done);
        assert_eq!(progress(&removed, &volume("a", false), &ready), Removal::Done, "a new one");
    }
}
