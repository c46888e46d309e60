//! The crashes of a replica, which outlast its containers.

use crate::{Fault, InstanceId, Millis, Revision, WallMs};
use serde::{Deserialize, Serialize};

/// The latest series of crashes of a replica.
///
/// An *uptime* is the longest time for which the replica has served without a break between two
/// crashes. It leaves out restart delays and slow starts, and counts in cluster time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crashes {
    pub count: u32,
    pub last: Crash,
    /// The revision that has had all these crashes; `None` if there were several.
    pub revision: Option<Revision>,
    /// The uptimes before the latest crashes, newest last.
    pub earlier_uptimes: Vec<Millis>,
    /// The uptime since the last crash, without the time from `serving_since`.
    pub uptime: Millis,
    /// `None` while the replica does not serve.
    pub serving_since: Option<WallMs>,
}

/// An end of a process that nobody has asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crash {
    pub instance: InstanceId,
    /// By the clock of its node, like the times in its log.
    pub at: WallMs,
    pub fault: Fault,
}
