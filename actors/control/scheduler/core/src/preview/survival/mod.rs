//! Decides whether each deployment would survive the loss of a node (ADR 0095).
//!
//! | file | job |
//! |---|---|
//! | this one | the verdict over all nodes, and its sentence |
//! | `loss` | the outcome of one loss, for all deployments together |
//! | `left_files` | the written files that a service leaves on a lost node |
//! | `obstacles` | the reasons against a survival, with their remedies |
//! | `playback` | the scheduler's passes with simulated nodes |
//! | `settling` | the state at which a command will arrive, with its moves and standbys |
//!
//! Tested by `tests/scheduler/standbys/survival.rs`.

mod left_files;
mod loss;
mod obstacles;
mod playback;
mod settling;

pub use settling::settled;

use crate::placement::allocations::Allocations;
use jaco_model::entity::{DataPhase, GroupKey, StandbySync};
use jaco_model::prose::list;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, Millis, NodeName};
use jaco_queries::{interrupted_services, lasting_services, wait_for_old_files};
use jaco_state::{DataGroup, State};
use jaco_views::SurvivalView;
use loss::{Outcome, Recovery};
use obstacles::Obstacle;
use std::collections::{BTreeMap, BTreeSet};

/// The verdicts. A deployment has none unless all its services run at present, in a cluster of
/// several nodes that is not paused.
pub type Survey = BTreeMap<DeploymentName, SurvivalView>;

/// A deployment that gets a verdict.
struct Subject<'a> {
    spec: &'a DeploymentSpec,
    groups: Vec<DataGroup>,
}

/// Judges all deployments for the loss of each node that is up. It takes at most one dry run for
/// each node, so it must not run on the thread of an actor.
pub fn survey(state: &State) -> Survey {
    survey_of(state, &state.deployments.keys().cloned().collect())
}

/// Like [`survey`], for some deployments. The others still compete for room.
pub fn survey_of(state: &State, names: &BTreeSet<DeploymentName>) -> Survey {
    let subjects = subjects(state, names);
    let up = state.nodes.values().filter(|node| state.is_alive(&node.id));
    let mut allocations = Allocations::default();
    let mut findings: BTreeMap<DeploymentName, Findings> = BTreeMap::new();
    for host in BTreeSet::from_iter(up.map(|node| node.name.clone())) {
        let absent = BTreeSet::from([host]);
        for (name, outcome) in loss::outcomes(state, &subjects, &absent, &mut allocations) {
            findings.entry(name).or_default().add(&absent, outcome);
        }
    }
    findings.retain(|name, _| names.contains(name));
    let mut verdicts = Survey::new();
    for (name, found) in findings {
        let view = found.view(state, &name, "any host");
        verdicts.insert(name, view);
    }
    verdicts
}

/// Judges one deployment for the loss of the `absent` nodes at once.
pub fn survival_without(
    state: &State,
    name: &DeploymentName,
    absent: &BTreeSet<NodeName>,
) -> Option<SurvivalView> {
    let subjects = subjects(state, &BTreeSet::from([name.clone()]));
    let mut outcomes = loss::outcomes(state, &subjects, absent, &mut Allocations::default());
    let mut findings = Findings::default();
    findings.add(absent, outcomes.remove(name)?);
    Some(findings.view(state, name, &list(absent)))
}

/// Returns the deployments to judge: those of `names`, and those whose services guard their routes.
fn subjects<'a>(state: &'a State, names: &BTreeSet<DeploymentName>) -> Vec<Subject<'a>> {
    if state.nodes.len() < 2 || state.is_paused() {
        return Vec::new();
    }
    let mut wanted = names.clone();
    for record in names.iter().filter_map(|name| state.current(name)) {
        wanted.extend(guards_of(&record.spec).cloned());
    }
    let mut subjects = Vec::new();
    for name in wanted.iter().filter(|name| is_running(state, name)) {
        if let Some(record) = state.current(name) {
            subjects.push(Subject { spec: &record.spec, groups: state.groups_of(name) });
        }
    }
    subjects
}

fn guards_of(spec: &DeploymentSpec) -> impl Iterator<Item = &DeploymentName> {
    spec.routes.iter().filter_map(|route| route.options.forward_auth.as_ref()?.deployment.as_ref())
}

fn is_running(state: &State, name: &DeploymentName) -> bool {
    let is_switching = state
        .open_operations()
        .any(|open| open.group.deployment == *name && open.phase >= DataPhase::Stopping);
    !is_switching
        && !lasting_services(state, name).is_empty()
        && interrupted_services(state, name).is_empty()
}

/// The worst outcomes of one deployment.
#[derive(Default)]
struct Findings {
    recovery: Recovery,
    /// With the names of the lost nodes.
    obstacle: Option<(BTreeSet<NodeName>, Obstacle)>,
    needed_nodes: Vec<String>,
}

impl Findings {
    fn add(&mut self, absent: &BTreeSet<NodeName>, outcome: Outcome) {
        match outcome {
            Ok(recovery) => {
                self.recovery.outage = self.recovery.outage.max(recovery.outage);
                self.recovery.emptied.extend(recovery.emptied);
                self.recovery.left_files.extend(recovery.left_files);
                self.recovery.uncopied.extend(recovery.uncopied);
                self.recovery.risks_commits |= recovery.risks_commits;
            }
            Err(obstacle) => {
                self.needed_nodes.extend(absent.iter().map(ToString::to_string));
                // No other remedy helps without a majority.
                let comes_first = self.obstacle.as_ref().is_none_or(|(_, first)| {
                    obstacle.concerns_majority && !first.concerns_majority
                });
                if comes_first {
                    self.obstacle = Some((absent.clone(), obstacle));
                }
            }
        }
    }

    fn view(self, state: &State, name: &DeploymentName, loss: &str) -> SurvivalView {
        if let Some((hosts, obstacle)) = self.obstacle {
            let mut summary = format!("Does not survive {}: {}", list(&hosts), obstacle.reason);
            let mut others = self.needed_nodes.clone();
            others.retain(|other| hosts.iter().all(|host| host.as_str() != other.as_str()));
            if !others.is_empty() && !obstacle.concerns_majority {
                summary += &format!("; {name} also needs {}", list(others));
            }
            return SurvivalView {
                survives: false,
                summary,
                hint: Some(obstacle.remedy),
                back_in_seconds: None,
                needed_nodes: self.needed_nodes,
                risks_commits: false,
            };
        }
        let seconds = self.recovery.outage.as_secs();
        let mut summary = match seconds {
            0 => format!("Survives {loss}: no service stops"),
            1..180 => format!("Survives {loss}: back in about {seconds}s"),
            _ => format!("Survives {loss}: back in about {}m", (seconds + 30) / 60),
        };
        let mut losses = Vec::new();
        if !self.recovery.emptied.is_empty() {
            losses.push(format!("the data of {}", list(&self.recovery.emptied)));
        }
        if !self.recovery.left_files.is_empty() {
            losses.push(format!("the changes to {}", list(&self.recovery.left_files)));
        }
        losses.extend(self.recovery.uncopied.keys().cloned());
        if !losses.is_empty() {
            summary += &format!(", but without {}", losses.join(", and "));
        }
        SurvivalView {
            survives: true,
            summary,
            hint: limits(state, name, &self.recovery),
            back_in_seconds: Some(seconds),
            needed_nodes: Vec::new(),
            risks_commits: self.recovery.risks_commits,
        }
    }
}

/// Names the conditions of a survival that the dry run cannot judge.
fn limits(state: &State, name: &DeploymentName, recovery: &Recovery) -> Option<String> {
    let outage_seconds = recovery.outage.as_secs();
    let mut limits = Vec::new();
    if !recovery.left_files.is_empty() {
        let remedy = "no standby has these files, so mount the directory above each, or add `:ro` \
                      if the service only reads it";
        limits.push(remedy.to_owned());
    }
    // The verdict is one line, which several remedies would make unreadable.
    if recovery.uncopied.len() > 1 {
        limits.push("`jaco doctor` has a remedy for each".to_owned());
    } else {
        limits.extend(recovery.uncopied.values().cloned());
    }
    if state.entry_settings().is_none() && !state.current(name)?.spec.routes.is_empty() {
        limits.push("visitors need an entry or a load balancer to find another host".to_owned());
    }
    if outage_seconds > 0
        && let Some(grace) = state.cluster.as_ref()?.settings.get("reschedule_grace")
    {
        limits.push(format!("reschedule_grace adds up to {grace}"));
    }
    let groups = state.standbys_of(name).filter_map(|standby| state.group(&standby.group));
    let waits = groups.filter_map(|group| wait_for_old_files(state, &group, Millis(u64::MAX)));
    if outage_seconds > 0
        && let Some(wait) = waits.max()
    {
        let age = StandbySync::MAX_FILES_AGE;
        let seconds = wait.0 / 1_000;
        limits.push(format!(
            "up to {seconds}s later if the standby's other files are over {age} old"
        ));
    }
    let waits =
        state.standbys_of(name).filter_map(|standby| wait_after_takeover(state, &standby.group));
    if let Some(wait) = waits.max() {
        limits.push(format!(
            "a takeover waits {wait} for now, because the last one was only minutes ago"
        ));
    }
    if limits.is_empty() { None } else { Some(limits.join("; ")) }
}

/// Returns the `after` of a group in sync while a recent takeover prolongs it.
fn wait_after_takeover(state: &State, key: &GroupKey) -> Option<Millis> {
    let group = state.group(key)?;
    if !state.is_in_sync(key) || state.lost_primary(&group).is_some() {
        return None;
    }
    let after = state.effective_after(&group)?;
    (after > group.standby?.after).then_some(after)
}
