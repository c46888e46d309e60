//! The files of a `dir://` target, which an agent on its node serves.
//!
//! Each user has one stream to that node, also if it is the own one. A stream has a connection of its
//! own and its [`pacing`], so that it cannot starve the probes. Replies arrive in the order of the
//! requests.

mod buffers;
mod pieces;
mod server;

pub(crate) use server::relay_calls;

use crate::pacing;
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

/// The longest time for one request, with its wait for room. A share that hangs never answers.
const TIMEOUT: Duration = Duration::from_mins(10);

/// The requests that wait before the relay, and those that wait after it for room in the window.
/// Further callers wait with their own.
const QUEUED_REQUESTS: usize = 4;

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

/// The caller's end of the stream. Dropping it ends the agent.
pub(crate) struct DirectoryStore {
    calls: mpsc::Sender<Call>,
    /// The reason why the stream has ended.
    end: Arc<OnceLock<Fault>>,
    _relay: task::AbortOnDrop,
}

/// A request, and the caller that waits for its reply.
struct Call {
    frame: Frame,
    waiter: oneshot::Sender<(Reply, Bytes)>,
}

struct Frame {
    request: StoreRequest,
    payload: Bytes,
}

impl DirectoryStore {
    /// Starts the stream. The first request reports a failure to open the directory.
    pub(crate) fn open(rpc: &Rpc, node: &NodeId, path: String) -> DirectoryStore {
        DirectoryStore::over(|input| rpc.duplex(node, ServeDirectory { path }, input))
    }

    pub(crate) fn over(connect: impl FnOnce(Items<Raw>) -> Items<Raw>) -> DirectoryStore {
        let (sent, mut to_send) = mpsc::channel(QUEUED_REQUESTS);
        let frames = stream::poll_fn(move |context| to_send.poll_recv(context));
        let pieces = frames.flat_map(|Frame { request, payload }| pieces::cut(&request, payload));
        let (output, paced) = pacing::channel();
        let replies = pieces::join(pacing::pace(pieces.boxed(), output, connect(paced)));
        let (calls, queue) = mpsc::channel(QUEUED_REQUESTS);
        let end = Arc::new(OnceLock::new());
        let relay = relay(queue, sent, replies, end.clone());
        let relay = tokio::spawn(task::isolated("directory-relay", relay));
        DirectoryStore { calls, end, _relay: task::AbortOnDrop::of(&relay) }
    }

    /// Waits for room in the queue, and then for the reply. Returns `None` if the stream has ended.
    async fn exchange(&self, frame: Frame) -> Option<(Reply, Bytes)> {
        let (waiter, reply) = oneshot::channel();
        self.calls.send(Call { frame, waiter }).await.ok()?;
        reply.await.ok()
    }
}

impl Store for DirectoryStore {
    fn call(
        &self,
        request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
        Box::pin(async move {
            match tokio::time::timeout(TIMEOUT, self.exchange(Frame { request, payload })).await {
                Ok(Some((reply, payload))) => Ok((reply?, payload)),
                Ok(None) => Err(self.end.get().cloned().unwrap_or_else(closed)),
                Err(_) => Err(unavailable("its file system has not answered for 10 minutes")),
            }
        })
    }
}

/// Sends each request, and gives each reply to the oldest waiter.
///
/// It takes replies also while the stream has no room for a request. The server reads on only once
/// its replies are taken, so both ends would otherwise wait for each other.
async fn relay(
    mut queue: mpsc::Receiver<Call>,
    sent: mpsc::Sender<Frame>,
    mut replies: Items<(Reply, Bytes)>,
    end: Arc<OnceLock<Fault>>,
) {
    let mut waiters = VecDeque::new();
    let fault = loop {
        tokio::select! {
            // The replies tell why a stream takes no more.
            Some((room, call)) = next_call(&sent, &mut queue) => {
                waiters.push_back(call.waiter);
                room.send(call.frame);
            }
            reply = replies.next() => match reply {
                Some(Ok(reply)) => {
                    let Some(waiter) = waiters.pop_front() else { break closed() };
                    // The caller may have left.
                    let _ = waiter.send(reply);
                }
                Some(Err(fault)) => break fault,
                None => break closed(),
            }
        }
    };
    // The waiters and the queue are dropped only after this, so that each caller finds the reason.
    let is_cut = fault.code == ErrorCode::NodeUnreachable;
    end.get_or_init(|| if is_cut { unavailable(&fault.message) } else { fault });
}

/// Waits for room in the stream, and then for a call. Cancel safe.
async fn next_call<'a>(
    sent: &'a mpsc::Sender<Frame>,
    queue: &mut mpsc::Receiver<Call>,
) -> Option<(mpsc::Permit<'a, Frame>, Call)> {
    let room = sent.reserve().await.ok()?;
    Some((room, queue.recv().await?))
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
    use futures_util::future::join_all;
    use jaco_agents::Worker;

    /// Returns a store whose server has an agent that serves `directory`.
    fn served(directory: &std::path::Path) -> Arc<dyn Store> {
        let files = jaco_targets::Directory::open(directory).unwrap().into_store();
        let agent = |_| {
            let files = files.clone();
            let (ours, mut theirs) = Connection::pair();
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
        let store = &store;
        let write = |index: u8| async move {
            let size = usize::from(7 - index) * 300_000;
            store.write_verified(&format!("d/{index}"), vec![index; size].into()).await
        };
        let written = (0..8).map(write);
        assert_eq!(join_all(written).await, vec![Ok(()); 8]);
        assert_eq!(store.read("../out").await.unwrap_err().code, ErrorCode::ValidationFailed);
        assert_eq!(store.read("absent").await, Ok(None));
        assert_eq!(store.list("d").await.unwrap().len(), 8);
    }

    #[tokio::test]
    async fn large_replies_pass_while_large_requests_wait_for_room() {
        let directory = tempfile::tempdir().unwrap();
        let store = &served(directory.path());
        let file = &Bytes::from(vec![1; 500_000]);
        store.write("file", file.clone()).await.unwrap();
        let read_or_write = |index: usize| async move {
            if index.is_multiple_of(2) {
                assert!(store.read("file").await.unwrap().as_ref() == Some(file));
            } else {
                store.write(&index.to_string(), file.clone()).await.unwrap();
            }
        };
        join_all((0..10 * QUEUED_REQUESTS).map(read_or_write)).await;
    }

    #[tokio::test]
    async fn a_stalled_stream_takes_few_requests_and_its_end_reaches_all_callers() {
        let (cut, is_cut) = oneshot::channel();
        let fails_later = async { Err(is_cut.await.unwrap()) };
        let stalled = DirectoryStore::over(|_| stream::once(fails_later).boxed());
        let store: &dyn Store = &stalled;
        let writes = (0..100).map(|_| store.write("file", vec![1; 100_000].into()));
        let fault = Fault::new(ErrorCode::TargetMissing, "why");
        let cut_later = async {
            for _ in 0..1_000 {
                tokio::task::yield_now().await;
            }
            assert_eq!(stalled.calls.capacity(), 0);
            cut.send(fault.clone()).unwrap();
        };
        let (results, ()) = tokio::join!(join_all(writes), cut_later);
        assert_eq!(results, vec![Err(fault); 100]);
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
