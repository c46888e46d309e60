//! Moves the data of a group between two nodes. `jaco-volumes-core` has the decisions.
//!
//! ```text
//!  the old node                                               the new node
//!  survey  ◀─────────────────── ListParts ─────────────────── receiver ── destination, prefetch
//!  sender  ◀─────────────────── SendData ───────────────────▶    │
//!    │                                                        passes
//!  agent ══ pipe ═══════════════════════════════════════ pipe ══ agent
//! ```
//!
//! Before a move, the API asks `survey` and `room` through `calls`. After it, `leftovers` tidies up.

mod calls;
mod destination;
mod leftovers;
pub(crate) mod mounted_directories;
mod passes;
pub(crate) mod pipe;
pub(crate) mod prefetch;
mod receiver;
mod room;
mod sender;
pub(crate) mod survey;

pub use calls::{MeasuredPart, MoveProgress, Room, Survey};
pub(crate) use leftovers::{ensure_work_volume, is_open_owner, remove_leftovers};
pub(crate) use receiver::receive;

use crate::agent::{IdleAgent, Mounts};
use crate::turns::Turns;
use crate::volumes::Volumes;
use calls::{FindRoom, GetProgress, ListParts, MeasureParts, SendData};
use jaco_model::entity::{DataOperation, DataPhase, GroupKey};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::Handlers;
use jaco_runtime::AgentWeight;
use jaco_state::{DataGroup, State};
use jaco_volumes_core::Permission;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// This daemon's memory of the moves that involve it, by the ids of their operations.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    memories: Mutex<BTreeMap<u64, Memory>>,
    /// On the old node: the stream that sends.
    senders: Turns,
}

#[derive(Debug, Default)]
struct Memory {
    /// On the new node: the pass that runs.
    progress: Option<MoveProgress>,
    /// On the new node: the agents that will mark the copies after the switch.
    markers: Vec<IdleAgent>,
}

impl Moves {
    /// Returns an agent that waits to mark a copy with these mounts.
    pub(crate) fn take_marker(&self, mounts: &Mounts) -> Option<IdleAgent> {
        self.lock().values_mut().find_map(|memory| {
            let position = memory.markers.iter().position(|agent| agent.has_mounts(mounts))?;
            Some(memory.markers.swap_remove(position))
        })
    }

    /// A restore and a promotion keep their agents here too.
    pub(crate) fn set_markers(&self, id: u64, markers: Vec<IdleAgent>) {
        self.lock().entry(id).or_default().markers = markers;
    }

    fn progress(&self, id: u64) -> Option<MoveProgress> {
        self.lock().get(&id)?.progress
    }

    /// An upgrade keeps that of its load here too.
    pub(crate) fn set_progress(&self, id: u64, progress: Option<MoveProgress>) {
        self.lock().entry(id).or_default().progress = progress;
    }

    /// Ends the earlier stream of a move, which may not have noticed a cut link yet, and waits for
    /// its agent. The returned channel changes when a later stream takes over.
    async fn become_sender(&self, id: u64) -> watch::Receiver<()> {
        self.senders.take(id).await
    }

    pub(crate) fn forget_ended(&self, state: &State) {
        self.lock().retain(|id, _| state.open_operations().any(|open| open.id == *id));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Memory>> {
        self.memories.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Adds the handlers of the calls about moves.
pub(crate) fn register(volumes: &Volumes, handlers: &mut Handlers) {
    handlers.call(volumes.clone(), |volumes, _, call: MeasureParts| {
        answer(volumes.clone(), survey::measure(volumes, call.measure))
    });
    handlers.call(volumes.clone(), |volumes, caller, call: ListParts| {
        answer(volumes.clone(), survey::list(volumes, caller, call.list))
    });
    handlers.call(volumes.clone(), |volumes, _, call: FindRoom| {
        answer(volumes.clone(), room::find(volumes, call.room_for))
    });
    handlers.call(volumes.clone(), |volumes, _, call: GetProgress| async move {
        Ok(volumes.moves.progress(call.operation))
    });
    handlers.stream(volumes.clone(), |volumes, caller, call: SendData, input| {
        volumes.worker.clone().stream(|output| async move {
            let sent = sender::send(&volumes, &caller, call.operation, output, input).await;
            sent.map_err(|fault| from_this_node(&volumes, fault))
        })
    });
}

/// Runs the handler of a call off the threads of the transport.
async fn answer<T: Send + 'static>(
    volumes: Volumes,
    handler: impl Future<Output = Result<T, Fault>> + Send + 'static,
) -> Result<T, Fault> {
    volumes.worker.run(handler).await.map_err(|fault| from_this_node(&volumes, fault))
}

/// Names this node in an error, unless the error names one, because a move has two. It also gives
/// the errors of the steps that a move shares with a restore the codes of a move.
fn from_this_node(volumes: &Volumes, mut fault: Fault) -> Fault {
    fault.code = code_in_move(fault.code);
    naming_this_node(volumes, fault)
}

/// Names this node in an error, unless the error names one.
pub(crate) fn naming_this_node(volumes: &Volumes, mut fault: Fault) -> Fault {
    if fault.host().is_some() {
        return fault;
    }
    if volumes.cluster.me().is_none() {
        // It does not know its name yet, and the message is read on other nodes.
        fault.message = format!("one of the two nodes is not ready: {}", fault.message);
        return fault.with_host(volumes.host());
    }
    let host = volumes.host();
    if !fault.message.starts_with(&format!("{host} ")) {
        fault.message = format!("{host}: {}", fault.message);
    }
    fault.with_host(host)
}

fn code_in_move(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::RestoreFailed | ErrorCode::BackupFailed => ErrorCode::MoveFailed,
        ErrorCode::ForeignWriter => ErrorCode::InUse,
        other => other,
    }
}

impl Volumes {
    /// Returns this node. A daemon that has just started is not a member yet.
    pub(crate) fn member(&self) -> Result<NodeId, Fault> {
        let starting = || Fault::new(ErrorCode::NodeUnreachable, "its daemon is starting");
        self.cluster.me().ok_or_else(starting)
    }

    /// Waits until this node's state grants or refuses a request.
    pub(crate) async fn permission(
        &self,
        decide: impl Fn(&State) -> Permission,
    ) -> Result<(), Fault> {
        loop {
            let permission = decide(&self.state());
            match permission {
                Permission::Granted => return Ok(()),
                Permission::Refused(fault) => return Err(fault),
                Permission::NotYet => self.until(|state| decide(state) != Permission::NotYet).await,
            }
        }
    }
}

/// Gives an agent a larger share of the processor from the time at which the services stop.
async fn hurry_once_stopping(volumes: &Volumes, id: u64, weight: AgentWeight) -> ! {
    let is_stopping = |state: &State| {
        state.data_operations.get(&id).is_some_and(|open| open.phase >= DataPhase::Stopping)
    };
    volumes.until(is_stopping).await;
    weight.raise().await;
    std::future::pending().await
}

fn recorded_operation(state: &State, id: u64) -> Result<Arc<DataOperation>, Fault> {
    state.data_operations.get(&id).cloned().ok_or_else(ended)
}

fn recorded_group(state: &State, key: &GroupKey) -> Result<DataGroup, Fault> {
    let gone =
        || Fault::new(ErrorCode::MoveFailed, format!("{key} was changed or removed meanwhile"));
    state.group(key).ok_or_else(gone)
}

fn ended() -> Fault {
    Fault::new(ErrorCode::RunCanceled, "the cluster has ended the move")
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;

    #[tokio::test]
    async fn a_new_stream_ends_the_earlier_one_and_waits_for_it() {
        let moves = Moves::default();
        let mut first = moves.become_sender(1).await;
        let of_other_move = moves.become_sender(2).await;
        let mut second = pin!(moves.become_sender(1));
        assert!((&mut second).now_or_never().is_none());
        first.changed().await.unwrap();
        drop(first);
        assert!(!second.await.has_changed().unwrap());
        assert!(!of_other_move.has_changed().unwrap());
    }
}
