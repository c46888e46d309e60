//! Carries a copy of the state from a peer to a node that cannot apply the log.

use super::Hub;
use crate::logging;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_kit::task;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{Empty, Items, Method, Raw, StreamCall};
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The size of an item, in bytes.
const PIECE: usize = 256 << 10;

/// Reads the peer's state, in the format of a snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) struct LendState;

impl StreamCall for LendState {
    const METHOD: Method = Method::LendState;
    type Input = Empty;
    type Output = Raw;
}

impl LendState {
    pub(crate) fn serve(state: Arc<State>) -> Items<Raw> {
        let encode = move || {
            // The reader takes only the state, so any term and raft id will do.
            let file =
                jaco_wiring::first_snapshot(&state, 1, 1).map_err(|error| internal(&error))?;
            let pieces: Vec<_> =
                file.data.chunks(PIECE).map(|bytes| Ok(Raw(bytes.into()))).collect();
            Ok::<_, Fault>(stream::iter(pieces))
        };
        stream::once(task::blocking(encode)).try_flatten().boxed()
    }
}

impl Hub {
    pub(super) fn borrow_state(&self, peer: &NodeId) {
        let hub = self.clone();
        let pieces = self.rpc().stream(peer, LendState);
        task::spawn_local(task::operation(async move {
            let state = match tokio::time::timeout(TIMEOUT, receive(pieces)).await {
                Ok(Ok(state)) => Some(Arc::new(state)),
                Ok(Err(fault)) => {
                    tracing::debug!(%fault, "cannot copy the state of a peer");
                    None
                }
                Err(_) => None,
            };
            let now = hub.now();
            let steps = hub.inner.borrow_mut().member.state_borrowed(now, state);
            hub.run(steps);
        }));
    }
}

async fn receive(pieces: Items<Raw>) -> Result<State, Fault> {
    let bytes: Vec<u8> = pieces.map_ok(|Raw(piece)| piece).try_concat().await?;
    task::blocking(move || jaco_wiring::decode_state(0, &bytes).map_err(|error| internal(&error)))
        .await
}

fn internal(error: &jaco_wiring::Error) -> Fault {
    Fault::new(ErrorCode::Internal, logging::chain(error))
}
