//! The outcome of one loss. All deployments of the lost nodes are played together, because they
//! compete for the room that is left.

use super::obstacles::{self, Obstacle};
use super::playback::Playback;
use super::{Subject, guards_of, left_files};
use crate::placement::allocations::Allocations;
use crate::preview::changes::mark_down;
use crate::preview::promotions::{self, Promotion};
use jaco_model::entity::{PartKind, Volatility};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, Millis, NodeId, NodeName, ServiceName};
use jaco_queries::{
    DETECTION_AND_START, GapCause, Protection, interrupted_services, is_serving,
    rescheduling_delay, unprotected_data, volatile_data,
};
use jaco_state::{DataGroup, State};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) type Outcome = Result<Recovery, Obstacle>;

/// The cost of a loss that a deployment survives.
#[derive(Clone, Default)]
pub(super) struct Recovery {
    pub(super) outage: Duration,
    /// The services that start on new, empty volumes.
    pub(super) emptied: BTreeSet<ServiceName>,
    /// The written files that stay on the lost nodes, each with its service.
    pub(super) left_files: BTreeSet<String>,
    /// The other writes that the standbys lack, each with its remedy.
    pub(super) uncopied: BTreeMap<String, String>,
    /// True if a server on the lost nodes does not flush its commits.
    pub(super) risks_commits: bool,
}

/// The cluster right after a loss.
struct Loss {
    state: State,
    nodes: BTreeSet<NodeId>,
    /// The deployments with instances or with the primaries of standbys on these nodes.
    affected: BTreeSet<DeploymentName>,
    promotions: Vec<Promotion>,
}

pub(super) fn outcomes(
    before: &State,
    subjects: &[Subject<'_>],
    absent: &BTreeSet<NodeName>,
    allocations: &mut Allocations,
) -> BTreeMap<DeploymentName, Outcome> {
    let mut loss = Loss::of(before, absent);
    if !promotions::keeps_majority(&loss.state) {
        let obstacle = obstacles::no_majority(before);
        let names = subjects.iter().map(|subject| subject.spec.name.clone());
        return names.map(|name| (name, Err(obstacle.clone()))).collect();
    }
    let has_work = subjects.iter().any(|subject| {
        !loss.interrupted(&subject.spec.name).is_empty() || !loss.groups(subject).is_empty()
    });
    let after = if has_work { loss.play(absent, allocations) } else { loss.state.clone() };
    let entry = obstacles::of_entry(&loss.state);
    let mut outcomes = BTreeMap::new();
    for subject in subjects {
        let mut outcome = loss.judge(subject, &after);
        if let Some(obstacle) = &entry
            && outcome.is_ok()
            && has_visitors(subject)
        {
            outcome = Err(obstacle.clone());
        }
        outcomes.insert(subject.spec.name.clone(), outcome);
    }
    for subject in subjects {
        add_guards(subject, &after, &mut outcomes);
    }
    outcomes
}

fn has_visitors(subject: &Subject<'_>) -> bool {
    let mut services = subject.spec.services.values();
    !subject.spec.routes.is_empty() || services.any(|service| !service.ports.is_empty())
}

/// A route answers only while the service of its `forward_auth` does.
fn add_guards(
    subject: &Subject<'_>,
    after: &State,
    outcomes: &mut BTreeMap<DeploymentName, Outcome>,
) {
    let guards = guards_of(subject.spec).filter_map(|name| outcomes.get(name)?.as_ref().ok());
    let outage = guards.map(|recovery| recovery.outage).max().unwrap_or_default();
    let Some(Ok(own)) = outcomes.get_mut(&subject.spec.name) else { return };
    own.outage = own.outage.max(outage);
    if let Some(obstacle) = obstacles::of_guards(after, subject.spec) {
        outcomes.insert(subject.spec.name.clone(), Err(obstacle));
    }
}

impl Loss {
    fn of(before: &State, absent: &BTreeSet<NodeName>) -> Loss {
        let lost = before.nodes.values().filter(|node| absent.contains(&node.name));
        let nodes = BTreeSet::from_iter(lost.map(|node| node.id.clone()));
        let instances = nodes.iter().flat_map(|node| before.instances_on(node));
        let mut affected =
            BTreeSet::from_iter(instances.map(|instance| instance.deployment.clone()));
        for (standby, place) in before.placed_standbys() {
            if nodes.contains(&place.source) {
                affected.insert(standby.group.deployment.clone());
            }
        }
        let mut state = before.clone();
        mark_down(&mut state, absent);
        // No simulated node performs a backup or a restore.
        state.data_operations.clear();
        Loss { state, nodes, affected, promotions: Vec::new() }
    }

    fn interrupted(&self, name: &DeploymentName) -> Vec<&ServiceSpec> {
        if !self.affected.contains(name) {
            return Vec::new();
        }
        interrupted_services(&self.state, name)
    }

    /// Returns the groups whose data is on the lost nodes.
    fn groups<'a>(&self, subject: &'a Subject<'_>) -> Vec<&'a DataGroup> {
        let is_lost =
            |group: &&DataGroup| group.node.as_ref().is_some_and(|node| self.nodes.contains(node));
        subject.groups.iter().filter(is_lost).collect()
    }

    /// Returns the state once the leader has done all that it does by itself.
    fn play(&mut self, absent: &BTreeSet<NodeName>, allocations: &mut Allocations) -> State {
        let mut state = self.state.clone();
        let mut awaited = Vec::new();
        for name in &self.affected {
            let services = self.interrupted(name);
            awaited.extend(services.iter().map(|service| (name.clone(), service.name.clone())));
            self.promotions.extend(promotions::find(&self.state, name, absent));
        }
        for promotion in &mut self.promotions {
            if promotion.automatic_group().is_some()
                && let Err(fault) = promotions::begin(&mut state, &promotion.group)
            {
                promotion.view.after_seconds = None;
                promotion.view.rejection = Some(fault.message);
            }
        }
        let mut playback = Playback::after_loss(state, &self.affected);
        playback.run(allocations, &|state| {
            awaited.iter().all(|(name, service)| is_serving(state, name, service))
        });
        playback.state
    }

    fn judge(&self, subject: &Subject<'_>, after: &State) -> Outcome {
        let name = &subject.spec.name;
        let interrupted = self.interrupted(name);
        let mut recovery = Recovery::default();
        let mut wait = Millis(0);
        for group in self.groups(subject) {
            self.check_scheduled_jobs(subject, group)?;
            let is_member = |service: &&&ServiceSpec| group.services.contains(&service.name);
            let members = Vec::from_iter(interrupted.iter().filter(is_member));
            if members.is_empty() {
                continue;
            }
            if group.standby.is_some() {
                wait = wait.max(self.promotion_delay(group)?);
                continue;
            }
            for service in members {
                if !is_serving(after, name, &service.name) {
                    return Err(obstacles::no_standby(subject.spec, group, &service.name));
                }
                recovery.emptied.insert(service.name.clone());
            }
        }
        obstacles::check_services(after, name, &interrupted)?;
        self.add_uncopied(subject, &mut recovery);
        for service in interrupted {
            wait = wait.max(rescheduling_delay(subject.spec, service));
            recovery.outage = wait.std() + DETECTION_AND_START.std();
            let Subject { spec, groups } = subject;
            let left = left_files::on_lost_nodes(&self.state, spec, service, groups, &self.nodes);
            recovery.left_files.extend(left);
        }
        Ok(recovery)
    }

    /// Adds what the nodes have observed that the standbys of the lost groups lack.
    fn add_uncopied(&self, subject: &Subject<'_>, recovery: &mut Recovery) {
        let name = &subject.spec.name;
        let lost = self.groups(subject);
        let is_promoted = |service: &ServiceName| {
            lost.iter().any(|group| group.standby.is_some() && group.services.contains(service))
        };
        for volatile in volatile_data(&self.state, name) {
            if is_promoted(volatile.service) {
                recovery.risks_commits |= *volatile.kind == Volatility::FsyncOff;
                recovery.uncopied.insert(volatile.subject(), volatile.remedy());
            }
        }
        for gap in unprotected_data(&self.state, name) {
            let is_in_left_files = matches!(
                gap.cause,
                GapCause::WrittenUpload | GapCause::CommonFile | GapCause::UnexaminedPath
            );
            if gap.protection == Protection::Standby
                && self.nodes.contains(&gap.instance.node)
                && !is_in_left_files
            {
                let remedy = gap.warning().detail("hint").unwrap_or_default().to_owned();
                recovery.uncopied.insert(gap.subject, remedy);
            }
        }
    }

    fn promotion_delay(&self, group: &DataGroup) -> Result<Millis, Obstacle> {
        let promotion = self.promotions.iter().find(|promotion| promotion.group == group.key);
        obstacles::check_promotion(&self.state, group, promotion.map(|promotion| &promotion.view))
    }

    /// A job on a schedule has no replica to lose, but its runs wait for their data.
    fn check_scheduled_jobs(
        &self,
        subject: &Subject<'_>,
        group: &DataGroup,
    ) -> Result<(), Obstacle> {
        let spec = subject.spec;
        let members =
            Vec::from_iter(group.services.iter().filter_map(|name| spec.services.get(name)));
        let is_scratch = group.parts.iter().all(|(part, _)| part.kind == PartKind::Anonymous);
        if is_scratch || members.iter().any(|service| spec.job(service).is_none()) {
            return Ok(());
        }
        let scheduled = members
            .iter()
            .find(|job| !job.schedules.is_empty() && !self.state.is_stopped(&spec.name, &job.name));
        match (scheduled, &group.standby) {
            (None, _) => Ok(()),
            (Some(_), Some(_)) => self.promotion_delay(group).map(drop),
            (Some(job), None) => Err(obstacles::no_standby(spec, group, &job.name)),
        }
    }
}
