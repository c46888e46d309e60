//! The standby of a data group: a copy on another node that follows the primary.
//!
//! The state has only its transitions. Its age is known to its node alone.

use super::{CopyKey, GroupKey, StandbySync};
use crate::spec::StandbySpec;
use crate::{ErrorCode, Fault, Millis, NodeId, WallMs};
use serde::{Deserialize, Serialize};

/// The record of a data group that wants a standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    pub group: GroupKey,
    pub place: Option<StandbyPlace>,
    /// The reason why it has no place, or why its node cannot fill or refresh it.
    pub fault: Option<Fault>,
    /// The time since which the group has had no whole standby.
    pub absent_since: Option<WallMs>,
    /// The time since which the primary's node is up and reports that no process of the group runs,
    /// and that its engine or the data is gone.
    pub halted_since: Option<WallMs>,
    /// The primary's node is down, and had announced that.
    pub is_shut_down: bool,
    /// The primary's node is down, and an instance there lacked the lease at that time. Its container
    /// may still run, even if a later change has dropped its record.
    pub was_unleased: bool,
    /// The reason why `auto` does not act on the present loss of the primary.
    pub auto_fault: Option<Fault>,
    /// Set from a boot of the standby's host until the next refresh. `None` below feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot: Option<StandbyBoot>,
    /// The standby is too old for `auto`, or its age is unknown. Its node reports that, and a move to
    /// the standby sets it. `None` below feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_fault: Option<Fault>,
    /// The start of the leader's last move away from a flapping node. `None` below feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evaded_at: Option<WallMs>,
    /// The start of the outage from which the primary's flapping node is held down. It stays after a
    /// hold whose promotion has failed. `None` below feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_down_at: Option<WallMs>,
    #[serde(default, skip_serializing_if = "StandbySync::is_none")]
    pub sync: StandbySync,
}

/// A boot of a standby's host, after which its node has only a note of the age.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyBoot {
    pub boot_id: String,
    /// The index of the last entry before that note. The primary held its lease then.
    pub leased_at_index: u64,
    pub reported_at: WallMs,
}

impl Standby {
    /// The shortest wait of `auto` after a boot of the standby's host. After a power cut, the
    /// primary's host may only be slower to start.
    pub const AFTER_BOOT: Millis = Millis::secs(600);

    /// Returns the record of a group that has yet to get a standby.
    pub const fn absent(group: GroupKey, now: WallMs) -> Standby {
        Standby {
            group,
            place: None,
            fault: None,
            absent_since: Some(now),
            halted_since: None,
            is_shut_down: false,
            was_unleased: false,
            auto_fault: None,
            boot: None,
            age_fault: None,
            evaded_at: None,
            held_down_at: None,
            sync: StandbySync::NONE,
        }
    }

    /// Returns the `age_fault` that the next refresh ends.
    pub fn unknown_age() -> Fault {
        let message = "the age of the standby is not known, because it has had no refresh since \
                       its host booted, or since its service was moved";
        Standby::age_fault(message).with_unknown_age()
    }

    /// Returns an `age_fault`, with the advice that all of them have.
    pub fn age_fault(message: impl Into<String>) -> Fault {
        let hint = "`jaco promote` shows the time of its data, and starts the service on it";
        Fault::new(ErrorCode::RestoreFailed, message).with("hint", hint)
    }

    pub fn has_unknown_age(&self) -> bool {
        self.age_fault.as_ref().is_some_and(Fault::has_unknown_age)
    }

    /// Returns the time for which `auto` waits for a node that is down, given `standby.after`.
    pub fn wait_for_node(&self, after: Millis) -> Millis {
        let has_last_point = self.sync.held().is_some_and(|record| record.has_last_point);
        if self.boot.is_some() {
            after.max(Standby::AFTER_BOOT)
        } else if self.is_shut_down && !has_last_point {
            after.max(StandbySpec::AFTER_SHUTDOWN)
        } else {
            after
        }
    }

    /// Returns the place if its copies are one whole point.
    pub fn whole(&self) -> Option<&StandbyPlace> {
        self.place.as_ref().filter(|place| place.phase.is_whole())
    }
}

/// The node and the copies of a standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyPlace {
    /// Each filling has a new one. It stays when the group is renamed or moves.
    pub id: u64,
    pub node: NodeId,
    /// The node of the primary. The standby's node accepts only the same data from a new one, which it
    /// tells by the histories of the parts.
    pub source: NodeId,
    /// One for each part. They are added with the phase `filling`, because only the source can list
    /// the volumes that an image declares.
    pub copies: Vec<CopyKey>,
    /// Those of the `filling` copies that were whole before the group's parts changed. They stay at
    /// that point until the first point of all. Empty below feature level 8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<CopyKey>,
    pub phase: StandbyPhase,
    /// The time of the last change of `phase`, or at which a hindrance of the filling began.
    pub changed_at: WallMs,
    /// The copies are the data that a move has left, and the services have not been ready since. They
    /// are the way back, so nothing refreshes them yet.
    pub awaits_ready: bool,
    /// Set from an unclean boot of the source until the copies have their clones. Nothing refreshes
    /// them meanwhile. `None` below feature level 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unclean_boot: Option<UncleanBoot>,
}

impl StandbyPlace {
    pub const fn awaits_clones(&self) -> bool {
        self.unclean_boot.is_some()
    }
}

/// A boot of a primary's host that has followed no orderly shutdown, so that the primary may be
/// damaged and its standby may be the last good copy (ADR 0119).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UncleanBoot {
    pub reported_at: WallMs,
    /// The `filling` copies that get the standby's data, in the order of [`StandbyPlace::copies`].
    /// They share one number.
    pub clones: Vec<CopyKey>,
}

impl UncleanBoot {
    /// The time for which a group must have been ready before its clones expire.
    pub const CLONES_KEPT_FOR: Millis = Millis::secs(86_400);

    /// The time for which a group must have been ready before a standby without clones is refreshed.
    pub const STANDBY_HELD_FOR: Millis = Millis::secs(600);
}

/// The progress of a [`StandbyPlace`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StandbyPhase {
    /// Its node has yet to report the parts.
    Waiting,
    /// Its copies are no point yet. All but the kept ones are written directly.
    Filling,
    /// It is whole, and younger than `max_age`.
    Current,
    /// It is whole, and older than `max_age`.
    Stale,
}

impl StandbyPhase {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            StandbyPhase::Waiting => "waiting",
            StandbyPhase::Filling => "filling",
            StandbyPhase::Current => "current",
            StandbyPhase::Stale => "stale",
        }
    }

    pub const fn is_whole(self) -> bool {
        matches!(self, StandbyPhase::Current | StandbyPhase::Stale)
    }
}
