//! Cluster time, with which the leader stamps commands.
//!
//! It advances from the last timestamp in the log by the monotonic clock, and is corrected by the
//! voters' wall clocks, which arrive in heartbeats. Every member tracks it, so that it is
//! continuous across leader changes.
//!
//! | offset of a majority of the voters' clocks | correction |
//! |---|---|
//! | at most ten minutes | slew by 10 % until the offset is gone |
//! | further ahead | step forward |
//! | further behind | step back with `SetClockBack` |
//!
//! A clock votes only after it has been stable for a while (see [`ClockSettings`]). Shortly after
//! startup, clocks without a vote may also move time forward, because nothing else shows how long
//! the cluster was off. A new leader whose own clock suggests such a gap first waits for the others.

use crate::propose::Origin;
use crate::router::EffectRouter;
use crate::step::Step;
use jaco_kit_core::{Mono, Now, Wall};
use jaco_liveness_core::ClockReading;
use jaco_model::command::Command;
use jaco_model::{NodeId, WallMs};
use std::collections::BTreeMap;
use std::time::Duration;

/// Larger offsets are stepped and smaller ones slewed; in milliseconds.
const STEP_THRESHOLD_MS: i64 = 600_000;

/// Slewing changes the rate of cluster time by at most one part in this many.
const SLEW_DIVISOR: i64 = 10;

/// Minimum interval between slew adjustments.
const CORRECT_EVERY: Duration = Duration::from_secs(1);

/// Older readings of a peer's clock are ignored.
const READING_MAX_AGE: Duration = Duration::from_secs(5);

/// A restarted member whose wall clock is further ahead of cluster time suspects a downtime; in
/// milliseconds.
const DOWNTIME_MIN_MS: i64 = 10_000;

/// A new leader waits this long for the other voters' clocks.
const READINGS_WAIT: Duration = Duration::from_secs(3);

/// The time for which a wall clock must run without a jump before it has a vote.
#[derive(Clone, Copy, Debug)]
pub struct ClockSettings {
    /// Applies if the kernel reports the clock as synchronised.
    pub synchronised: Duration,
    /// Applies otherwise. After this long the clock is unlikely to be synchronised later.
    pub other: Duration,
}

impl Default for ClockSettings {
    fn default() -> ClockSettings {
        ClockSettings { synchronised: Duration::from_mins(10), other: Duration::from_hours(24) }
    }
}

/// Cluster time, and the clocks that correct it. Times are in milliseconds since 1970.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    settings: ClockSettings,
    /// The first time at which this daemon had the clocks of a majority of the voters.
    first_majority_at: Option<Mono>,
    /// The monotonic time at which cluster time was `time`.
    at: Mono,
    time: i64,
    /// Offset to slew away since `at`; negative if cluster time is ahead.
    slew_remaining: i64,
    /// Cluster time in the replicated state.
    stamp: i64,
    /// More than half of the voters' clocks agree with this one.
    is_agreed: bool,
    /// Only this host's clock shows a downtime, because too few others have arrived.
    suspects_downtime: bool,
    /// The end of [`READINGS_WAIT`] after this member's last election.
    awaits_readings_until: Mono,
    /// This host's wall clock minus its monotonic clock; a change reveals a jump.
    wall_offset: i64,
    is_synchronised: bool,
    votes_from: Mono,
    /// Forces a correction at the time when the local clock starts to vote.
    wake_at: Option<Mono>,
    /// The peers' clock readings and their arrival times.
    pub(crate) others: BTreeMap<NodeId, (Mono, ClockReading)>,
}

impl ClusterClock {
    pub(crate) fn new(now: Now, settings: ClockSettings, stamp: WallMs) -> ClusterClock {
        let votes_from = now.mono.plus(settings.other);
        ClusterClock {
            first_majority_at: None,
            at: now.mono,
            time: signed(stamp.0),
            slew_remaining: 0,
            stamp: signed(stamp.0),
            is_agreed: false,
            suspects_downtime: false,
            awaits_readings_until: now.mono,
            wall_offset: wall_offset(now),
            is_synchronised: false,
            votes_from,
            wake_at: Some(votes_from),
            others: BTreeMap::new(),
            settings,
        }
    }

    /// Cluster time at a moment since the last correction.
    pub(crate) fn read(&self, at: Mono) -> WallMs {
        WallMs(u64::try_from(self.time_at(at)).unwrap_or(0))
    }

    pub(crate) fn begin_leading(&mut self, now: Mono) {
        self.awaits_readings_until = now.plus(READINGS_WAIT);
    }

    /// Returns true if the next heartbeats will probably move cluster time past a downtime. Whatever
    /// was stamped before that step would age by the whole downtime at once.
    pub(crate) fn expects_step(&self, now: Mono) -> bool {
        self.suspects_downtime && now < self.awaits_readings_until
    }

    fn time_at(&self, at: Mono) -> i64 {
        let elapsed = signed(at.0.saturating_sub(self.at.0));
        let most = elapsed / SLEW_DIVISOR;
        self.time.saturating_add(elapsed).saturating_add(self.slew_remaining.clamp(-most, most))
    }

    /// Restarts the local clock's probation if it jumped or its synchronisation status changed.
    fn observe_local(&mut self, now: Now, is_synchronised: bool) {
        let wall_offset = wall_offset(now);
        if is_synchronised == self.is_synchronised
            && (wall_offset - self.wall_offset).abs() <= STEP_THRESHOLD_MS
        {
            return;
        }
        self.is_synchronised = is_synchronised;
        self.wall_offset = wall_offset;
        let probation =
            if is_synchronised { self.settings.synchronised } else { self.settings.other };
        self.votes_from = now.mono.plus(probation);
        self.wake_at = Some(self.votes_from);
    }

    /// Returns this host's clock reading for a heartbeat.
    pub(crate) fn reading(&self, now: Now) -> ClockReading {
        ClockReading { wall_ms: now.wall.0, votes: self.votes_from <= now.mono }
    }

    fn observe_peer(&mut self, now: Now, from: &NodeId, reading: Option<ClockReading>) {
        match reading {
            Some(reading) => self.others.insert(from.clone(), (now.mono, reading)),
            None => self.others.remove(from),
        };
    }

    /// Observes the timestamp in the state, which another leader may have written.
    pub(crate) fn observe_stamp(&mut self, now: Now, stamp: WallMs) {
        let stamp = signed(stamp.0);
        let went_back = stamp < std::mem::replace(&mut self.stamp, stamp);
        let ahead = stamp - self.time_at(now.mono);
        // Ignore a timestamp far ahead of the agreed time; the leader will set it back.
        let is_wrong = self.is_agreed && ahead > STEP_THRESHOLD_MS;
        if (ahead > 0 && !is_wrong) || (went_back && ahead < -STEP_THRESHOLD_MS) {
            self.time += ahead;
        }
    }

    /// Steps or slews cluster time towards the voters' clocks.
    fn correct(&mut self, now: Now, me: &NodeId, voters: &[&NodeId]) {
        let time = self.time_at(now.mono);
        let difference = |node: &&NodeId| {
            let (at, reading) = if *node == me {
                (now.mono, self.reading(now))
            } else {
                *self.others.get(*node)?
            };
            let age = now.mono.since(at);
            let wall = reading.wall_ms.saturating_add(now.mono.0.saturating_sub(at.0));
            (age <= READING_MAX_AGE).then(|| (reading.votes, signed(wall) - time))
        };
        let clocks: Vec<Option<(bool, i64)>> = voters.iter().map(difference).collect();
        let votes: Vec<_> = clocks.iter().map(|clock| clock.filter(|(votes, _)| *votes)).collect();
        let has_majority = votes.iter().flatten().count() * 2 > votes.len();
        let any = majority_offset(&clocks);
        let offset = majority_offset(&votes);

        let has_heard_majority = clocks.iter().flatten().count() * 2 > clocks.len();
        if has_heard_majority {
            self.first_majority_at.get_or_insert(now.mono);
        }
        // After a power cut, the first host may wait for the others for any time.
        let is_new =
            self.first_majority_at.is_none_or(|at| now.mono.since(at) < self.settings.synchronised);
        let step = match offset {
            // Just after startup, skip the downtime without waiting for clocks to gain a vote.
            _ if is_new && any > 0 => any,
            offset if offset.abs() > STEP_THRESHOLD_MS => offset,
            _ => 0,
        };
        if step != 0 || now.mono.since(self.at) >= CORRECT_EVERY {
            self.at = now.mono;
            self.time = time + step;
            self.slew_remaining = if step == 0 { offset } else { 0 };
        }
        self.is_agreed = has_majority && (offset - step).abs() <= STEP_THRESHOLD_MS;
        let is_own_ahead = signed(now.wall.0) - time > DOWNTIME_MIN_MS;
        self.suspects_downtime = is_new && is_own_ahead && voters.len() > 1 && !has_heard_majority;
        self.wake_at = self.wake_at.filter(|at| *at > now.mono);
    }
}

/// Returns the largest offset that a majority of clocks reaches, or 0 if no majority agrees on a
/// direction. An unknown clock counts as offset 0.
fn majority_offset(clocks: &[Option<(bool, i64)>]) -> i64 {
    let mut offset: Vec<i64> =
        clocks.iter().map(|clock| clock.map_or(0, |(_, offset)| offset)).collect();
    offset.sort_unstable();
    let needed = offset.len() / 2 + 1;
    let forward = offset.len().checked_sub(needed).map_or(0, |at| offset[at]);
    let back = offset.get(needed - 1).copied().unwrap_or(0);
    forward.max(0) + back.min(0)
}

fn signed(ms: u64) -> i64 {
    // Leave headroom, so that sums of a few values cannot overflow.
    i64::try_from(ms).unwrap_or(i64::MAX).min(i64::MAX / 8)
}

fn wall_offset(now: Now) -> i64 {
    signed(now.wall.0) - signed(now.mono.0)
}

impl EffectRouter {
    /// Records the host's clocks and the kernel's synchronisation status. Call it before any method
    /// that depends on the time.
    pub fn observe_local_clock(&mut self, now: Now, is_synchronised: bool) {
        self.clock.observe_local(now, is_synchronised);
    }

    /// Returns `now` with cluster time as the wall clock, for cores that make cluster-wide
    /// decisions.
    pub fn cluster_now(&self, now: Now) -> Now {
        let time = self.clock.read(now.mono).max(self.state.cluster_time());
        Now { mono: now.mono, wall: Wall(time.0) }
    }

    pub(crate) fn observe_peer_clock(
        &mut self,
        now: Now,
        from: &NodeId,
        reading: Option<ClockReading>,
    ) {
        self.clock.observe_peer(now, from, reading);
    }

    /// Observes the state's timestamp after the state has changed.
    pub(crate) fn update_cluster_clock(&mut self, now: Now) {
        self.clock.observe_stamp(now, self.state.cluster_time());
    }

    /// Corrects cluster time. The leader proposes `SetClockBack` if the state's time is far ahead.
    pub(crate) fn correct_clock(&mut self, now: Now) -> Vec<Step> {
        let voters: Vec<&NodeId> = self.voters.iter().collect();
        self.clock.correct(now, &self.me.node, &voters);
        let to = self.clock.read(now.mono);
        let is_ahead = signed(self.state.cluster_time().0) - signed(to.0) > STEP_THRESHOLD_MS;
        let is_wrong = self.clock.is_agreed && is_ahead;
        if !is_wrong || !self.leads || !self.has_caught_up() || self.is_setting_back {
            return Vec::new();
        }
        self.is_setting_back = true;
        self.propose_own(now, Origin::Clock, Command::SetClockBack { to })
    }

    /// Returns the time of the next forced correction.
    pub(crate) fn clock_deadline(&self) -> Option<Mono> {
        self.clock.wake_at
    }
}

#[cfg(test)]
mod tests;
