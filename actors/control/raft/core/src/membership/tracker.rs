//! Tracks member activity and catch-up over time, and schedules runs of the planner.
//!
//! All times are local, so tracking restarts whenever leadership changes.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_kit_core::Mono;

use super::{MemberView, RaftRole, View};
use crate::durable::Members;
use crate::input::{MemberStatus, Roster, RosterMember};

/// Time for which a learner must be caught up before promotion. A new leader also waits this long
/// before any change but the addition of a joining node, because the roster may lag behind the
/// member list after a replay.
const STABILIZATION_TIME: Duration = Duration::from_secs(3);
/// Interval between planner runs while list and roster differ.
const REPLAN_INTERVAL: Duration = Duration::from_secs(1);
/// A voter is demoted if the number of voters stays even for this long.
const EVEN_VOTERS_MAX: Duration = Duration::from_secs(20);
/// Interval between transfer attempts; each blocks proposals for up to an election timeout.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(10);

/// Current replication progress of one member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerProgress {
    /// The last index that it is known to hold.
    pub(crate) matched: u64,
    /// Its log is close to the leader's.
    pub(crate) is_caught_up: bool,
}

/// History and timer of the membership planner.
#[derive(Debug, Default)]
pub(crate) struct MemberTracker {
    /// Nothing is planned until the first roster arrives.
    pub(crate) roster: Option<Roster>,
    active_for: Duration,
    last_contact: BTreeMap<u64, Mono>,
    caught_up_since: BTreeMap<u64, Mono>,
    down_since: BTreeMap<u64, Mono>,
    even_since: Option<Mono>,
    last_transfer: Option<Mono>,
    not_before: Option<Mono>,
    next: Option<Mono>,
    is_due: bool,
    is_settled: bool,
}

impl MemberTracker {
    /// A member counts as active for `active_for` after each message.
    pub(crate) fn new(active_for: Duration) -> MemberTracker {
        MemberTracker { active_for, is_settled: true, ..MemberTracker::default() }
    }

    /// Resets the history when leadership is gained or lost.
    pub(crate) fn restart(&mut self, now: Mono, leads: bool) {
        let roster = self.roster.take();
        *self = MemberTracker::new(self.active_for);
        self.roster = roster;
        if leads {
            self.update_down_since(now);
            self.request_plan();
        }
    }

    pub(crate) fn set_roster(&mut self, now: Mono, mut roster: Roster) {
        // Drop duplicate and invalid ids.
        roster.members.sort_by_key(|member| member.raft_id);
        roster.members.dedup_by_key(|member| member.raft_id);
        roster.members.retain(|member| member.raft_id != raft::INVALID_ID);
        self.roster = Some(roster);
        self.update_down_since(now);
        self.request_plan();
    }

    /// Requests a planner run as soon as possible.
    pub(crate) fn request_plan(&mut self) {
        self.is_due = self.roster.is_some();
        self.is_settled &= !self.is_due;
    }

    /// Records a message from a member.
    pub(crate) fn record_contact(&mut self, now: Mono, raft_id: u64) {
        self.last_contact.insert(raft_id, now);
    }

    /// Returns true if the member sent a message recently.
    pub(crate) fn is_active(&self, now: Mono, raft_id: u64) -> bool {
        self.last_contact.get(&raft_id).is_some_and(|at| now.since(*at) < self.active_for)
    }

    /// Returns the time of the next planner run.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.next
    }

    /// Marks a planner run as due if the deadline has passed, and clears the deadline.
    pub(crate) fn advance(&mut self, now: Mono) {
        if self.next.take_if(|at| *at <= now).is_some() {
            self.is_due = true;
        }
    }

    pub(crate) fn is_due(&self) -> bool {
        self.is_due
    }

    /// Returns true if list and roster may differ.
    pub(crate) fn is_unsettled(&self) -> bool {
        !self.is_settled
    }

    /// Starts a planner run. Returns false if the leader is too new to make changes.
    pub(crate) fn begin_plan(&mut self, now: Mono) -> bool {
        self.is_due = false;
        self.next = None;
        now >= *self.not_before.get_or_insert(now.plus(STABILIZATION_TIME))
    }

    /// Stops tracking, because list and roster agree.
    pub(crate) fn settle(&mut self) {
        self.is_settled = true;
        self.caught_up_since.clear();
        self.even_since = None;
    }

    /// Schedules another planner run.
    pub(crate) fn retry_later(&mut self, now: Mono) {
        self.next = Some(now.plus(REPLAN_INTERVAL));
    }

    /// Records the start of a leadership transfer.
    pub(crate) fn record_transfer(&mut self, now: Mono) {
        self.last_transfer = Some(now);
        self.retry_later(now);
    }

    /// Records which members are caught up. `peer_progress` covers all members but the leader.
    pub(crate) fn sample(&mut self, now: Mono, peer_progress: &BTreeMap<u64, PeerProgress>) {
        let status = self.statuses();
        let is_good = |id: &u64| {
            status.get(id) == Some(&MemberStatus::Ready)
                && peer_progress.get(id).is_some_and(|peer_progress| peer_progress.is_caught_up)
                && self.is_active(now, *id)
        };
        let good: Vec<u64> = peer_progress.keys().copied().filter(|id| is_good(id)).collect();
        self.caught_up_since.retain(|id, _| good.contains(id));
        for id in good {
            self.caught_up_since.entry(id).or_insert(now);
        }
        self.last_contact.retain(|id, _| peer_progress.contains_key(id));
    }

    /// Builds the planner's input. Without a roster all listed members count as ready.
    pub(crate) fn view(
        &mut self,
        now: Mono,
        leader: u64,
        members: &Members,
        peer_progress: &BTreeMap<u64, PeerProgress>,
    ) -> View {
        let is_even = members.voters.len().is_multiple_of(2);
        self.even_since = is_even.then(|| self.even_since.unwrap_or(now));
        let entries = self.roster.iter().flat_map(|roster| &roster.members);
        let mut views: Vec<MemberView> = entries
            .map(|entry| self.member_view(now, entry.raft_id, Some(entry), members, peer_progress))
            .collect();
        for id in members.voters.iter().chain(&members.learners) {
            if views.iter().all(|member| member.raft_id != *id) {
                views.push(self.member_view(now, *id, None, members, peer_progress));
            }
        }
        let is_old = |since: Option<Mono>, age| since.is_none_or(|at| now.since(at) >= age);
        View {
            leader,
            members: views,
            is_even_for_long: is_even && is_old(self.even_since, EVEN_VOTERS_MAX),
            may_transfer: is_old(self.last_transfer, TRANSFER_INTERVAL),
        }
    }

    fn member_view(
        &self,
        now: Mono,
        raft_id: u64,
        entry: Option<&RosterMember>,
        members: &Members,
        peer_progress: &BTreeMap<u64, PeerProgress>,
    ) -> MemberView {
        let lasts = |since: &BTreeMap<u64, Mono>, age| {
            since.get(&raft_id).is_some_and(|at| now.since(*at) >= age)
        };
        let replace_after = self.roster.as_ref().map(|roster| roster.voter_replace_after);
        let peer_progress = peer_progress.get(&raft_id);
        let is_active = self.is_active(now, raft_id);
        let role = if members.voters.contains(&raft_id) {
            RaftRole::Voter
        } else if members.learners.contains(&raft_id) {
            RaftRole::Learner
        } else {
            RaftRole::Absent
        };
        MemberView {
            raft_id,
            name: entry.map(|entry| entry.name.clone()).unwrap_or_default(),
            zone: entry.map(|entry| entry.zone.clone()).unwrap_or_default(),
            status: match self.roster {
                Some(_) => entry.map(|entry| entry.status),
                None => Some(MemberStatus::Ready),
            },
            role,
            is_active,
            is_caught_up: is_active
                && peer_progress.is_some_and(|peer_progress| peer_progress.is_caught_up),
            is_promotable: lasts(&self.caught_up_since, STABILIZATION_TIME),
            is_replaceable: replace_after.is_some_and(|age| lasts(&self.down_since, age)),
            matched: peer_progress.map_or(0, |peer_progress| peer_progress.matched),
        }
    }

    fn update_down_since(&mut self, now: Mono) {
        let status = self.statuses();
        let is_down = |id: &u64| status.get(id) == Some(&MemberStatus::Down);
        self.down_since.retain(|id, _| is_down(id));
        for id in status.keys().filter(|id| is_down(id)) {
            self.down_since.entry(*id).or_insert(now);
        }
    }

    fn statuses(&self) -> BTreeMap<u64, MemberStatus> {
        let entries = self.roster.iter().flat_map(|roster| &roster.members);
        entries.map(|entry| (entry.raft_id, entry.status)).collect()
    }
}
