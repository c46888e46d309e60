//! [`Life`]: the daemon's relation to a cluster, and the requests that each state allows.

use jaco_model::{ErrorCode, Fault, NodeName};
use jaco_state::State;

/// The state of a daemon. `M` is its running member.
///
/// | state | event | next state |
/// |---|---|---|
/// | `Uninitialized` | `cluster init`, or a usable data directory at start | `Member` |
/// | `Uninitialized` | a fence or unusable data at start | `Failed` |
/// | `Uninitialized` | `node join` | `Joining` |
/// | `Failed` | `node rejoin`, `cluster recover` | `Rejoining` |
/// | `Joining`, `Rejoining` | success | `Member` |
/// | `Joining`, `Rejoining` | failure | the state before |
/// | any | the start of a member fails halfway | `HalfStarted` |
/// | `Member` | the node is removed | `Failed`, until the daemon exits |
///
/// A process runs at most one member. So a rescue, and the return to a restored cluster, are
/// prepared on disk and take effect at the next start.
#[derive(Debug)]
pub enum Life<M> {
    Uninitialized,
    Joining,
    /// The node must not serve, for this reason.
    Failed(Fault),
    Rejoining(Fault),
    /// The files of a member are complete, but only a restart can run it.
    HalfStarted,
    Member(M),
}

impl<M> Life<M> {
    /// Returns the running member, or the error for a request that needs one.
    pub fn member(&self) -> Result<&M, Fault> {
        match self {
            Life::Member(member) => Ok(member),
            Life::Failed(fault) | Life::Rejoining(fault) => Err(fault.clone()),
            Life::Uninitialized | Life::Joining | Life::HalfStarted => Err(not_in_cluster()),
        }
    }

    /// Allows `cluster init` and `node join` only outside a cluster. `state` is the published one.
    pub fn check_uninitialized(&self, state: &State) -> Result<(), Fault> {
        match self {
            Life::Uninitialized => Ok(()),
            Life::Joining | Life::Rejoining(_) => {
                let message = "this node is joining a cluster at the moment";
                Err(Fault::new(ErrorCode::Conflict, message).with("operation", "join"))
            }
            Life::Failed(_) | Life::HalfStarted | Life::Member(_) => {
                let cluster = state.cluster.as_ref().map(|cluster| cluster.cluster_id.to_string());
                let message = "this node is in a cluster already";
                Err(Fault::new(ErrorCode::ClusterAlreadyInitialized, message)
                    .with("cluster_id", cluster.unwrap_or_default()))
            }
        }
    }

    /// Enters `Rejoining`, if a rejoin can help.
    pub fn begin_rejoin(&mut self) -> Result<(), Fault> {
        match self {
            // The data is intact and only needs a newer version, so do not discard it.
            Life::Failed(fault) if fault.code == ErrorCode::VersionSkew => Err(fault.clone()),
            Life::Failed(fault) => {
                *self = Life::Rejoining(fault.clone());
                Ok(())
            }
            Life::Joining | Life::Rejoining(_) => {
                let message = "this node is already rejoining its cluster";
                Err(Fault::new(ErrorCode::Conflict, message).with("operation", "rejoin"))
            }
            Life::Uninitialized => Err(not_in_cluster()),
            // Use a non-retryable code, because a retry would have the same result.
            Life::HalfStarted | Life::Member(_) => {
                let message = "this node's log is intact; no rejoin is needed";
                Err(Fault::new(ErrorCode::NodeAlreadyMember, message))
            }
        }
    }

    /// Returns to the state before a join or rejoin. An `error` that explains why this node stays
    /// apart from a rescued cluster becomes the reason.
    pub fn end_join(&mut self, error: Option<&Fault>) {
        use ErrorCode::{Conflict, EpochConflict, EpochSuperseded};
        let is_apart = |fault: &Fault| matches!(fault.code, EpochConflict | EpochSuperseded);
        let follows = matches!(self, Life::Rejoining(fault) if is_apart(fault));
        let reason = error.filter(|fault| is_apart(fault) || follows && fault.code == Conflict);
        match self {
            Life::Joining => *self = Life::Uninitialized,
            Life::Rejoining(fault) => *self = Life::Failed(reason.unwrap_or(fault).clone()),
            Life::Uninitialized | Life::Failed(_) | Life::HalfStarted | Life::Member(_) => {}
        }
    }
}

/// The reason why this node must not serve until it has rejoined, with the log index as stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fence {
    /// The majority has a different state at this index.
    Diverged(String),
    /// The node acknowledged entries up to this index, but its log ends earlier. That needs no
    /// investigation, so the node rejoins automatically.
    OldCopy(String),
    /// A rescue has continued the cluster in this epoch. The node follows automatically, unless that
    /// would lose commands.
    Superseded(u64),
    /// The cluster uses another copy of this node's data directory, at this address. Only a user
    /// can let this one take its place.
    Duplicate(String),
}

impl Fence {
    /// Returns the error and the advice that users see.
    pub fn fault(&self, host: &NodeName) -> Fault {
        let (code, index, message, hint) = match self {
            Fence::Superseded(epoch) => {
                let message = format!("the cluster was rescued and goes on in epoch {epoch}");
                let hint = "wait: this node follows as soon as it reaches a member of that epoch";
                let fault = Fault::new(ErrorCode::EpochSuperseded, message).with_host(host);
                return fault.with("current_epoch", epoch).with("hint", hint);
            }
            Fence::Duplicate(address) => return duplicate_fault(host, address),
            Fence::Diverged(index) => (
                ErrorCode::StateDivergence,
                index,
                "this node's state differs from the majority's",
                "jaco node rejoin",
            ),
            Fence::OldCopy(index) => (
                ErrorCode::StorageFailed,
                index,
                "this node's log is an older copy that lacks acknowledged entries",
                "wait: the node rejoins automatically",
            ),
        };
        let fault = Fault::new(code, format!("{message} at index {index}"));
        fault.with_host(host).with("index", index).with("hint", hint)
    }
}

fn duplicate_fault(host: &NodeName, address: &str) -> Fault {
    let message = format!(
        "two hosts have the data directory of one node, and the cluster uses the one at {address}"
    );
    let hint = "to use this host and its volumes instead, stop the daemon of the other and run \
                `jaco node rejoin` here. To add this host as a new node, stop its daemon, empty \
                its data directory, give it its own hostname and join it";
    let fault = Fault::new(ErrorCode::NodeFenced, message).with_host(host);
    fault.with("address", address).with("hint", hint)
}

/// A host that is in no cluster is as likely the replacement of a lost node as the first one.
fn not_in_cluster() -> Fault {
    Fault::new(ErrorCode::ClusterUninitialized, "this node is not in a cluster yet")
        .with("hint", "jaco cluster init, jaco node join, or jaco restore with a backup")
}
