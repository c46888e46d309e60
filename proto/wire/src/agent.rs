//! The messages between a daemon and its volume agent, which are always the same binary.
//!
//! The agent opens connections to one unix socket, and sends one [`Request`] at a time on each. The
//! daemon answers each with a [`Reply`]. The agent exits when its first connection closes.

mod frame;
mod message;
mod refresh;
mod standby;
mod stream;
mod task;
mod wal;
mod wal_receiver;

pub use frame::{Lengths, PAYLOAD_MAX, encode};
pub use message::{
    Answer, Outcome, PartEstimate, Reply, Request, Source, StoreRequest, TargetFile,
};
pub use refresh::{
    DirectoryUse, PassKind, PassProgress, PassResult, ReceiveTask, ReceivedPlace, SendTask,
};
pub use standby::{
    BusyFile, CloneTask, FeedTask, Finding, FormerPrimary, KeptParts, MaintainTask, ScanOrder,
    ScanReport, StandbyCopies, StandbyNews, StandbyState,
};
pub use stream::{WalConfirmation, WalFrame, WalReply, WalResume};
pub use task::{
    BackUpTask, CopyAction, ExtractTask, FrequentOptions, IdShifts, LocalLimits, MaintenanceLevel,
    MarkerFile, OverwriteTask, OverwrittenPlace, Place, Repository, RestoreTask, RestoredPlace,
    Task,
};
pub use wal::{BaseBackupWal, ControlQuery, WalCutoff, WalState, WalStream};
pub use wal_receiver::{
    BackupEnd, ServerCheck, ServerRun, WalChunk, WalReceiverNews, WalReceiverObstacle,
    WalReceiverOrder, WalReceiverReply, WalReceiverTask,
};

/// The argument of `jacod` that runs the agent. The path of the socket follows.
pub const VERB: &str = "volume-agent";

/// The directory of a repository in which a reader notes the damage that it has met.
pub const DAMAGE_DIRECTORY: &str = "jaco-damage";
