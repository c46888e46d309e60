//! [`Roster`]: decides from the state which logs a stream reads, and which it has missed.

use super::run_logs;
use crate::jobs::runs::log_id;
use crate::server::target::Target;
use jaco_endpoints::{LogPosition, LogPositions};
use jaco_model::access::Rights;
use jaco_model::entity::{Instance, InstanceState, Replica};
use jaco_model::{Fault, InstanceId};
use jaco_state::State;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The instances of a stream, and the position at which the reader of each starts.
#[derive(Debug)]
pub(super) struct Roster {
    targets: Vec<Target>,
    rights: Rights,
    positions: BTreeMap<InstanceId, LogPosition>,
    /// The positions come from an earlier request.
    pub(super) is_resumed: bool,
}

impl Roster {
    /// Selects the present instances. An ended one is read only if a target names it, or it is the
    /// last one of a stopped replica, or a run of a scheduled service that a target names.
    pub(super) fn new(targets: Vec<Target>, rights: Rights, state: &State) -> Roster {
        let position = |instance: &Instance| {
            let run = run_logs::beside_replicas(state, &instance.id);
            let is_named = targets.iter().any(|target| match (target, run) {
                (Target::Instance(id) | Target::Run(_, id), _) => *id == instance.id,
                (_, run) => run.is_some_and(|run| run_logs::is_history_of(state, target, run)),
            });
            let is_read = is_named || is_last_before_stop(state, instance);
            if !is_read && !is_present(state, &instance.id) {
                return LogPosition::End;
            }
            if has_container(instance) { LogPosition::Tail } else { LogPosition::Start }
        };
        let positions = selected(&targets, &rights, state)
            .map(|instance| (instance.id.clone(), position(&instance)))
            .collect();
        Roster { targets, rights, positions, is_resumed: false }
    }

    /// Selects for each replica the newest instance with a run that has ended.
    pub(super) fn of_previous_runs(targets: Vec<Target>, rights: Rights, state: &State) -> Roster {
        let mut newest: BTreeMap<_, &InstanceId> = BTreeMap::new();
        for instance in of_replicas(&targets, state).filter(|instance| has_container(instance)) {
            if !is_present(state, &instance.id) || has_earlier_run(instance) {
                let id = newest.entry(&instance.id.replica).or_insert(&instance.id);
                *id = (*id).max(&instance.id);
            }
        }
        let positions = newest.into_values().map(|id| (id.clone(), LogPosition::Tail)).collect();
        Roster { targets, rights, positions, is_resumed: false }
    }

    pub(super) fn resumed(targets: Vec<Target>, rights: Rights, positions: LogPositions) -> Roster {
        let parse = |(id, position): (String, _)| Some((id.parse().ok()?, position));
        let positions = positions.into_iter().filter_map(parse).collect();
        Roster { targets, rights, positions, is_resumed: true }
    }

    pub(super) fn positions(&self) -> LogPositions {
        self.positions.iter().map(|(id, position)| (id.to_string(), position.clone())).collect()
    }

    /// Returns the instances of the targets that have had a container, including the ended ones.
    pub(super) fn with_containers<'s>(
        &self,
        state: &'s State,
    ) -> impl Iterator<Item = Cow<'s, Instance>> {
        selected(&self.targets, &self.rights, state).filter(|instance| has_container(instance))
    }

    pub(super) fn reads(&self, id: &InstanceId) -> bool {
        self.positions.contains_key(id) && !self.has_ended(id)
    }

    pub(super) fn has_ended(&self, id: &InstanceId) -> bool {
        self.positions.get(id) == Some(&LogPosition::End)
    }

    /// Leaves the logs that no longer grow to the history.
    pub(super) fn keep_only_present(&mut self, state: &State) {
        for (id, position) in &mut self.positions {
            if !is_present(state, id) {
                *position = LogPosition::End;
            }
        }
    }

    /// Returns true if there is a log to read.
    pub(super) fn has_container(&self, state: &State) -> bool {
        self.unread(state).next().is_some()
    }

    /// Returns true if no other instance can follow those that have ended.
    pub(super) fn is_exhausted(&self) -> bool {
        self.targets.iter().all(|target| match target {
            Target::Instance(id) | Target::Run(_, id) => {
                self.positions.get(id).is_none_or(|position| *position == LogPosition::End)
            }
            Target::Deployment(_) | Target::Service(..) | Target::Replica(_) => false,
        })
    }

    /// Returns true if all targets are runs whose logs are whole and stay where they are.
    pub(super) fn has_only_ended_runs(&self, state: &State) -> bool {
        self.targets.iter().all(|target| {
            let Target::Run(run, id) = target else { return false };
            let own = state.instances.get(id).filter(|instance| instance.run.is_some());
            let is_being_removed =
                own.is_some_and(|instance| instance.status.state != InstanceState::Lost);
            state.runs.get(run).is_none_or(|run| run.state.has_ended()) && !is_being_removed
        })
    }

    /// Returns true if each target has replicas, and the newest instance of each `has_failed`.
    pub(super) fn is_unreadable(
        &self,
        state: &State,
        has_failed: impl Fn(&InstanceId) -> bool,
    ) -> bool {
        self.targets.iter().all(|target| {
            let mut replicas = state
                .replicas
                .values()
                .filter(|replica| {
                    target.contains(&replica.deployment, &replica.service, &replica.id)
                })
                .peekable();
            replicas.peek().is_some()
                && replicas.all(|replica| match target {
                    Target::Instance(id) => has_failed(id),
                    _ => has_failed(&InstanceId {
                        replica: replica.id.clone(),
                        generation: replica.generation,
                    }),
                })
        })
    }

    /// Returns the instances whose logs have not ended, the older ones of each replica first.
    pub(super) fn unread<'s>(
        &self,
        state: &'s State,
    ) -> impl Iterator<Item = (Cow<'s, Instance>, &LogPosition)> {
        let open = self.positions.iter().filter(|(_, position)| **position != LogPosition::End);
        let found = open.filter_map(|(id, position)| Some((find(state, id)?, position)));
        found.filter(|(instance, _)| {
            let is_selected = match run_logs::beside_replicas(state, &instance.id) {
                Some(run) => run_logs::is_read(state, &self.rights, &self.targets, run),
                None => self.targets.iter().any(|target| target.selects(instance)),
            };
            has_container(instance) && is_selected
        })
    }

    pub(super) fn end(&mut self, id: InstanceId) -> LogPositions {
        let changed = [(id.to_string(), LogPosition::End)].into();
        self.positions.insert(id, LogPosition::End);
        changed
    }

    /// Adds the new instances, and drops those that the state has forgotten, unless `is_read`.
    /// Returns the changed positions and the gaps. `state` must not be older than the positions.
    pub(super) fn update(
        &mut self,
        state: &State,
        is_read: impl Fn(&InstanceId) -> bool,
    ) -> (LogPositions, Vec<Fault>) {
        let replicas = state.replicas.values();
        let mut gaps: Vec<Fault> =
            replicas.filter_map(|replica| self.skipped_generations(replica)).collect();
        let mut changed = LogPositions::new();
        for instance in selected(&self.targets, &self.rights, state) {
            let position = match (self.positions.get(&instance.id), is_present(state, &instance.id))
            {
                // A deployment that is deleted and applied again uses the same ids.
                (Some(LogPosition::End), true) => LogPosition::Start,
                (Some(LogPosition::End), false) => continue,
                (None | Some(LogPosition::Start), false) if !has_container(&instance) => {
                    LogPosition::End
                }
                (None, _) => LogPosition::Start,
                (Some(_), _) => continue,
            };
            changed.insert(instance.id.to_string(), position.clone());
            self.positions.insert(instance.id.clone(), position);
        }
        let is_resumed = std::mem::take(&mut self.is_resumed);
        self.positions.retain(|id, position| {
            if is_read(id) || find(state, id).is_some() {
                return true;
            }
            // While the stream is open, an instance without a reader has had no container.
            if *position != LogPosition::End {
                changed.insert(id.to_string(), LogPosition::End);
                gaps.extend(is_resumed.then(|| removed(id, position)));
            }
            false
        });
        (changed, gaps)
    }

    /// Reports the instances that came and went unseen, and that the replica no longer lists.
    fn skipped_generations(&self, replica: &Replica) -> Option<Fault> {
        let oldest = replica.past.iter().min_by_key(|instance| instance.id.generation)?;
        let is_wanted = |target: &Target| {
            !matches!(target, Target::Instance(_) | Target::Run(..)) && target.selects(oldest)
        };
        if replica.past.len() < Replica::PAST_KEPT
            || self.positions.contains_key(&oldest.id)
            || !self.targets.iter().any(is_wanted)
        {
            return None;
        }
        let earlier = self.positions.range(..&oldest.id).next_back().map(|(id, _)| id);
        let seen = earlier.filter(|id| id.replica == replica.id).map_or(0, |id| id.generation.0);
        let name = replica.id.as_str();
        let to = oldest.created_at.to_string();
        let reason = "it was replaced more often than the cluster remembers";
        (seen.saturating_add(1) < oldest.id.generation.0)
            .then(|| jaco_inspect::gap(name, None, Some(&to), reason).with("replica", name))
    }
}

fn removed(id: &InstanceId, position: &LogPosition) -> Fault {
    let from = match position {
        LogPosition::After(cursor) => Some(cursor.ts.as_str()),
        LogPosition::Tail | LogPosition::Start | LogPosition::End => None,
    };
    let gap = jaco_inspect::gap(&id.to_string(), from, None, "it was removed in the meantime");
    gap.with("replica", &id.replica).with_instance(id)
}

/// Returns the present and the ended instances of the targets, and those of their runs.
fn selected<'s>(
    targets: &[Target],
    rights: &Rights,
    state: &'s State,
) -> impl Iterator<Item = Cow<'s, Instance>> {
    let runs = state.runs.values();
    let runs = runs.filter(|run| run_logs::is_read(state, rights, targets, run));
    let runs = runs.filter_map(|run| find(state, &log_id(run)));
    of_replicas(targets, state).map(Cow::Borrowed).chain(runs)
}

fn of_replicas<'s>(targets: &[Target], state: &'s State) -> impl Iterator<Item = &'s Instance> {
    let past = state.replicas.values().flat_map(|replica| &replica.past);
    let all = past.chain(state.instances.values().map(|instance| &**instance));
    all.filter(|instance| targets.iter().any(|target| target.selects(instance)))
}

pub(super) fn find<'s>(state: &'s State, id: &InstanceId) -> Option<Cow<'s, Instance>> {
    let past = || state.replicas.get(&id.replica)?.past.iter().find(|instance| instance.id == *id);
    let stored = state.instances.get(id).map(|instance| &**instance).or_else(past);
    let stand_in = || run_logs::owner(state, id).map(run_logs::stand_in).map(Cow::Owned);
    stored.map(Cow::Borrowed).or_else(stand_in)
}

/// Returns true if the log may still grow.
pub(super) fn is_present(state: &State, id: &InstanceId) -> bool {
    state.instances.contains_key(id)
        || run_logs::beside_replicas(state, id).is_some_and(|run| !run.state.has_ended())
}

fn is_last_before_stop(state: &State, instance: &Instance) -> bool {
    let replica = state.replicas.get(&instance.id.replica);
    state.is_stopped(&instance.deployment, &instance.service)
        && replica.is_some_and(|replica| replica.generation == instance.id.generation)
}

fn has_container(Instance { status, .. }: &Instance) -> bool {
    status.container_id.is_some() || status.exit_code.is_some() || status.started_at.is_some()
}

/// Returns true if the container was started again, or has exited and is about to be.
pub(super) fn has_earlier_run(Instance { status, .. }: &Instance) -> bool {
    let has_exited = status.exit_code.is_some() && status.state != InstanceState::Lost;
    status.restarts > 0 || status.in_place_done > 0 || (has_exited && !status.state.has_ended())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::entity::{Desired, InstanceStatus, Slot};
    use jaco_model::{Generation, WallMs};
    use std::ops::RangeInclusive;
    use std::sync::Arc;

    fn instance(generation: u64) -> Instance {
        let placed = InstanceStatus::placed(WallMs(0));
        Instance {
            id: InstanceId { replica: "shop-web-0".into(), generation: Generation(generation) },
            deployment: "shop".into(),
            service: "web".into(),
            slot: Slot::Index(0),
            node: "a".into(),
            revision: jaco_model::Revision(1),
            spec_hash: String::new(),
            image: Default::default(),
            restart_nonce: 0,
            in_place: 0,
            run: None,
            desired: Desired::Run,
            created_at: WallMs(generation * 1_000),
            status: InstanceStatus { container_id: Some("c".into()), ..placed },
        }
    }

    /// A replica whose newest generation is present, after that many restarts.
    fn state(generations: RangeInclusive<u64>, restarts: u32) -> State {
        let mut past: Vec<Instance> = generations.map(instance).collect();
        let mut present = past.pop().unwrap();
        present.status.restarts = restarts;
        let Instance { id, deployment, service, slot, .. } = present.clone();
        let (generation, waiting) = (id.generation, None);
        let id = id.replica;
        let replica = Replica {
            id,
            deployment,
            service,
            slot,
            generation,
            restart_nonce: 0,
            waiting,
            past,
            restored_on: None,
            crashes: None,
        };
        let mut state = State::default();
        state.replicas.insert(replica.id.clone(), Arc::new(replica));
        state.instances.insert(present.id.clone(), Arc::new(present));
        state
    }

    fn shop() -> Vec<Target> {
        vec![Target::Deployment("shop".into()), Target::Replica("shop-web-0".into())]
    }

    fn unread(roster: &Roster, state: &State) -> Vec<(u64, LogPosition)> {
        roster
            .unread(state)
            .map(|(instance, position)| (instance.id.generation.0, position.clone()))
            .collect()
    }

    /// Follows `before`, and resumes at `after`.
    fn resume(before: &State, after: &State) -> (Vec<(u64, LogPosition)>, Vec<String>) {
        let positions = Roster::new(shop(), Rights::local(), before).positions();
        let mut roster = Roster::resumed(shop(), Rights::local(), positions);
        let (_, gaps) = roster.update(after, |_| false);
        assert_eq!(roster.update(after, |_| false), Default::default(), "nothing is said twice");
        (unread(&roster, after), gaps.into_iter().map(|gap| gap.message).collect())
    }

    #[test]
    fn instances_that_came_and_went_are_read_in_order_and_earlier_ones_are_not() {
        let wanted = [(2, LogPosition::Tail), (3, LogPosition::Start), (4, LogPosition::Start)];
        assert_eq!(resume(&state(1..=2, 0), &state(1..=4, 0)), (wanted.into(), vec![]));
    }

    #[test]
    fn instances_that_the_state_has_forgotten_are_reported() {
        let removed = "lines of shop-web-0.g2 may be missing: it was removed in the meantime";
        let skipped = "lines of shop-web-0 may be missing before 1970-01-01T00:00:04Z: \
                       it was replaced more often than the cluster remembers";
        assert_eq!(resume(&state(1..=2, 0), &state(3..=8, 0)).1, [removed]);
        assert_eq!(resume(&state(1..=2, 0), &state(4..=9, 0)).1, [skipped, removed]);
        assert_eq!(resume(&state(4..=9, 0), &state(5..=10, 0)).1, [""; 0]);
    }

    #[test]
    fn an_id_that_is_used_again_is_read_again() {
        let (unread, _) = resume(&state(1..=2, 0), &state(1..=1, 0));
        assert_eq!(unread, [(1, LogPosition::Start)]);
    }

    #[test]
    fn the_previous_run_is_in_the_same_container_after_a_crash() {
        let previous =
            |state| unread(&Roster::of_previous_runs(shop(), Rights::local(), &state), &state);
        assert_eq!(previous(state(1..=1, 0)), []);
        assert_eq!(previous(state(1..=3, 0)), [(2, LogPosition::Tail)]);
        assert_eq!(previous(state(1..=3, 1)), [(3, LogPosition::Tail)]);
    }

    #[test]
    fn a_follow_is_unreadable_only_if_no_replica_is_left_to_wait_for() {
        let state = state(1..=2, 0);
        let is_unreadable = |targets, failed: u64| {
            Roster::new(targets, Rights::local(), &state)
                .is_unreadable(&state, |id| id.generation.0 == failed)
        };
        assert!(is_unreadable(shop(), 2));
        assert!(!is_unreadable(shop(), 1));
        assert!(!is_unreadable(vec![Target::Deployment("blog".into())], 2));
    }
}
