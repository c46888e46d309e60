//! Reads cluster time, by which a backup is dated, and compares the host's clock with it (ADR 0121).

use crate::daemon::Daemon;
use crate::entry::defect;
use jaco_kit::Clock;
use jaco_model::{Fault, WallMs};
use jaco_wire::agent::{Answer, Request};

/// `--at` names whole seconds, and a backup's listed time must select it on a synchronized host.
const OFFSET_MS_MIN: i64 = 1_000;

pub(super) fn cluster_time(daemon: &Daemon) -> Result<WallMs, Fault> {
    match daemon.call(&Request::Now, &[])? {
        (Answer::Time(time), _) => Ok(time),
        _ => Err(defect("its daemon has sent no time")),
    }
}

/// Returns [`jaco_model::catalog::Notes::clock_offset_ms`]. An agent has the clock of the services,
/// because it is a container on their host.
pub(super) fn offset_ms(daemon: &Daemon) -> Result<i64, Fault> {
    let clock = Clock::new();
    let before = clock.wall().0;
    let cluster = cluster_time(daemon)?.0;
    // The daemon has answered between the two readings, so a slow answer is not taken for an offset.
    let host = cluster.max(before).min(clock.wall().0);
    let offset_ms = host.cast_signed() - cluster.cast_signed();
    Ok(if offset_ms.abs() < OFFSET_MS_MIN { 0 } else { offset_ms })
}
