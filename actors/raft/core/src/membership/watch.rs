//! Tracks member activity and catch-up over time, and schedules runs of the planner.
//!
//! All times are local, so tracking restarts whenever leadership changes.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_kit_core::Mono;

use super::{Part, Seat, View};
use crate::durable::Members;
use crate::input::{Roster, RosterMember, Standing};

/// Time for which a learner must be caught up before promotion. A new leader also waits this long
/// before its first change, because the roster may lag behind the member list after a replay.
const STEADY: Duration = Duration::from_secs(3);
/// Interval between planner runs while list and roster differ.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// A voter is demoted if the number of voters stays even for this long.
const EVEN_MAX: Duration = Duration::from_secs(20);
/// Interval between transfer attempts; each blocks proposals for up to an election timeout.
const HAND_OVER_AGAIN: Duration = Duration::from_secs(10);

/// Current replication progress of one member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reach {
    /// The last index that it is known to hold.
    pub(crate) matched: u64,
    /// Its log is close to the leader's.
    pub(crate) is_close: bool,
}

/// History and timer of the membership planner.
#[derive(Debug)]
pub(crate) struct Watch {
    /// Nothing is planned until the first roster arrives.
    pub(crate) roster: Option<Roster>,
    heard_for: Duration,
    heard: BTreeMap<u64, Mono>,
    good_since: BTreeMap<u64, Mono>,
    down_since: BTreeMap<u64, Mono>,
    even_since: Option<Mono>,
    handed_over: Option<Mono>,
    not_before: Option<Mono>,
    next: Option<Mono>,
    is_due: bool,
    is_settled: bool,
}

impl Watch {
    /// A member counts as active for `heard_for` after each message.
    pub(crate) fn new(heard_for: Duration) -> Watch {
        Watch {
            roster: None,
            heard_for,
            heard: BTreeMap::new(),
            good_since: BTreeMap::new(),
            down_since: BTreeMap::new(),
            even_since: None,
            handed_over: None,
            not_before: None,
            next: None,
            is_due: false,
            is_settled: true,
        }
    }

    /// Resets the history when leadership is gained or lost.
    pub(crate) fn restart(&mut self, now: Mono, leads: bool) {
        let roster = self.roster.take();
        *self = Watch::new(self.heard_for);
        self.roster = roster;
        if leads {
            self.note_down(now);
            self.call();
        }
    }

    pub(crate) fn set_roster(&mut self, now: Mono, mut roster: Roster) {
        // Drop duplicate and invalid ids.
        roster.members.sort_by_key(|member| member.raft_id);
        roster.members.dedup_by_key(|member| member.raft_id);
        roster.members.retain(|member| member.raft_id != raft::INVALID_ID);
        self.roster = Some(roster);
        self.note_down(now);
        self.call();
    }

    /// Requests a planner run as soon as possible.
    pub(crate) fn call(&mut self) {
        self.is_due = self.roster.is_some();
        self.is_settled &= !self.is_due;
    }

    /// Records a message from a member.
    pub(crate) fn hear(&mut self, now: Mono, raft_id: u64) {
        self.heard.insert(raft_id, now);
    }

    /// Returns true if the member sent a message recently.
    pub(crate) fn is_heard(&self, now: Mono, raft_id: u64) -> bool {
        self.heard.get(&raft_id).is_some_and(|at| now.since(*at) < self.heard_for)
    }

    /// Returns the time of the next planner run.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.next
    }

    /// Marks a planner run as due if the deadline has passed, and clears the deadline.
    //~ advance
    pub(crate) fn pass(&mut self, now: Mono) {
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
    pub(crate) fn begin_look(&mut self, now: Mono) -> bool {
        (self.is_due, self.next) = (false, None);
        now >= *self.not_before.get_or_insert(now.plus(STEADY))
    }

    /// Stops tracking, because list and roster agree.
    pub(crate) fn settle(&mut self) {
        self.is_settled = true;
        self.good_since.clear();
        self.even_since = None;
    }

    /// Schedules another planner run.
    //~ retry_later
    pub(crate) fn wait(&mut self, now: Mono) {
        self.next = Some(now.plus(LOOK_AGAIN));
    }

    /// Records the start of a leadership transfer.
    pub(crate) fn note_hand_over(&mut self, now: Mono) {
        self.handed_over = Some(now);
        self.wait(now);
    }

    /// Records which members are caught up. `reach` covers the member list except the leader.
    pub(crate) fn sample(&mut self, now: Mono, reach: &BTreeMap<u64, Reach>) {
        let standing = self.standings();
        let is_good = |id: &u64| {
            standing.get(id) == Some(&Standing::Ready)
                && reach.get(id).is_some_and(|reach| reach.is_close)
                && self.is_heard(now, *id)
        };
        let good: Vec<u64> = reach.keys().copied().filter(|id| is_good(id)).collect();
        self.good_since.retain(|id, _| good.contains(id));
        for id in good {
            self.good_since.entry(id).or_insert(now);
        }
        self.heard.retain(|id, _| reach.contains_key(id));
    }

    /// Builds the planner's input. Without a roster all listed members count as ready.
    pub(crate) fn view(
        &mut self,
        now: Mono,
        leader: u64,
        members: &Members,
        reach: &BTreeMap<u64, Reach>,
    ) -> View {
        let is_even = members.voters.len().is_multiple_of(2);
        self.even_since = is_even.then(|| self.even_since.unwrap_or(now));
        let entries = self.roster.iter().flat_map(|roster| &roster.members);
        let mut seats: Vec<Seat> = entries
            .map(|entry| self.seat(now, entry.raft_id, Some(entry), members, reach))
            .collect();
        for id in members.voters.iter().chain(&members.learners) {
            if seats.iter().all(|seat| seat.raft_id != *id) {
                seats.push(self.seat(now, *id, None, members, reach));
            }
        }
        let is_old = |since: Option<Mono>, age| since.is_none_or(|at| now.since(at) >= age);
        View {
            leader,
            seats,
            is_even_for_long: is_even && is_old(self.even_since, EVEN_MAX),
            may_hand_over: is_old(self.handed_over, HAND_OVER_AGAIN),
        }
    }

    //~ member_view
    fn seat(
        &self,
        now: Mono,
        raft_id: u64,
        entry: Option<&RosterMember>,
        members: &Members,
        reach: &BTreeMap<u64, Reach>,
    ) -> Seat {
        let lasts = |since: &BTreeMap<u64, Mono>, age| {
            since.get(&raft_id).is_some_and(|at| now.since(*at) >= age)
        };
        let replace_after = self.roster.as_ref().map(|roster| roster.voter_replace_after);
        let reach = reach.get(&raft_id);
        let is_heard = self.is_heard(now, raft_id);
        let part = if members.voters.contains(&raft_id) {
            Part::Voter
        } else if members.learners.contains(&raft_id) {
            Part::Learner
        } else {
            Part::Outside
        };
        Seat {
            raft_id,
            name: entry.map(|entry| entry.name.clone()).unwrap_or_default(),
            zone: entry.map(|entry| entry.zone.clone()).unwrap_or_default(),
            standing: match self.roster {
                Some(_) => entry.map(|entry| entry.standing),
                None => Some(Standing::Ready),
            },
            part,
            is_heard,
            is_close: is_heard && reach.is_some_and(|reach| reach.is_close),
            is_fit: lasts(&self.good_since, STEADY),
            is_lost: replace_after.is_some_and(|age| lasts(&self.down_since, age)),
            matched: reach.map_or(0, |reach| reach.matched),
        }
    }

    fn note_down(&mut self, now: Mono) {
        let standing = self.standings();
        let is_down = |id: &u64| standing.get(id) == Some(&Standing::Down);
        self.down_since.retain(|id, _| is_down(id));
        for id in standing.keys().filter(|id| is_down(id)) {
            self.down_since.entry(*id).or_insert(now);
        }
    }

    fn standings(&self) -> BTreeMap<u64, Standing> {
        let entries = self.roster.iter().flat_map(|roster| &roster.members);
        entries.map(|entry| (entry.raft_id, entry.standing)).collect()
    }
}
