//! [`SourceHost`]: the disks, the clocks and the connections of a source's agent.
//!
//! The methods that wait are `async`, although no runtime is involved. The compiler thus turns a scan
//! into a state machine, which the simulator suspends at each wait to let services write and hosts
//! fail. The real host simply blocks in them.

use jaco_model::entity::Part;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_refresh::{EntryPath, Files, HistoryFiles, Pipe};
use jaco_wal::{Layout, Obstacle, Source};
use jaco_wire::agent::{Answer, BusyFile, FeedTask, Request};
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// All that the agent of a source needs from its surroundings.
#[expect(async_fn_in_trait, reason = "a scan stays on its thread")]
pub trait SourceHost {
    fn task(&self) -> &FeedTask;

    /// Returns the group's files, without those of `standby.exclude`.
    fn files(&self) -> &dyn Files;

    /// Returns the volume or host directory at a position of [`Files::parts`].
    fn part_at(&self, position: usize) -> Option<Part>;

    /// Begins a new count of flushed files, as each listing of all entries does.
    fn reset_flush_counts(&self);

    fn with_histories<T>(&self, work: impl FnOnce(&mut dyn HistoryFiles) -> T) -> T;

    /// Returns the group's PostgreSQL. Its calls fail if there is none.
    fn server(&self) -> &dyn Source;

    /// Lists the files to find the directories of that server.
    fn find_layout(&self) -> Result<Layout, Obstacle>;

    fn create_spool(&self) -> Result<Box<dyn Spool>, Fault>;

    /// Runs the command of `capture: tar`, and returns the files with its output at the path `into`.
    fn read_tar(&self, into: &str) -> Result<Box<dyn Files + '_>, Fault>;

    /// Runs `work` with the share of the processor and the disks that the agent has in a pause. The
    /// services yield to it for at most `limit`.
    fn with_priority<T>(&self, limit: Millis, work: impl FnOnce() -> T) -> Result<T, Fault>;

    /// Returns the way of recovery points to the standby.
    fn pipe(&self) -> &dyn Pipe;

    /// Sends a message of the WAL. It may overtake those of [`SourceHost::pipe`], but none of them
    /// may overtake it.
    fn send_wal(&self, message: Vec<u8>) -> Result<(), Fault>;

    /// Waits for the next message of the standby.
    async fn receive(&self) -> Result<Vec<u8>, Fault>;

    /// Asks the agent's daemon.
    async fn call(&self, request: Request) -> Result<Answer, Fault>;

    async fn sleep(&self, time: Duration);

    /// Follows work that takes long on a real host. Only a simulated one has to let time pass here.
    async fn yield_now(&self);

    /// Returns the monotonic time since the start of the agent.
    fn uptime(&self) -> Duration;

    /// Returns the time that the agent's threads have spent on a processor.
    fn processor_time(&self) -> Duration;

    fn random(&self) -> Result<u64, Fault>;
}

/// Keeps the messages that are read under a pause, so that no pause waits for the network.
pub trait Spool: Pipe {
    /// Fails each message that comes later than `limit` from now, with `pause_too_long`.
    fn limit_to(&mut self, limit: Millis);

    fn check_room(&self, bytes: u64) -> Result<(), Fault>;

    /// Sends all messages on, in their order.
    fn drain(self: Box<Self>, pipe: &dyn Pipe) -> Result<(), Fault>;
}

/// Runs a sequence of steps until it ends, or has to wait for its host.
pub fn poll_once<T>(steps: impl Future<Output = T>) -> Poll<T> {
    pin!(steps).poll(&mut Context::from_waker(Waker::noop()))
}

pub(super) fn parts_at(
    host: &impl SourceHost,
    positions: impl IntoIterator<Item = usize>,
) -> Vec<Part> {
    positions.into_iter().filter_map(|position| host.part_at(position)).collect()
}

/// Names an entry for a message.
pub(super) fn describe(host: &impl SourceHost, path: &EntryPath) -> Option<BusyFile> {
    let part = host.part_at(path.part())?;
    Some(BusyFile { part, path: String::from_utf8_lossy(&path.relative()).into_owned() })
}

pub(super) fn missing_answer(expected: &str) -> Fault {
    Fault::new(ErrorCode::Internal, format!("the daemon has sent its volume agent no {expected}"))
}
