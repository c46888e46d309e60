//! Finds everything that is wrong from the state alone, with the sentence of `jaco why` for each.
//!
//! The alerts follow [`problems`]. `status`, `doctor`, the dashboard and the metric `jaco_alarm` use
//! [`shown_problems`], which also has each alert that still fires.

mod causes;
mod certificates;
mod cluster_backup;
mod ending;
mod firing;
mod forecast;
mod heartbeat;
mod images;
mod lost_host;
mod memory;
mod routes;
mod unprotected;
mod volumes;
mod workload;

pub use causes::{incident_causes, superseding};
pub use ending::{ended_at, ending};
pub use forecast::forecast;
pub use lost_host::lost_host_behind;
pub use memory::killed_at;
pub use workload::{Cause, cause_of, serves_meanwhile};

use crate::chain::{Chain, Link};
use crate::checks::Context;
use crate::facts::Observations;
use crate::{broken_path, diverged, entry, follow, node};
use jaco_model::entity::{Defect, Leaving, Node, NodeStatus};
use jaco_model::prose::list;
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{DeploymentName, Fault, NodeId, WallMs, failed_check};
use jaco_queries::quorum_lost;
use jaco_reports::entry_problem;
use jaco_state::State;
use jaco_views::{SubjectKind, WhyView};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The longest sentence, in bytes.
const SUMMARY_MAX: usize = 600;

/// Returns [`problems`], and one for each further alert that fires.
pub fn shown_problems(state: &Arc<State>, now: WallMs) -> Vec<Problem> {
    let mut found = problems(state, now);
    firing::add(state, &mut found, firing::announced(state));
    found
}

/// Returns the problems that are present, the most severe first and then by subject.
pub fn problems(state: &Arc<State>, now: WallMs) -> Vec<Problem> {
    let observed = Observations { now, ..Observations::default() };
    let cx = Context { state, observed: &observed };
    let mut search = Search::new(cx);
    for node in state.nodes.values().filter(|node| node.leaving != Some(Leaving::Force)) {
        search.node(node);
    }
    search.broken_paths();
    search.entry();
    // A paused cluster starts and renews nothing, on purpose.
    if !state.is_paused() {
        for deployment in
            state.deployments.values().filter(|deployment| deployment.deleting.is_none())
        {
            search.deployment(deployment);
            search.follows(&deployment.name);
            search.outdated_images(&deployment.name);
            search.data_groups(deployment);
            search.unprotected_data(deployment);
            search.promise(deployment);
        }
        search.drop_consequences();
        search.failed_forecasts();
        search.failing_routes();
        search.cluster_backup();
        search.heartbeat();
        search.missing_certificates();
        search.automatic_certificates();
        search.custom_certificates();
    }
    search.found.into_values().collect()
}

/// Returns those of [`problems`] that concern the backups of volumes.
pub fn backup_problems(state: &Arc<State>, now: WallMs) -> Vec<Problem> {
    if state.is_paused() {
        return Vec::new();
    }
    let observed = Observations { now, ..Observations::default() };
    let cx = Context { state, observed: &observed };
    let mut search = Search::new(cx);
    for name in BTreeSet::from_iter(state.data_groups.keys().map(|key| &key.deployment)) {
        search.backups(name);
    }
    search.found.into_values().collect()
}

/// Returns those of [`shown_problems`] that make a service of the deployment unwell.
pub fn service_problems(state: &State, name: &DeploymentName, now: WallMs) -> Vec<Problem> {
    search_services(state, name, now).problems
}

/// The result of [`service_problems`], with what the search has recorded about it.
pub(crate) struct ServiceFindings {
    pub(crate) problems: Vec<Problem>,
    /// As in [`Search::behind_closed_routes`].
    pub(crate) behind_closed_routes: BTreeSet<String>,
}

pub(crate) fn search_services(
    state: &State,
    name: &DeploymentName,
    now: WallMs,
) -> ServiceFindings {
    let observed = Observations { now, ..Observations::default() };
    let cx = Context { state, observed: &observed };
    let mut search = Search::new(cx);
    if let Some(deployment) = state.deployments.get(name)
        && deployment.deleting.is_none()
        && !state.is_paused()
    {
        search.deployment(deployment);
        search.failing_routes_of(name);
    }
    let mut found = Vec::from_iter(search.found.into_values());
    let is_own = |problem: &&Problem| problem.deployment.as_deref() == Some(name.as_str());
    firing::add(state, &mut found, firing::announced(state).filter(is_own));
    found.retain(|problem| ProblemKind::OF_SERVICES.contains(&problem.kind));
    ServiceFindings { problems: found, behind_closed_routes: search.behind_closed_routes }
}

/// Returns a problem for each diverged copy, even if the cluster is paused.
pub fn diverged_copies(state: &Arc<State>, now: WallMs) -> Vec<Problem> {
    let observed = Observations { now, ..Observations::default() };
    let cx = Context { state, observed: &observed };
    let mut found = Vec::new();
    for name in state.deployments.keys() {
        for (group, link) in diverged::findings(cx, name) {
            found.push(Problem {
                kind: ProblemKind::DataDiverged,
                subject: group.to_string(),
                deployment: Some(name.to_string()),
                summary: publishable(&link.detail),
                hint: Some(link.fix),
                command: format!("jaco why {name}"),
            });
        }
    }
    found
}

/// Returns the problem of a node without a leader, which is not in the state. `suspects` are the
/// nodes that it is known not to reach.
pub fn no_leader(state: &State, host: &str, suspects: &BTreeSet<NodeId>) -> Problem {
    let missing = list(suspects.iter().map(|suspect| jaco_state::host_of(state, suspect)));
    let cause = if missing.is_empty() { "" } else { ": it cannot reach " };
    Problem {
        kind: ProblemKind::NoLeader,
        subject: host.to_owned(),
        deployment: None,
        summary: format!("{host} has no leader and accepts no changes{cause}{missing}"),
        hint: quorum_lost(state, suspects).detail("hint").map(str::to_owned),
        command: "jaco cluster status".to_owned(),
    }
}

/// Returns the problem of a node that applies no entries. Without other voters, no leader can record
/// its defect, so the node raises the problem itself, as if it had no leader.
pub fn stalled(host: &str, cause: &Fault) -> Problem {
    Problem {
        kind: ProblemKind::NoLeader,
        subject: host.to_owned(),
        deployment: None,
        summary: publishable(&format!("{}; it accepts no changes", cause.message)),
        hint: cause.detail("hint").map(str::to_owned),
        command: "jaco doctor".to_owned(),
    }
}

/// One pass over the state.
struct Search<'a> {
    cx: Context<'a>,
    found: BTreeMap<(ProblemKind, String), Problem>,
    /// The subjects of jobs, each with that of the service that it waits for.
    waits: Vec<(String, String)>,
    /// The subjects whose `service_down` is about a route without its auth service, not about replicas.
    behind_closed_routes: BTreeSet<String>,
}

impl<'a> Search<'a> {
    fn new(cx: Context<'a>) -> Search<'a> {
        Search {
            cx,
            found: BTreeMap::new(),
            waits: Vec::new(),
            behind_closed_routes: BTreeSet::new(),
        }
    }

    fn node(&mut self, node: &Node) {
        let cx = self.cx;
        let host = node.name.as_str();
        let mut add = |kind, view| self.add(kind, (host, None), &format!("node {host}"), view);
        // The last report of a down node is outdated. A drained one is out of service on purpose.
        if node.status == NodeStatus::Down {
            if node.drain.is_none() {
                let has_defect = node::log_defect(node).is_some();
                let kind = if has_defect { ProblemKind::NodeUnfit } else { ProblemKind::NodeLost };
                add(kind, sentence("", node::explain(cx, &node.id)));
            }
            return;
        }
        if let Some(defect) = node.unfitness()
            && node.drain.is_none()
        {
            add(ProblemKind::NodeUnfit, conclude("", node::defect_link(node, defect)));
        }
        if node.has_defect(Defect::ClockSkew) {
            add(ProblemKind::ClockSkew, conclude("", node::defect_link(node, Defect::ClockSkew)));
        }
        if node.lacks_engine() && node.drain.is_none() {
            let lacks_files = node.has_condition(Node::OPEN_FILES_EXHAUSTED);
            let kind = if lacks_files { ProblemKind::NodeUnfit } else { ProblemKind::EngineDown };
            add(kind, conclude("", node::engine_down_link(node)));
        }
        if let Some(link) = node::failing_proxy_link(node) {
            add(ProblemKind::NodeUnfit, conclude("", link));
        }
        if let Some(link) = entry::reach_link(cx.state, node) {
            add(ProblemKind::EntryDegraded, conclude("", link));
        }
        if let Some(link @ Err(_)) = node::backup_link(cx, node) {
            let has_failed = node.backups.as_ref().is_some_and(|backups| backups.failure.is_some());
            let kind =
                if has_failed { ProblemKind::BackupFailed } else { ProblemKind::BackupOverdue };
            add(kind, conclude("", link));
        }
        if let Some(link) = node::disk_link(node) {
            let question = format!("disk {host}");
            self.add(ProblemKind::DiskFull, (host, None), &question, conclude("", link));
        }
    }

    fn broken_paths(&mut self) {
        let cx = self.cx;
        for node in broken_path::subjects(cx.state) {
            let Some(link) = broken_path::node_link(cx, node) else { continue };
            let host = node.name.as_str();
            let question = format!("node {host}");
            self.add(ProblemKind::PathBroken, (host, None), &question, conclude("", link));
        }
    }

    fn entry(&mut self) {
        let state = self.cx.state;
        let Some(fault) = entry_problem(state, self.cx.observed.now) else { return };
        let Some(subject) = entry::subject(state) else { return };
        let kind = ProblemKind::EntryDown;
        let problem = Problem {
            kind,
            subject: subject.clone(),
            deployment: None,
            summary: publishable(&fault.message),
            hint: Some(entry::broken_by(&fault).fix),
            command: "jaco cluster status".to_owned(),
        };
        self.found.insert((kind, subject), problem);
    }

    fn follows(&mut self, name: &DeploymentName) {
        let follows = self.cx.state.follow_views(name, self.cx.observed.now);
        let Some(stuck) = follows.iter().find(|follow| follow.stuck) else { return };
        let view = conclude(&format!("{name} cannot follow "), follow::link(stuck));
        self.add(ProblemKind::FollowStuck, (name.as_str(), Some(name)), name.as_str(), view);
    }

    /// Adds a problem, unless the subject has one of this kind. `view` answers `jaco why <question>`.
    fn add(
        &mut self,
        kind: ProblemKind,
        (subject, deployment): (&str, Option<&DeploymentName>),
        question: &str,
        view: WhyView,
    ) {
        self.found.entry((kind, subject.to_owned())).or_insert(Problem {
            kind,
            subject: subject.to_owned(),
            deployment: deployment.map(ToString::to_string),
            summary: publishable(&view.summary),
            hint: view.hint,
            command: format!("jaco why {question}"),
        });
    }
}

/// Returns the [`sentence`] of one link.
fn conclude(lead: &str, link: Link) -> WhyView {
    let mut chain = Chain::new(SubjectKind::default(), String::new());
    chain.add("", "state", link);
    sentence(lead, chain.end(""))
}

/// Replaces the `broken at <step>: ` of a summary by `lead`, which names the subject if the finding
/// does not. The reader of a problem has no chain before them.
fn sentence(lead: &str, view: WhyView) -> WhyView {
    let finding = view.finding.as_ref().unwrap_or(&view.summary);
    let summary = format!("{lead}{finding}");
    WhyView { summary, headline: None, ..view }
}

/// Makes a sentence fit to leave the cluster: one bounded line, without the output of a health
/// check, which may contain a secret.
fn publishable(summary: &str) -> String {
    let end = failed_check::before_output(summary).len();
    let kept = summary.floor_char_boundary(end.min(SUMMARY_MAX));
    let rest = if kept < end { "…" } else { "" };
    summary[..kept].replace(char::is_control, " ") + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sentence_is_one_bounded_line_without_the_output_of_a_check() {
        let checked = "its healthcheck fails: curl http://ada:secret@db";
        assert_eq!(publishable(checked), "its healthcheck fails");
        assert_eq!(publishable("a\r\nb"), "a  b");
        assert_eq!(publishable(&format!("x{}", "é".repeat(400))), format!("x{}…", "é".repeat(299)));
    }
}
