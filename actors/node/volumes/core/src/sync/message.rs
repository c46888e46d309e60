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
    /// The last terms have all that was committed before this daemon started.
    CaughtUp,
    Plan(SyncPlan),
    /// The standby's daemon will restart or stop. It repeats this each second.
    StandbyLeaves,
    /// A server runs in this instance, and a tap is being started.
    ServerFound(InstanceId),
    /// There is no server for a tap. Only an answer of the engine is [`WalReceiverObstacle::NoServer`].
    ServerGone(WalReceiverObstacle),
    WalReceiverStarted,
    /// The tap has ended or could not start. Its open order has no result.
    WalReceiverEnded(WalReceiverObstacle),
    /// Comes at least each second from a tap, unless the server is paused.
    Checked(Result<ServerCheck, WalReceiverObstacle>),
    /// The tap cannot stream, or with [`WalReceiverObstacle::Gap`] cannot continue the standby's log.
    StreamFailed(WalReceiverObstacle),
    Confirmed {
        /// The id of the standby's place.
        standby: u64,
        run: ServerRun,
        wal: WalConfirmation,
        /// The time at which the beat was sent that this is the first to answer.
        beat_sent: Option<Mono>,
    },
    /// A live point that begins at this position is on its way to the standby.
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
    /// The server stops first, and the record stays so that the standby takes over.
    Stop,
}

/// A request to the driver. Each from `Prove` on cancels the one of them that is open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncEffect {
    /// Proposes once. The core repeats it until the state shows it.
    Report(SyncReport),
    /// Lets the commits before this position return, on the stream that has confirmed it.
    Acknowledge(u64),
    /// The standby was no fence at `asked_at`.
    RenewLease { record: u64, asked_at: Mono },
    /// Notes durably that commits may wait, and has the tap make them. Returns `Proved`.
    Prove(ServerRun),
    /// Returns `Released`.
    Release,
    /// Like `Release`, without a tap.
    ReleaseByExec,
    /// Runs a command in the server's replica that changes nothing. Returns `ExecTried`.
    TryExec,
    /// Kills a server whose commits nothing can release. Its next start lacks the setting.
    EndServer(InstanceId),
}
