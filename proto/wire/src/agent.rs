//! The messages between a daemon and its volume agent, which are always the same binary.
//!
//! The agent opens connections to one unix socket, and sends one [`Request`] at a time on each. The
//! daemon answers each with a [`Reply`]. The agent exits when its first connection closes.

mod frame;
mod message;
mod refresh;
mod standby;
mod stream;
mod tap;
mod task;
mod wal;

pub use frame::{Lengths, PAYLOAD_MAX, encode};
pub use message::{Answer, Entry, Outcome, Reply, Request, Source, StoreRequest};
pub use refresh::{
    DirectoryUse, PassKind, PassProgress, PassResult, ReceiveTask, ReceivedPlace, SendTask,
};
pub use standby::{
    BusyFile, FeedTask, Finding, FormerPrimary, KeptParts, Look, Looked, MaintainTask,
    StandbyCopies, StandbyNews, StandbyState,
};
pub use stream::{LogConfirmation, LogFrame, LogReply, LogResume};
pub use tap::{
    BackupEnd, LogChunk, ServerCheck, ServerRun, TapNews, TapObstacle, TapOrder, TapReply, TapTask,
};
pub use task::{
    BackUpTask, CopyAction, IdShifts, MarkerFile, OverwriteTask, OverwrittenPlace, Place,
    Repository, RestoreTask, RestoredPlace, Task,
};
pub use wal::{ControlQuery, LivePointLog, LogMark, LogState, LogStream};

/// The argument of `jacod` that runs the agent. The path of the socket follows.
pub const VERB: &str = "volume-agent";
