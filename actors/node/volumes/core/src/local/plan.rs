//! [`LocalPlanner`]: chooses the work on local backups that needs an agent.
//!
//! Deploy backups run side by side, and all other work yields to them. That runs one piece at a time.
//! Only a lengthy backup goes on, or a host with frequent deploys would never finish the first of a large site.

use super::store::LocalStore;
use super::times::{LocalSubject, LocalTimes};
use jaco_model::local_backup::RepositoryKey;
use jaco_model::{DeploymentName, Millis, NodeId, WallMs, level};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Each has an agent, which takes memory.
const DEPLOY_BACKUPS_MAX: usize = 3;

/// The least time between two searches of the state for data, which cost too much for each state.
const SURVEY_INTERVAL: Millis = Millis::secs(30);

/// The longest wait, which lets a step of the clock take effect.
const WAIT_MAX: Millis = Millis::secs(60);

/// The time after the start of a backup in which a prune would compete with its deploy.
const PRUNE_AFTER: Millis = Millis::secs(30);

/// The wait before a prune is repeated that has not succeeded.
const PRUNE_RETRY: Millis = Millis::secs(5 * 60);

/// One piece of work on a repository. No repository has two at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LocalWork {
    /// The backup for the request of this number.
    Deploy(RepositoryKey, u64),
    /// Any other backup: the first, one of the night, or one that a user has requested.
    Nightly(RepositoryKey),
    /// Removes what no listed backup needs, and the spools of a killed agent.
    Prune(RepositoryKey),
}

/// The changes to the work that runs.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LocalPlan {
    pub cancel: Vec<LocalWork>,
    pub start: Vec<LocalWork>,
    /// The requests of deploys that get no backup, because a lengthy one has their repository.
    pub decline: Vec<(DeploymentName, u64)>,
    /// The time until the next plan, unless the state or the store changes or some work ends.
    pub wait: Option<Millis>,
}

/// A daemon's memory between two plans.
#[derive(Debug)]
pub struct LocalPlanner {
    zone: String,
    /// `None` before the cluster has local backups.
    times: Option<LocalTimes>,
    subjects: Vec<LocalSubject>,
    /// The index of the state that `subjects` are from, and the time of that search.
    surveyed: Option<(u64, WallMs)>,
    /// The start of each prune that has yet to succeed.
    pruned_at: BTreeMap<RepositoryKey, WallMs>,
    /// The start of the last backup that was no deploy's. A request starts only one, even if that fails.
    begun_at: BTreeMap<RepositoryKey, WallMs>,
}

impl LocalWork {
    pub fn key(&self) -> &RepositoryKey {
        let (LocalWork::Deploy(key, _) | LocalWork::Nightly(key) | LocalWork::Prune(key)) = self;
        key
    }
}

impl LocalPlanner {
    /// `zone` is the host's time zone.
    pub fn new(zone: String) -> LocalPlanner {
        LocalPlanner {
            zone,
            times: None,
            subjects: Vec::new(),
            surveyed: None,
            pruned_at: BTreeMap::new(),
            begun_at: BTreeMap::new(),
        }
    }

    pub fn plan(
        &mut self,
        state: &State,
        me: &NodeId,
        store: &LocalStore,
        running: &BTreeSet<LocalWork>,
        now: WallMs,
    ) -> LocalPlan {
        if state.feature_level() < level::LOCAL_BACKUPS || state.is_paused() {
            return LocalPlan { cancel: running.iter().cloned().collect(), ..LocalPlan::default() };
        }
        let deploys = pending_deploys(state, me, store);
        let is_deploy = |work: &LocalWork| matches!(work, LocalWork::Deploy(..));
        if !deploys.is_empty() || running.iter().any(is_deploy) {
            // A requested backup that yields begins again afterwards.
            self.begun_at.clear();
            // A prune that yields has not failed.
            self.pruned_at.retain(|key, _| !running.contains(&LocalWork::Prune(key.clone())));
            return plan_deploys(&deploys, running, store);
        }
        if !running.is_empty() {
            return LocalPlan::default();
        }
        let next_survey = self.survey(state, me, now);
        self.pruned_at
            .retain(|key, _| store.records.get(key).is_some_and(|own| own.has_leftovers(now)));
        self.begun_at.retain(|key, _| state.deployments.contains_key(&key.deployment));
        // Of equal times the first wins: a user waits for a request, and a prune makes room for the night.
        let mut all = self.requests(state, me, store, now);
        all.extend(self.prunes(store, now));
        all.extend(self.backups(store, now));
        match all.into_iter().min_by_key(|(time, _)| *time) {
            Some((time, work)) if time <= now => {
                let is_prune = matches!(work, LocalWork::Prune(_));
                let starts = if is_prune { &mut self.pruned_at } else { &mut self.begun_at };
                starts.insert(work.key().clone(), now);
                // The data may have left the node since the last search.
                self.surveyed = None;
                LocalPlan { start: vec![work], ..LocalPlan::default() }
            }
            next => {
                let time = next.map(|(time, _)| time).into_iter().chain(next_survey).min();
                let wait = time.map(|time| Millis(time.0.saturating_sub(now.0)).min(WAIT_MAX));
                LocalPlan { wait, ..LocalPlan::default() }
            }
        }
    }

    /// Finds the deployments with data on this node. Returns the time for that if it has to wait.
    fn survey(&mut self, state: &State, me: &NodeId, now: WallMs) -> Option<WallMs> {
        self.times.get_or_insert_with(|| LocalTimes::new(&self.zone, now));
        match self.surveyed {
            Some((index, _)) if index == state.applied_index => return None,
            Some((_, last)) if last <= now && now < last.after(SURVEY_INTERVAL) => {
                return Some(last.after(SURVEY_INTERVAL));
            }
            Some(_) | None => {}
        }
        let names = state.deployments.keys();
        self.subjects = names.filter_map(|name| LocalSubject::find(state, me, name)).collect();
        self.surveyed = Some((state.applied_index, now));
        None
    }

    /// Returns the backups that users wait for. None begins before the time of its request by this node's
    /// clock, because only a later attempt answers it.
    fn requests(
        &self,
        state: &State,
        me: &NodeId,
        store: &LocalStore,
        now: WallMs,
    ) -> Vec<(WallMs, LocalWork)> {
        let mut requests = Vec::new();
        for name in state.deployments.keys() {
            let Some(at) = state.local_backup_requested_at(name, me) else { continue };
            let key = present_repository(state, name, me);
            let attempted_at = store.records.get(&key).map(|own| own.repository.attempted_at);
            let last = attempted_at.max(self.begun_at.get(&key).copied());
            if last < Some(at) && LocalSubject::find(state, me, name).is_some() {
                requests.push((at.max(now), LocalWork::Nightly(key)));
            }
        }
        requests
    }

    fn prunes(&self, store: &LocalStore, now: WallMs) -> Vec<(WallMs, LocalWork)> {
        // A time in the future is from before the clock was set back.
        let after = |last: Option<WallMs>, wait| match last {
            Some(last) if last <= now => last.after(wait).max(now),
            Some(_) | None => now,
        };
        let mut prunes = Vec::new();
        for (key, record) in store.records.iter().filter(|(_, record)| record.has_leftovers(now)) {
            let retry = after(self.pruned_at.get(key).copied(), PRUNE_RETRY);
            // Deploys in quick succession would put the prune off for ever, and all lack their backups.
            let lacks_room = record.bytes_wanted > 0;
            let wait = if lacks_room { Millis(0) } else { PRUNE_AFTER };
            let time = after(record.began_at, wait).max(retry);
            prunes.push((time, LocalWork::Prune(key.clone())));
        }
        prunes
    }

    fn backups(&self, store: &LocalStore, now: WallMs) -> Vec<(WallMs, LocalWork)> {
        let Some(times) = &self.times else { return Vec::new() };
        let next = |subject: &LocalSubject| {
            let time = times.next_at(subject, store.records.get(&subject.key), now);
            (time, LocalWork::Nightly(subject.key.clone()))
        };
        self.subjects.iter().map(next).collect()
    }
}

/// Returns the backups that new code waits for, and that have no result yet.
fn pending_deploys(state: &State, me: &NodeId, store: &LocalStore) -> Vec<LocalWork> {
    let mut deploys = Vec::new();
    for (name, code) in state.pending_deploy_backups(me) {
        if !store.outcomes.contains_key(&(name.clone(), code.request)) {
            deploys.push(LocalWork::Deploy(present_repository(state, name, me), code.request));
        }
    }
    deploys
}

fn present_repository(state: &State, name: &DeploymentName, me: &NodeId) -> RepositoryKey {
    let incarnation = state.incarnation_of(name).unwrap_or_default();
    RepositoryKey { deployment: name.clone(), incarnation, node: me.clone() }
}

fn plan_deploys(
    deploys: &[LocalWork],
    running: &BTreeSet<LocalWork>,
    store: &LocalStore,
) -> LocalPlan {
    let is_lengthy = |key: &RepositoryKey| {
        store.lengthy.contains(key) && running.contains(&LocalWork::Nightly(key.clone()))
    };
    let must_yield = |work: &&LocalWork| !deploys.contains(work) && !is_lengthy(work.key());
    let cancel = Vec::from_iter(running.iter().filter(must_yield).cloned());
    let mut decline = Vec::new();
    for work in deploys {
        if let LocalWork::Deploy(key, request) = work
            && is_lengthy(key)
        {
            decline.push((key.deployment.clone(), *request));
        }
    }
    let mut keys = BTreeSet::from_iter(running.iter().map(LocalWork::key));
    let n_free = DEPLOY_BACKUPS_MAX.saturating_sub(running.len() - cancel.len());
    let startable = deploys.iter().filter(|work| keys.insert(work.key()));
    LocalPlan { start: startable.take(n_free).cloned().collect(), cancel, decline, wait: None }
}
