//! Installs one binary on the members of a cluster, one after the other.
//!
//! Each node's own `install` decides whether the new daemon stays. This side only chooses the
//! order, and needs no leader and nothing of the old version but its status.

use super::members::{self, Login, Member, costs_majority, rank};
use super::system::System;
use super::{Options, Supply};
use crate::cluster_view::{confirm_loss_of_majority, way_back};
use crate::connect::client::Client;
use crate::connect::ssh::printable;
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::{Table, notice};
use crate::release::{Binary, packaged_fault};
use crate::wait::{Pace, Waiter};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::ClusterView;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_release::Version;
use serde::Serialize;

/// The cluster gets this time to count a restarted voter again.
const SETTLE_MAX: Millis = Millis::secs(30);
const PACE: Pace = Pace::every_ms(1_000);

/// The work that the restart of a daemon interrupts.
const ENDED_WORK: &str = "Containers keep running. Each restart ends the exec, debug, cp and \
    port-forward sessions on its node, and any backup or restore that runs there.";

const NAME_LOGINS: &str =
    "name each member's login with --server ssh://a,ssh://b, or leave members out with --nodes";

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
    let choose = |host: &str, system: &System| request.binary(globals, host, system).map(Some);
    let nodes = &request.nodes;
    let login = Login { globals, options: &options, nodes, choose: &choose, hint: NAME_LOGINS };
    let (mut waiting, view) = members::connect(client, &login)?;
    waiting.iter().try_for_each(|member| request.refuse_downgrade(globals, member))?;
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

impl Request {
    /// Returns the binary for a host that `install` can upgrade.
    fn binary(&self, globals: &Globals, host: &str, system: &System) -> Result<&Binary, Fault> {
        if let Some(manager) = system.package_manager() {
            return Err(packaged_fault(host, &manager));
        }
        system
            .require_service(host)
            .map_err(|fault| fault.with("hint", "use `jaco self-upgrade` there"))?;
        self.supply.refuse_empty_upgrade()?;
        let machine = system.processor();
        let binary = self.supply.binary(globals, host, &machine)?;
        binary.check_processor(host, &machine).map(|()| binary)
    }

    fn refuse_downgrade(&self, globals: &Globals, member: &Member<'_>) -> Result<(), Fault> {
        if self.allow_downgrade {
            return Ok(());
        }
        let binary = self.binary(globals, &member.name, &member.host.system)?;
        let printed = &member.host.program.version;
        binary.refuse_downgrade(Some(printed), &member.name, &member.old_version())
    }
}

impl Member<'_> {
    /// Returns the version that ran when the command began.
    fn old_version(&self) -> String {
        self.host.present_version(&self.report).unwrap_or_default()
    }

    /// Returns true if the node had the new binary when the command began.
    fn is_current(&self) -> bool {
        let program = &self.host.program;
        program.is_installed() && self.report.daemon_version.as_ref() == Some(&program.version)
    }

    /// Returns true if the daemon was restarted. On a current node, this only completes an
    /// installation that was interrupted.
    fn install(&self, globals: &Globals) -> Result<bool, Failure> {
        let action = if self.is_current() { "checking the installation of" } else { "installing" };
        notice(
            globals,
            &format!("{}: {action} {}", printable(&self.name), self.host.program.version),
        );
        self.host.run_install(&[]).map_err(|mut failure| {
            if let Failure::Fault(body) = &mut failure
                && body.error.code == ErrorCode::Unreachable
            {
                let hint = "the host finishes or undoes the installation by itself; run this again";
                body.error.details.insert("hint".to_owned(), hint.to_owned());
            }
            failure
        })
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
}
