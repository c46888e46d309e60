//! The requests that other threads send to the daemon's main thread, which `serve/requests.rs` answers.

use crate::hub::overloaded;
use jaco_api::BoxFuture;
use jaco_endpoints::view::{
    InitView, JoinRequest, JoinTokenView, JoinView, RecoverRequest, RecoveryView,
};
use jaco_model::command::{Command, Envelope, Reply};
use jaco_model::{ErrorCode, Fault, RequestId};
use jaco_peers::NodeFiles;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// A request to the main thread.
pub(crate) enum Request {
    /// Propose a command.
    Propose(Box<Envelope>, oneshot::Sender<Result<Reply, Fault>>),
    /// Become the first member of a new cluster.
    Init(Option<String>, oneshot::Sender<Result<InitView, Fault>>),
    /// Wait until all acknowledged writes are applied (a consistent read).
    Read(oneshot::Sender<Result<u64, Fault>>),
    /// Derive a join token with the given lifetime from a seed.
    JoinToken(RequestId, Duration, oneshot::Sender<Result<(JoinTokenView, Command), Fault>>),
    /// Join a cluster.
    Join(JoinRequest, oneshot::Sender<Result<JoinView, Fault>>),
    /// Rejoin this node's cluster; with `discard`, even if that loses commands.
    Rejoin { discard: bool, reply_tx: oneshot::Sender<Result<JoinView, Fault>> },
    /// Inspect the survivors of a lost majority, or become the only voter.
    Recover(RecoverRequest, oneshot::Sender<Result<RecoveryView, Fault>>),
    /// A node without a running member has examined its log and stays as it is.
    EndRecover,
    /// A join or rejoin has finished; start the member if it succeeded.
    Begin(
        Result<Box<(jaco_membership::Storage, JoinView)>, Fault>,
        oneshot::Sender<Result<JoinView, Fault>>,
    ),
    /// Store this node's first certificate and open the cluster ports.
    OpenPorts(NodeFiles),
}

/// Capacity of the main thread's request queue.
pub(crate) const REQUESTS_MAX: usize = 1_024;

/// Sends a request to the main thread and awaits the reply. Fails if the queue is full.
pub(crate) fn send_request<R, T: Send + 'static>(
    requests: &mpsc::Sender<R>,
    request: impl FnOnce(oneshot::Sender<Result<T, Fault>>) -> R,
) -> BoxFuture<Result<T, Fault>> {
    let (sender, receiver) = oneshot::channel();
    let sent = requests.try_send(request(sender)).map_err(|_| overloaded());
    Box::pin(async move {
        sent?;
        receiver.await.unwrap_or_else(|_| Err(stopping()))
    })
}

/// Returns the error for a request that was dropped because the daemon is stopping.
pub(crate) fn stopping() -> Fault {
    Fault::new(
        ErrorCode::NoLeader,
        "the daemon is stopping or cannot write; the change may or may not be committed",
    )
    .with_unknown_outcome()
}
