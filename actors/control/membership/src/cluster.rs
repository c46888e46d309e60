//! [`Cluster`]: the running member, as the request handlers use it.

use crate::Driver;
use crate::error::random_error;
use jaco_kit::{Clock, Entropy};
use jaco_membership_core::View;
use jaco_model::command::{Command, Envelope, Reply};
use jaco_model::{ErrorCode, Fault, Identity, RequestId, WallMs};

/// A handle of the running member.
pub trait Cluster: 'static {
    fn view(&self) -> View;

    fn driver(&self) -> Driver;

    /// Proposes a command and returns once it is applied.
    fn propose(&self, envelope: &Envelope) -> impl Future<Output = Result<Reply, Fault>>;

    /// Waits until the state has all acknowledged writes. Fails unless this node is the leader.
    fn read_as_leader(&self) -> impl Future<Output = Result<u64, Fault>>;
}

/// Proposes a leader-only command. If leadership was just lost, it returns a retryable error
/// instead of forwarding, because the new leader would reject the command permanently.
pub(crate) async fn propose_as_leader(
    cluster: &impl Cluster,
    command: Command,
) -> Result<Reply, Fault> {
    if !cluster.view().is_leader() {
        return Err(no_leader());
    }
    cluster.propose(&system_envelope(command)?).await
}

pub(crate) fn no_leader() -> Fault {
    Fault::new(ErrorCode::NoLeader, "an election is under way").with_retry_after_seconds(1)
}

/// Wraps a command in an envelope with the `system` identity.
pub fn system_envelope(command: Command) -> Result<Envelope, Fault> {
    let request_id = RequestId(Entropy.id().map_err(random_error)?);
    let at = WallMs(Clock::new().wall().0);
    let identity = Identity::from("system");
    Ok(Envelope { request_id, identity, ..Envelope::offline(at, command) })
}
