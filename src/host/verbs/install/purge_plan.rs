//! Plans the effect of `uninstall --purge` on the cluster before anything is removed.
//!
//! If other members remain, this node leaves as with `node remove` and they keep the deployments.
//! Deployments are deleted only when the last member is purged.

use crate::install;
use jaco_cli::exports::client::Client;
use jaco_cli::exports::cluster_view::own_node;
use jaco_cli::exports::wait::{Pace, Waiter};
use jaco_cli::{Failure, Globals};
use jaco_daemon::config::Config;
use jaco_endpoints::view::{ClusterView, CopyRole, NodeCondition, NodeState, NodeView, VolumeView};
use jaco_endpoints::{GetCluster, ListDeployments, ListVolumes};
use jaco_model::{ErrorCode, Fault, Millis};

/// The plan for taking this host out of its cluster.
#[derive(Debug)]
pub(super) struct PurgePlan {
    /// This host's name in the cluster.
    pub(super) host: String,
    pub(super) kind: Kind,
    /// Volumes whose only copy is on this host.
    volumes: Vec<VolumeView>,
}

/// The relation of this host to its cluster.
#[derive(Debug)]
pub(super) enum Kind {
    NoCluster,
    /// These members remain and keep the deployments.
    Leave {
        others: Vec<String>,
    },
    /// No other member remains, so these deployments are deleted.
    LastMember {
        deployments: Vec<String>,
    },
    /// This node cannot notify the other members that it leaves.
    CannotLeave {
        why: String,
        has_others: bool,
        is_running: bool,
    },
}

/// Maximum wait for a daemon that is starting, stopping or temporarily without a leader.
const SETTLE_TIMEOUT: Millis = Millis::secs(60);
/// Maximum wait for a leader; an election takes a few seconds.
const ELECTION_TIMEOUT: Millis = Millis::secs(15);
pub(super) const PACE: Pace = Pace::every_ms(200);

/// Polls the daemon until its state is stable, and builds the plan.
pub(super) fn plan(globals: &Globals, config: &Config) -> Result<PurgePlan, Failure> {
    let client = Client::new(globals)?;
    let mut host = jaco_membership::node_name(config).to_string();
    let cannot_leave = |fault: &Fault| Kind::CannotLeave {
        why: fault.message.clone(),
        has_others: jaco_membership::NodeDir::of(&config.data_dir).has_peers(),
        is_running: fault.code != ErrorCode::Unreachable,
    };
    let mut waiter = Waiter::new(PACE, SETTLE_TIMEOUT);
    let kind = loop {
        if !install::is_member(&config.data_dir) {
            break Kind::NoCluster;
        }
        match client.call_once(GetCluster {}) {
            Ok(view) if !view.initialized => break Kind::NoCluster,
            Ok(view) if view.leader.is_some() || waiter.waited().0 > ELECTION_TIMEOUT.0 => {
                host = own_node(&view, &host).map_or(host, |node| node.hostname.clone());
                break kind_of(&view, &host);
            }
            Ok(_) => {}
            Err(failure) => {
                let Some(fault) = failure.fault() else { return Err(failure) };
                let is_transient = fault.code.is_retryable() || fault.code == ErrorCode::NodeFenced;
                match fault.code {
                    ErrorCode::PermissionDenied => return Err(failure),
                    // Check again: the daemon may just have exited because the node was removed.
                    ErrorCode::Unreachable if install::is_member(&config.data_dir) => {
                        break cannot_leave(fault);
                    }
                    _ if is_transient && !waiter.is_late() => {}
                    _ => break cannot_leave(fault),
                }
            }
        }
        waiter.pause_blocking(&client)?;
    };
    let mut purge_plan = PurgePlan { host, kind, volumes: Vec::new() };
    match &mut purge_plan.kind {
        Kind::LastMember { deployments } => {
            let found = client.call(ListDeployments {})?;
            deployments.extend(found.into_iter().map(|deployment| deployment.name));
        }
        Kind::Leave { .. } => {
            purge_plan.volumes = client.call(ListVolumes {})?;
            purge_plan.volumes.retain(|volume| volume.host == purge_plan.host);
        }
        Kind::NoCluster | Kind::CannotLeave { .. } => {}
    }
    Ok(purge_plan)
}

fn kind_of(view: &ClusterView, host: &str) -> Kind {
    let is_silent = |node: &&NodeView| {
        node.status == NodeState::Down || node.conditions.contains(&NodeCondition::Suspect)
    };
    let stays = |node: &&NodeView| {
        node.hostname != host && !node.conditions.contains(&NodeCondition::Leaving)
    };
    let others: Vec<&NodeView> = view.nodes.iter().filter(stays).collect();
    let is_known = own_node(view, host).is_some_and(|own| own.hostname == host);
    let why = if others.is_empty() {
        return Kind::LastMember { deployments: Vec::new() };
    } else if !is_known {
        format!("there is no node named {host}; was this host renamed?")
    } else if view.leader.is_none() {
        "the cluster has no leader".to_owned()
    } else if others.iter().all(is_silent) {
        "all other members are down".to_owned()
    } else {
        return Kind::Leave { others: others.iter().map(|node| node.hostname.clone()).collect() };
    };
    Kind::CannotLeave { why, has_others: true, is_running: true }
}

impl PurgePlan {
    /// Rejects a purge that would end the cluster or leave it unnotified, unless `force` is set. A
    /// running member that cannot leave and cannot be stopped (`can_stop`) is always rejected.
    pub(super) fn check(&self, force: bool, can_stop: bool) -> Result<(), Failure> {
        let reject = |message: String, hint: String| {
            let fault = Fault::new(ErrorCode::InUse, message).about_node();
            Err(fault.with_name(&self.host).with("hint", hint).into())
        };
        match &self.kind {
            Kind::CannotLeave { is_running: true, .. } if force && !can_stop => {
                Err(self.still_member_error())
            }
            _ if force => Ok(()),
            Kind::NoCluster | Kind::Leave { .. } => Ok(()),
            Kind::LastMember { deployments } => reject(
                "this host is the last member of its cluster".to_owned(),
                match deployments.as_slice() {
                    [] => "--force ends the cluster".to_owned(),
                    names => format!("--force deletes the deployments too: {}", names.join(", ")),
                },
            ),
            Kind::CannotLeave { why, .. } => reject(
                format!("this host cannot leave its cluster: {why}"),
                "fix that first; --force purges this host anyway".to_owned(),
            ),
        }
    }

    /// Returns the error for a daemon that has not left and would recreate its containers.
    pub(super) fn still_member_error(&self) -> Failure {
        let message = "jacod is still a member and would start its containers again";
        let fault = Fault::new(ErrorCode::InUse, message).about_node();
        fault.with_name(&self.host).with("hint", "stop it, then run this again").into()
    }

    /// Describes the consequences for the confirmation prompt, in full sentences.
    pub(super) fn consequences(&self, deletes_volumes: bool) -> Vec<String> {
        let host = &self.host;
        let mut lines = match &self.kind {
            Kind::NoCluster => Vec::new(),
            Kind::Leave { others } => vec![format!(
                "{host} leaves the cluster; the deployments stay with {}.",
                others.join(", ")
            )],
            Kind::LastMember { deployments } if deployments.is_empty() => Vec::new(),
            Kind::LastMember { deployments } => {
                let data = if deletes_volumes { ", with the data in their volumes" } else { "" };
                vec![format!("These deployments are deleted{data}: {}.", deployments.join(", "))]
            }
            Kind::CannotLeave { why, has_others: true, .. } => vec![
                format!("{host} cannot notify the other members that it leaves: {why}."),
                "If they do not come back, all deployments are lost with this host.".to_owned(),
            ],
            Kind::CannotLeave { why, .. } => {
                vec![format!("{why}. All deployments are lost with this host.")]
            }
        };
        if !self.volumes.is_empty() {
            let volumes = self.volumes.iter().map(|volume| match volume.in_use_by.as_slice() {
                [] if volume.role == CopyRole::Diverged => format!(
                    "diverged copy {} of {} (it may have writes that no other copy has)",
                    volume.copy, volume.name
                ),
                [] => name_in_docker(volume).to_owned(),
                users => format!("{} (used by {})", name_in_docker(volume), users.join(", ")),
            });
            let effect =
                if deletes_volumes { "is deleted" } else { "stays in Docker on this host" };
            let rejoin = if deletes_volumes { "" } else { "this host joins again, or " };
            lines.push(format!(
                "The data of these volumes does not move and {effect}: {}. Replicas that use them \
                 wait until {rejoin}you run `jaco volume restore` for a backup, `jaco volume \
                 adopt` for a copy, or `jaco volume rm` to start empty.",
                volumes.collect::<Vec<_>>().join(", ")
            ));
            if matches!(self.kind, Kind::Leave { .. }) {
                lines.push(format!(
                    "To take the data to the other nodes, first run `jaco node drain {host} \
                     --with-data`."
                ));
            }
        }
        lines
    }
}

/// A restored or moved volume has the number of its copy in its name.
fn name_in_docker(volume: &VolumeView) -> &str {
    volume.location.as_deref().unwrap_or(&volume.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(leader: Option<&str>, rows: &[(&str, Option<u64>, &str)]) -> ClusterView {
        let row = |(name, last_contact, word): &(&str, Option<u64>, &str)| NodeView {
            hostname: (*name).to_owned(),
            last_contact_seconds: *last_contact,
            status: if *word == "down" { NodeState::Down } else { NodeState::Ready },
            conditions: vec![NodeCondition::from(*word)],
            ..NodeView::default()
        };
        let nodes = rows.iter().map(row).collect();
        ClusterView { leader: leader.map(str::to_owned), nodes, ..ClusterView::default() }
    }

    #[test]
    fn deployments_go_only_with_the_last_member_that_stays() {
        let kind = |leader, rows: &[_]| {
            let view = view(leader, rows);
            let host = own_node(&view, "a").map(|node| node.hostname.clone()).unwrap_or_default();
            format!("{host}: {:?}", kind_of(&view, &host))
        };
        let me = ("a", None, "");
        let leave = r#"a: Leave { others: ["b"] }"#;
        assert_eq!(kind(Some("b"), &[me, ("b", Some(0), "")]), leave);
        assert_eq!(kind(Some("b"), &[me, ("b", Some(0), ""), ("c", None, "leaving")]), leave);
        let last = "a: LastMember { deployments: [] }";
        assert_eq!(kind(Some("a"), &[me]), last);
        assert_eq!(kind(Some("a"), &[me, ("b", Some(0), "leaving")]), last);
        // The host was renamed to `a` after it had joined.
        let renamed = kind(Some("b"), &[("b", Some(0), ""), ("old", None, "")]);
        assert_eq!(renamed, r#"old: Leave { others: ["b"] }"#);
        for (leader, word) in [(None, ""), (Some("a"), "down"), (Some("a"), "suspect")] {
            let alone = kind(leader, &[me, ("b", Some(9), word)]);
            assert!(alone.starts_with("a: CannotLeave"), "{alone}");
        }
    }

    #[test]
    fn replicas_are_said_to_wait_for_their_data() {
        let volume = VolumeView { name: "data".to_owned(), ..VolumeView::default() };
        let kind = Kind::Leave { others: vec!["b".to_owned()] };
        let plan = PurgePlan { host: "a".to_owned(), kind, volumes: vec![volume] };
        let kept = plan.consequences(false).join(" ");
        assert!(kept.contains("wait until this host joins again, or you run"), "{kept}");
        assert!(kept.ends_with("first run `jaco node drain a --with-data`."), "{kept}");
        let deleted = plan.consequences(true).join(" ");
        assert!(deleted.contains("wait until you run `jaco volume restore`"), "{deleted}");
    }
}
