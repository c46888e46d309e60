//! `jaco volume rm --diverged`: removes the diverged copies of a deployment, after one question.
//!
//! It removes only the copies that the question has named, and none that diverges meanwhile.

use super::{Removal, Rm, await_node, look, result_line, warn_of_postponement};
use crate::connect::client::Client;
use crate::output::prompt::{ask_to_remove, has_terminal};
use crate::output::{notice, show};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{CopyRole, VolumeView};
use jaco_endpoints::{ListDeployments, ListNodes, ListVolumes, RemoveVolume, VolumeQuery};
use jaco_model::{ErrorCode, Fault, Millis};
use std::collections::BTreeSet;

pub(super) fn run(globals: &Globals, client: &Client, verb: &Rm, limit: Millis) -> Outcome {
    let deployment = verb.name.trim_end_matches('/');
    let volumes = client.call(ListVolumes {})?;
    let copies = select(verb, deployment, &volumes);
    if copies.is_empty() {
        check_names(client, verb, deployment)?;
        notice(globals, &format!("{deployment} has no such diverged copy"));
    } else {
        check_hosts_are_up(client, verb, &copies)?;
        confirm(globals, &question(&copies, &volumes))?;
    }
    let mut results = Vec::new();
    for copy in &copies {
        let query = VolumeQuery { node: Some(copy.host.clone()), copy: Some(copy.copy) };
        let removed =
            client.call(RemoveVolume { name: copy.name.clone(), query }).inspect_err(|_| {
                notice(
                    globals,
                    &format!("{} of {} copies were removed", results.len(), copies.len()),
                );
            })?;
        results.push(removed);
    }
    let mut text = String::new();
    let mut absent_hosts = BTreeSet::new();
    for (copy, removed) in copies.iter().zip(&results) {
        let removal =
            if verb.detach { look(client, removed)? } else { await_node(client, removed, limit)? };
        text += &result_line(&format!("copy {} of ", copy.copy), removed, &removal);
        if removal == Removal::Postponed {
            absent_hosts.insert(&removed.host);
        }
    }
    show(globals, &results, || text);
    absent_hosts.into_iter().for_each(|host| warn_of_postponement(globals, host));
    Ok(())
}

fn select<'a>(verb: &Rm, deployment: &str, volumes: &'a [VolumeView]) -> Vec<&'a VolumeView> {
    let is_meant = |volume: &&VolumeView| {
        volume.deployment == deployment
            && volume.role == CopyRole::Diverged
            && verb.node.as_ref().is_none_or(|node| *node == volume.host)
            && verb.copy.is_none_or(|number| number == volume.copy)
    };
    volumes.iter().filter(is_meant).collect()
}

/// Keeps a mistyped name from passing for a deployment that has nothing to remove.
fn check_names(client: &Client, verb: &Rm, deployment: &str) -> Outcome {
    if client.call(ListDeployments {})?.iter().all(|known| known.name != deployment) {
        let fault = Fault::new(
            ErrorCode::DeploymentNotFound,
            format!("there is no deployment {deployment}"),
        );
        return Err(fault.with("hint", "--diverged takes the name of a deployment").into());
    }
    if let Some(host) = &verb.node
        && client.call(ListNodes {})?.nodes.iter().all(|node| node.hostname != *host)
    {
        let fault = Fault::new(ErrorCode::NotFound, format!("there is no node {host}"));
        return Err(fault.with("hint", "`jaco volume ls` shows the node of each copy").into());
    }
    Ok(())
}

/// Nobody may have looked at the copy of a node that is down, so only `--node` includes it.
fn check_hosts_are_up(client: &Client, verb: &Rm, copies: &[&VolumeView]) -> Outcome {
    if verb.node.is_some() {
        return Ok(());
    }
    let nodes = client.call(ListNodes {})?.nodes;
    let mut down =
        nodes.iter().filter(|node| super::cannot_remove(node)).map(|node| &node.hostname);
    let Some(host) = down.find(|host| copies.iter().any(|copy| copy.host == **host)) else {
        return Ok(());
    };
    let message =
        format!("{host} has a diverged copy, but it or its Docker is down; nothing was removed");
    let hint = format!("bring {host} back to save its writes, or choose the copies with --node");
    Err(Fault::new(ErrorCode::NodeLost, message).with("hint", hint).into())
}

fn question(copies: &[&VolumeView], volumes: &[VolumeView]) -> String {
    let mut text = "These diverged copies may have writes that no other copy has:\n".to_owned();
    for VolumeView { name, copy, host, data_as_of, .. } in copies {
        let time = data_as_of.as_ref().map(|time| format!(", of {time}")).unwrap_or_default();
        let is_replaced = volumes
            .iter()
            .any(|other| other.name == *name && other.role == CopyRole::Primary && !other.lost);
        let warning = if is_replaced { "" } else { " (no copy of it is in use)" };
        text += &format!("  copy {copy} of {name} on {host}{time}{warning}\n");
    }
    text + "Remove them?"
}

fn confirm(globals: &Globals, question: &str) -> Outcome {
    if globals.yes {
        return Ok(());
    }
    if !has_terminal() {
        return Err(Failure::usage("volume rm needs --yes without a terminal"));
    }
    ask_to_remove(question)
}

#[cfg(test)]
mod tests {
    use super::*;
    use argh::FromArgs;

    #[test]
    fn the_question_names_only_the_diverged_copies_of_the_deployment() {
        let volumes = [
            ("shop", "data", 0, CopyRole::Diverged, "a"),
            ("shop", "data", 1, CopyRole::Primary, "b"),
            ("shop", "data", 2, CopyRole::Retired, "a"),
            ("shop", "data", 3, CopyRole::Standby, "a"),
            ("shop", "files", 1, CopyRole::Diverged, "c"),
            ("blog", "posts", 0, CopyRole::Diverged, "a"),
        ]
        .map(|(deployment, name, copy, role, host)| VolumeView {
            deployment: deployment.into(),
            name: name.into(),
            copy,
            role,
            host: host.into(),
            ..VolumeView::default()
        });
        let selected =
            |args: &[&str]| select(&Rm::from_args(&["rm"], args).unwrap(), "shop", &volumes);
        let text = question(&selected(&["shop"]), &volumes);
        let expected = [
            "  copy 0 of data on a",
            "  copy 1 of files on c (no copy of it is in use)",
            "Remove them?",
        ];
        assert_eq!(Vec::from_iter(text.lines().skip(1)), expected);
        assert_eq!(selected(&["shop", "--node", "c"]).len(), 1);
        assert!(selected(&["shop", "--copy", "2"]).is_empty());
    }
}
