//! Installs one binary on the members of a cluster, one after the other.
//!
//! Each node's own `install` decides whether the new daemon stays. This side only chooses the
//! order, and needs no leader and nothing of the old version but its status.

mod members;

use super::{Options, Supply};
use crate::cluster_view::{confirm_loss_of_majority, restart_costs_majority, way_back};
use crate::connect::client::Client;
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::{Table, notice};
use crate::wait::{Pace, Waiter};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{ClusterView, NodeState, NodeView, Suffrage};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_release::Version;
use members::Member;
use serde::Serialize;

/// The cluster gets this time to count a restarted voter again.
const SETTLE_MAX: Millis = Millis::secs(30);
const PACE: Pace = Pace::every_ms(1_000);

/// The work that the restart of a daemon interrupts.
const ENDED_WORK: &str = "Containers keep running. Each restart ends the exec, debug, cp and \
    port-forward sessions on its node, and any backup or restore that runs there.";

/// The binaries to install, and the nodes that get them.
pub(crate) struct Request {
    pub(crate) supply: Supply,
    /// Empty for all members.
    pub(crate) nodes: Vec<String>,
    pub(crate) allow_downgrade: bool,
    pub(crate) dry_run: bool,
}

/// The result of `cluster upgrade`.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Report {
    /// The oldest version among the nodes at the start.
    from: String,
    to: String,
    /// In the order of the upgrade.
    nodes: Vec<Row>,
    #[serde(skip_serializing_if = "Option::is_none")]
    way_back: Option<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
struct Row {
    host: String,
    /// `upgraded`, `current`, `rolled_back`, `failed` or `pending`.
    state: String,
    /// The version that the node has now.
    version: String,
    error: Option<String>,
}

impl Report {
    pub(crate) fn text(&self, globals: &Globals) -> String {
        let mut text = Table::of(&self.nodes)
            .column("NODE", |node| &node.host)
            .column("STATE", |node| &node.state)
            .column("VERSION", |node| &node.version)
            .fit(globals.width());
        text.extend(self.way_back.iter().map(|advice| format!("Upgrade: {advice}\n")));
        text
    }

    fn add(&mut self, member: &Member<'_>, state: &str, version: String, error: Option<&Failure>) {
        let error = error.and_then(Failure::fault).map(|fault| fault.message.clone());
        self.nodes.push(Row { host: member.name.clone(), state: state.to_owned(), version, error });
    }
}

/// Upgrades the nodes, and stops at the first that fails. No node is changed unless all have
/// received their binary. After that, a failure is returned with the results.
pub(crate) fn run(
    globals: &Globals,
    client: &Client,
    request: &Request,
) -> Result<(Report, Outcome), Failure> {
    let options = Options::default();
    let (mut waiting, view) = members::connect(globals, client, &options, request)?;
    let mut report = plan(&mut waiting, &view)?;
    let mut outcome = Ok(());
    if waiting.iter().any(|member| !member.is_current()) {
        notice(globals, ENDED_WORK);
    }
    if request.dry_run {
        notice(globals, &format!("{} runs on these nodes; nothing was installed", report.to));
    } else {
        let may_pause = confirm(globals, &waiting, &view, &report.to)?;
        outcome = upgrade(globals, client, &mut waiting, may_pause, &mut report);
    }
    for member in &waiting {
        let state = if member.is_current() { "current" } else { "pending" };
        report.add(member, state, member.old_version(), None);
    }
    Ok((report, outcome))
}

fn plan(members: &mut [Member<'_>], view: &ClusterView) -> Result<Report, Fault> {
    members.sort_by_key(|member| rank(view, &member.name));
    let from =
        members.iter().map(Member::old_version).min_by_key(|version| Version::parse(version));
    let mut versions = members.iter().map(|member| member.host.program.version.clone());
    let to = versions.next().unwrap_or_default();
    if let Some(other) = versions.find(|version| *version != to) {
        let message = format!("the files have different versions, {to} and {other}");
        return Err(Fault::new(ErrorCode::VersionSkew, message));
    }
    Ok(Report { from: from.unwrap_or_default(), to, ..Report::default() })
}

/// Asks before the first change. Returns true if the cluster may be without a majority meanwhile.
fn confirm(
    globals: &Globals,
    members: &[Member<'_>],
    view: &ClusterView,
    version: &str,
) -> Result<bool, Failure> {
    let outdated = members.iter().filter(|member| !member.is_current());
    let names: Vec<&str> = outdated.map(|member| member.name.as_str()).collect();
    let needed = names.iter().find(|name| costs_majority(view, name));
    if let Some(name) = needed {
        confirm_loss_of_majority(globals, name)?;
    } else if !names.is_empty() && !globals.yes {
        let order = if names.len() > 1 { ", in this order" } else { "" };
        let question = format!("Install {version} on {}{order}?", names.join(", "));
        if !has_terminal() {
            return Err(Failure::usage(format!("{question} Confirm with --yes.")));
        }
        require_yes(&question)?;
    }
    Ok(needed.is_some())
}

/// Takes one member after the other out of `waiting`.
fn upgrade(
    globals: &Globals,
    client: &Client,
    waiting: &mut Vec<Member<'_>>,
    may_pause: bool,
    report: &mut Report,
) -> Outcome {
    let mut settling = None;
    while !waiting.is_empty() {
        // Leadership may have moved, and a voter may have failed.
        let view = members::best_view(waiting).unwrap_or_default();
        waiting.sort_by_key(|member| rank(&view, &member.name));
        let next = &waiting[0];
        if !may_pause && !next.is_current() && costs_majority(&view, &next.name) {
            let waiter = settling.get_or_insert_with(|| {
                notice(globals, "Waiting for the other voters");
                Waiter::new(PACE, SETTLE_MAX)
            });
            if waiter.is_late() {
                let message = format!("a voter is down now, so {} was not restarted", next.name);
                let fault = Fault::new(ErrorCode::WouldLoseQuorum, message);
                return Err(fault
                    .with("hint", "look at `jaco node list`, then run this again")
                    .into());
            }
            waiter.pause_blocking(client)?;
            continue;
        }
        settling = None;
        let member = waiting.remove(0);
        let installed = member.install(globals);
        let (state, version) = match &installed {
            Ok(false) if member.is_current() => ("current", report.to.clone()),
            Ok(_) => ("upgraded", report.to.clone()),
            Err(failure) if failure.is_rolled_back() => ("rolled_back", member.old_version()),
            Err(_) => ("failed", String::new()),
        };
        report.add(&member, state, version, installed.as_ref().err());
        installed?;
        if waiting.is_empty() {
            report.way_back = member.view().ok().as_ref().and_then(way_back);
        }
    }
    Ok(())
}

fn find<'a>(view: &'a ClusterView, name: &str) -> Option<&'a NodeView> {
    view.nodes.iter().find(|node| node.hostname == name)
}

fn costs_majority(view: &ClusterView, name: &str) -> bool {
    find(view, name).is_some_and(|node| restart_costs_majority(view, node))
}

/// Orders the nodes by what their restart costs: those that are down, learners, followers, leader.
fn rank(view: &ClusterView, name: &str) -> u8 {
    match find(view, name) {
        _ if view.leader.as_deref() == Some(name) => 3,
        Some(node) if node.state == NodeState::Down => 0,
        Some(node) if node.suffrage == Suffrage::Voter => 2,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::work::{Disruption, WorkKind};

    #[test]
    fn the_notice_names_each_kind_of_work_that_a_restart_interrupts() {
        for kind in WorkKind::ALL {
            let is_interrupted = kind.outcome(Disruption::DaemonRestart).interrupts();
            assert_eq!(ENDED_WORK.contains(kind.title()), is_interrupted, "{kind:?}");
        }
    }

    #[test]
    fn the_leader_comes_last_and_a_node_that_is_down_first() {
        let nodes = [
            ("a", "voter", "ready"),
            ("b", "voter", "ready"),
            ("c", "nonvoter", "ready"),
            ("d", "voter", "down"),
        ];
        let nodes = nodes.map(|(name, suffrage, state)| NodeView {
            hostname: name.to_owned(),
            suffrage: suffrage.into(),
            state: state.into(),
            ..NodeView::default()
        });
        let leader = Some("a".to_owned());
        let view = ClusterView { leader, nodes: nodes.into(), ..ClusterView::default() };
        assert!(["d", "c", "b", "a"].map(|name| rank(&view, name)).is_sorted_by(|a, b| a < b));
    }
}
