//! [`LocalTimes`]: the times of the backups that no deploy asks for.
//!
//! The nodes that have data of one deployment may be the members of a database cluster. So each has its
//! own part of the night, and its own turn for a backup at any other time. A backup can outlast its turn,
//! so each pause waits for a shorter turn too.

use super::store::LocalRecord;
use jaco_model::local_backup::RepositoryKey;
use jaco_model::timetable::Timetable;
use jaco_model::{DeploymentName, Millis, NodeId, WallMs};
use jaco_state::State;
use std::collections::BTreeSet;

const NIGHT_BEGINS: &str = "0 2 * * *";
const NIGHT: Millis = Millis::secs(3 * 3_600);

/// The time from the first start of the data to its first backup. A database has initialised by then.
const FIRST_AFTER: Millis = Millis::secs(5 * 60);

/// The waits after the first attempts that fail. The next night follows the last.
const RETRY_AFTER: [Millis; 3] = [Millis::secs(5 * 60), Millis::secs(20 * 60), Millis::secs(4_800)];

/// A backup begins only in the first half of its node's turn.
const TURN: Millis = Millis::secs(60);

/// The same for a pause. It is short, because the files that change during the wait lengthen the pause.
const PAUSE_TURN: Millis = Millis::secs(3);

/// A deployment that has data on this node which a local backup can have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalSubject {
    pub key: RepositoryKey,
    /// The earliest start of a present container on that data.
    pub started_at: Option<WallMs>,
    /// The place of this node among the `n_nodes` that have such data.
    pub position: u64,
    pub n_nodes: u64,
}

/// The nights of one host.
#[derive(Clone, Debug)]
pub struct LocalTimes {
    nights: Timetable,
    /// The time since which this daemon makes local backups.
    since: WallMs,
}

impl LocalSubject {
    pub fn find(state: &State, me: &NodeId, name: &DeploymentName) -> Option<LocalSubject> {
        let mut all = state.local_data(name);
        all.retain(|data| data.omission.is_none());
        let nodes = BTreeSet::from_iter(all.iter().filter_map(|data| data.group.node.as_ref()));
        let position = nodes.iter().position(|node| *node == me)?;
        let own = all.iter().filter(|data| data.group.node.as_ref() == Some(me));
        let instances = own.flat_map(|data| state.group_instances(&data.group));
        let incarnation = state.incarnation_of(name)?;
        Some(LocalSubject {
            key: RepositoryKey { deployment: name.clone(), incarnation, node: me.clone() },
            started_at: instances.filter_map(|instance| instance.status.started_at).min(),
            position: position as u64,
            n_nodes: nodes.len() as u64,
        })
    }

    /// Returns the time from the start of a night to the backup. It is in the first half of the node's
    /// part, which leaves the backup time to end.
    fn offset(&self) -> Millis {
        let part = NIGHT.0 / self.n_nodes;
        let name = self.key.deployment.as_str().bytes();
        let hash = name.fold(0_u64, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        Millis(part * self.position + hash.wrapping_mul(TURN.0) % (part / 2).max(1))
    }

    /// Returns the time until this node may pause for a backup that nobody awaits.
    pub fn wait_before_pause(&self, now: WallMs) -> Millis {
        Millis(self.in_turn(PAUSE_TURN, now).0 - now.0)
    }

    /// Returns the first time from `time` on that is in the first half of a turn of this node.
    fn in_turn(&self, turn: Millis, time: WallMs) -> WallMs {
        let round = turn.0 * self.n_nodes;
        let since_turn = (time.0 + round - turn.0 * self.position) % round;
        if self.n_nodes == 1 || since_turn < turn.0 / 2 {
            return time;
        }
        time.after(Millis(round - since_turn))
    }
}

impl LocalTimes {
    /// An unknown `zone` stands for UTC.
    pub fn new(zone: &str, since: WallMs) -> LocalTimes {
        let nights = Timetable::parse(NIGHT_BEGINS, zone)
            .or_else(|_| Timetable::parse(NIGHT_BEGINS, "UTC"))
            .expect("the expression is valid");
        LocalTimes { nights, since }
    }

    /// Returns the time of the next attempt, which is `now` if it is due.
    pub fn next_at(
        &self,
        subject: &LocalSubject,
        record: Option<&LocalRecord>,
        now: WallMs,
    ) -> WallMs {
        let first = subject.started_at.map(|started_at| started_at.after(FIRST_AFTER));
        let due = match record.and_then(|record| Some((record, record.began_at?))) {
            // The clock has been set back.
            Some((_, last)) if last > now => now,
            Some((record, last)) => {
                let sooner = retry_at(record, last).or_else(|| first_after_nothing(record, first));
                let night = self.night_after(subject, last);
                sooner.map_or(night, |sooner| sooner.min(night))
            }
            None => {
                let night = self.night_after(subject, self.since.min(now));
                // An upgrade must not pause all sites at once.
                let is_older = subject.key.incarnation.is_default();
                match first {
                    Some(first) if !is_older => first,
                    Some(_) | None => night,
                }
            }
        };
        subject.in_turn(TURN, due.max(now))
    }

    fn night_after(&self, subject: &LocalSubject, time: WallMs) -> WallMs {
        let offset = subject.offset();
        let begins = self.nights.next_after(WallMs(time.0.saturating_sub(offset.0)));
        begins.unwrap_or(time.after(Millis::secs(86_400))).after(offset)
    }
}

fn retry_at(record: &LocalRecord, last: WallMs) -> Option<WallMs> {
    let wait = RETRY_AFTER.get(record.failures.checked_sub(1)? as usize)?;
    Some(last.after(*wait))
}

/// Returns the time of the first backup if the last attempt came before it, and has found no data.
fn first_after_nothing(record: &LocalRecord, first: Option<WallMs>) -> Option<WallMs> {
    let repository = &record.repository;
    let has_found_nothing = repository.backups.is_empty() && repository.omissions.is_empty();
    if has_found_nothing && record.failures == 0 && first > record.began_at { first } else { None }
}
