//! The inputs and effects of a [`Synchronizer`](super::Synchronizer).

use super::SyncTerms;
use jaco_kit_core::Mono;
use jaco_model::InstanceId;
use jaco_model::command::SyncReport;
use jaco_wire::agent::{ServerCheck, ServerRun, WalConfirmation, WalReceiverObstacle};

/// An event, or the result of a [`SyncEffect`].
#[derive(Clone, Debug)]
pub enum SyncInput {
    /// Comes at least each second.
    Tick,
    Terms(Box<SyncTerms>),
    /// The latest terms reflect every Raft entry that was committed before this daemon started. Older
    /// terms may lack a sync record that exists, so no commit is released until then.
    CaughtUp,
    Plan(SyncPlan),
    /// The standby's daemon will restart or stop. It repeats this each second.
    StandbyLeaves,
    /// A server runs in this instance, and a WAL receiver is being started.
    ServerFound(InstanceId),
    /// There is no server for a WAL receiver. Only an answer of the engine is
    /// [`WalReceiverObstacle::NoServer`].
    ServerGone(WalReceiverObstacle),
    WalReceiverStarted,
    /// The WAL receiver has ended or could not start. Its open order has no result.
    WalReceiverEnded(WalReceiverObstacle),
    /// Comes at least each second from a WAL receiver, unless the server is paused.
    Checked(Result<ServerCheck, WalReceiverObstacle>),
    /// The WAL receiver cannot stream, or with [`WalReceiverObstacle::Gap`] cannot continue the
    /// standby's WAL.
    StreamFailed(WalReceiverObstacle),
    Confirmed {
        /// The id of the standby's place.
        standby: u64,
        run: ServerRun,
        wal: WalConfirmation,
        /// The time at which the beat was sent that this is the first to answer.
        beat_sent: Option<Mono>,
    },
    /// A base backup that begins at this LSN is on its way to the standby.
    PointSealed {
        start: u64,
    },
    Proved(Result<u64, WalReceiverObstacle>),
    Released {
        is_done: bool,
    },
    ExecTried {
        works: bool,
    },
}

/// The near future of the source's daemon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SyncPlan {
    #[default]
    Run,
    /// The server outlasts it, so the group leaves sync.
    Restart,
    /// The server stops first, and the sync record stays so that the standby takes over.
    Stop,
}

/// A request to the driver. `Prove` and the variants below it each cancel a pending one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncEffect {
    /// Proposes once. The core repeats it until the state shows it.
    Report(SyncReport),
    /// Lets the commits before this LSN return, on the stream that has confirmed it.
    Acknowledge(u64),
    /// Renews the lease from `asked_at`, at which the standby had not yet fenced this primary.
    RenewLease { record: u64, asked_at: Mono },
    /// Notes durably that commits may wait, and has the WAL receiver make them wait. Returns `Proved`.
    Prove(ServerRun),
    /// Lets commits return without the standby. Returns `Released`.
    Release,
    /// Like `Release`, without a WAL receiver.
    ReleaseByExec,
    /// Runs a command in the server's replica that changes nothing. Returns `ExecTried`.
    TryExec,
    /// Kills a server whose commits nothing can release. Its next start lacks the setting.
    EndServer(InstanceId),
}
