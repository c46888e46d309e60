//! The files of a `dir://` target, which an agent on its node serves.
//!
//! Each user has one stream to that node, also if it is the own one. A stream has a connection of its
//! own and a [`window`], so that it cannot starve the probes. Replies arrive in the order of the
//! requests.

mod pacing;
mod pieces;
mod server;
mod window;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use jaco_kit::task;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{Items, Method, Raw, Rpc, StreamCall};
use jaco_targets::Store;
use jaco_wire::agent::{Answer, Reply, StoreRequest};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The longest time for one request. A share that hangs never answers.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Opens a directory on a node. The items are [`pieces`] of frames, and their acknowledgements.
#[derive(Serialize, Deserialize)]
pub(crate) struct ServeDirectory {
    path: String,
}

impl StreamCall for ServeDirectory {
    const METHOD: Method = Method::ServeDirectory;
    type Input = Raw;
    type Output = Raw;
}

type Waiter = oneshot::Sender<(Reply, Bytes)>;
type Queue = mpsc::UnboundedReceiver<(StoreRequest, Bytes, Waiter)>;

/// The caller's end of the stream. Dropping it ends the agent.
pub(crate) struct DirectoryStore {
    /// Each caller waits for its reply, which bounds the queue.
    requests: mpsc::UnboundedSender<(StoreRequest, Bytes, Waiter)>,
    /// The reason why the stream has ended.
    end: Arc<OnceLock<Fault>>,
    _relay: task::AbortOnDrop,
}

impl DirectoryStore {
    /// Starts the stream. The first request reports a failure to open the directory.
    pub(crate) fn open(rpc: &Rpc, node: &NodeId, path: String) -> DirectoryStore {
        DirectoryStore::over(|input| rpc.duplex(node, ServeDirectory { path }, input))
    }

    fn over(connect: impl FnOnce(Items<Raw>) -> Items<Raw>) -> DirectoryStore {
        let (sent, mut to_send) = mpsc::unbounded_channel();
        let frames = stream::poll_fn(move |context| to_send.poll_recv(context));
        let pieces = frames.flat_map(|(request, payload)| pieces::cut(&request, payload));
        let (output, paced) = pacing::channel();
        let replies = pieces::join(pacing::pace(pieces.boxed(), output, connect(paced)));
        let ((requests, queue), end) = (mpsc::unbounded_channel(), Arc::new(OnceLock::new()));
        let relay = tokio::spawn(task::isolated(
            "directory-relay",
            relay(queue, sent, replies, end.clone()),
        ));
        DirectoryStore { requests, end, _relay: task::AbortOnDrop::of(&relay) }
    }
}

impl Store for DirectoryStore {
    fn call(
        &self,
        request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
        Box::pin(async move {
            let (waiter, reply) = oneshot::channel();
            // If the stream has ended, this drops the waiter.
            let _ = self.requests.send((request, payload, waiter));
            match tokio::time::timeout(TIMEOUT, reply).await {
                Ok(Ok((reply, payload))) => Ok((reply?, payload)),
                Ok(Err(_)) => Err(self.end.get().cloned().unwrap_or_else(closed)),
                Err(_) => Err(unavailable("its file system has not answered for 10 minutes")),
            }
        })
    }
}

/// Sends each request, and gives each reply to the oldest waiter.
async fn relay(
    mut queue: Queue,
    sent: mpsc::UnboundedSender<(StoreRequest, Bytes)>,
    mut replies: Items<(Reply, Bytes)>,
    end: Arc<OnceLock<Fault>>,
) {
    let mut waiters = VecDeque::new();
    let fault = loop {
        tokio::select! {
            Some((request, payload, waiter)) = queue.recv() => {
                waiters.push_back(waiter);
                // The replies tell why a stream takes no more.
                let _ = sent.send((request, payload));
            }
            reply = replies.next() => match (reply, waiters.pop_front()) {
                (Some(Ok(reply)), Some(waiter)) => drop(waiter.send(reply)),
                (last, waiter) => {
                    // A waiter may be dropped only once the reason is set.
                    waiters.extend(waiter);
                    break last.and_then(Result::err).unwrap_or_else(closed);
                }
            }
        }
    };
    let is_cut = fault.code == ErrorCode::NodeUnreachable;
    end.get_or_init(|| if is_cut { unavailable(&fault.message) } else { fault });
}

fn closed() -> Fault {
    unavailable("its node has ended the connection")
}

fn unavailable(cause: &str) -> Fault {
    Fault::new(ErrorCode::TargetUnavailable, format!("cannot use the target's directory: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::{Connection, split};
    use crate::worker::Worker;
    use futures_util::future::join_all;

    /// Returns a store whose server has an agent that serves `directory`.
    fn served(directory: &std::path::Path) -> Arc<dyn Store> {
        let files = jaco_targets::Directory::open(directory).unwrap().into_store();
        let agent = |_| {
            let (files, (ours, mut theirs)) = (files.clone(), Connection::pair());
            tokio::spawn(async move {
                while let Ok((request, payload)) = theirs.receive().await {
                    let (reply, payload) = split(files.call(request, payload).await);
                    theirs.send(&reply, &payload).await.unwrap();
                }
            });
            ours
        };
        let connections = (0..3).map(agent).collect();
        Arc::new(DirectoryStore::over(|input| {
            Worker::default().stream(|output| server::relay(connections, input, output))
        }))
    }

    #[tokio::test]
    async fn overlapping_calls_get_their_own_replies() {
        let directory = tempfile::tempdir().unwrap();
        let store = served(directory.path());
        let written =
            (0..8).map(|index: u8| {
                let (store, size) = (&store, usize::from(7 - index) * 300_000);
                async move {
                    store.write_verified(&format!("d/{index}"), vec![index; size].into()).await
                }
            });
        assert_eq!(join_all(written).await, vec![Ok(()); 8]);
        assert_eq!(store.read("../out").await.unwrap_err().code, ErrorCode::ValidationFailed);
        assert_eq!(store.read("absent").await, Ok(None));
        assert_eq!(store.list("d").await.unwrap().len(), 8);
    }

    #[tokio::test]
    async fn each_call_gets_the_reason_for_the_end_of_the_stream() {
        for (code, expected) in [
            (ErrorCode::TargetMissing, ErrorCode::TargetMissing),
            (ErrorCode::NodeUnreachable, ErrorCode::TargetUnavailable),
        ] {
            let cut = |input: Items<Raw>| input.map(move |_| Err(Fault::new(code, "why"))).boxed();
            let store: &dyn Store = &DirectoryStore::over(cut);
            for _ in 0..2 {
                let fault = store.read("file").await.unwrap_err();
                assert_eq!((fault.code, fault.message.ends_with("why")), (expected, true));
            }
        }
    }
}
