//! Server side of RPC: runs the calls of one connection.

use jaco_kit::task;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jaco_model::NodeId;
use jaco_wire::peer::{Frame, Method, Outcome, Request};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use crate::transport::call_error::PAYLOAD_MAX;
use crate::transport::dial::Connection;
use crate::transport::frames::{ConnectionError, FrameReader, FrameWriter};
use crate::transport::outbox::{Outbox, Outgoing};
use crate::transport::shared::{Shared, lock};

/// Upper bound on the timeout that a caller requests.
const CALL_TIMEOUT_MAX: Duration = Duration::from_hours(1);

/// Added to the caller's timeout. The server's timeout only matters if the cancellation is lost.
const TIMEOUT_GRACE: Duration = Duration::from_secs(1);

/// State shared by the tasks of one connection.
struct Session {
    shared: Arc<Shared>,
    from: NodeId,
    outbox: Outbox,
    /// Limits the payload bytes of requests in progress.
    work: Arc<Semaphore>,
    /// The tasks of those requests, by id.
    open: Mutex<BTreeMap<u64, task::AbortOnDrop>>,
}

/// Aborts all request tasks when the connection ends.
struct AbortAllOnDrop<'s>(&'s Session);

impl Drop for AbortAllOnDrop<'_> {
    fn drop(&mut self) {
        let open = std::mem::take(&mut *lock(&self.0.open));
        drop(open);
    }
}

/// Serves an RPC connection until it ends.
pub(super) async fn serve(
    shared: &Arc<Shared>,
    connection: &mut Connection,
) -> Result<(), ConnectionError> {
    let limits = &shared.config.limits;
    let (outbox, mut responses) = Outbox::new(limits.call_bytes, 0);
    let session = Arc::new(Session {
        shared: shared.clone(),
        from: connection.id.node_id.clone(),
        outbox,
        work: Arc::new(Semaphore::new(limits.call_bytes.try_into().unwrap_or(usize::MAX))),
        open: Mutex::default(),
    });
    let _end = AbortAllOnDrop(&session);
    tokio::select! {
        ended = receive(&session, &mut connection.reader) => ended,
        ended = send(&mut responses, &mut connection.writer) => ended,
    }
}

async fn send<W: AsyncWrite + Unpin>(
    responses: &mut mpsc::Receiver<Outgoing>,
    writer: &mut FrameWriter<W>,
) -> Result<(), ConnectionError> {
    while let Some(outgoing) = responses.recv().await {
        // The frames batched into this write release their capacity before it completes.
        writer.write_with(outgoing.frame, || Some(responses.try_recv().ok()?.frame)).await?;
    }
    Ok(())
}

async fn receive<R: AsyncRead + Unpin>(
    session: &Arc<Session>,
    reader: &mut FrameReader<R>,
) -> Result<(), ConnectionError> {
    loop {
        let frame = reader.next().await?;
        session.shared.record_contact(&session.from);
        match frame {
            Frame::Call(request) => begin(session, request).await?,
            Frame::Cancel { id } => {
                let cancelled = lock(&session.open).remove(&id);
                drop(cancelled);
            }
            _ => return Err(ConnectionError::UnexpectedFrame("expected a request")),
        }
    }
}

/// Starts a task for a request, or rejects the request.
async fn begin(session: &Arc<Session>, request: Request) -> Result<(), ConnectionError> {
    let id = request.id;
    if lock(&session.open).contains_key(&id) {
        return Err(ConnectionError::UnexpectedFrame("a duplicate request id"));
    }
    let rejection = match Method::from_number(request.method) {
        None => Outcome::UnknownMethod,
        Some(_) if session.is_full() => Outcome::TooMany,
        Some(method) => {
            start(session, method, request).await;
            return Ok(());
        }
    };
    session.outbox.push(Frame::Answer { id, outcome: rejection }).await;
    Ok(())
}

/// Waits for capacity, which applies backpressure to the peer, and spawns the task.
async fn start(session: &Arc<Session>, method: Method, request: Request) {
    let Request { id, payload, timeout_ms, .. } = request;
    let weight = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    let weight = weight.min(session.shared.config.limits.call_bytes);
    let capacity = session.work.clone().acquire_many_owned(weight).await;
    let task_session = session.clone();
    // Hold the lock across the spawn, so that the task cannot remove its entry before it exists.
    let mut open = lock(&session.open);
    let task = session.shared.runtime.spawn(task::isolated("peer-request", async move {
        let session = task_session;
        let handled = task::attempt(session.run_call(method, payload, timeout_ms)).await;
        drop(capacity);
        // Without an answer, the request would count against the connection's limit for ever.
        let outcome = handled.unwrap_or_else(|panicked| Outcome::Refused(panicked.to_string()));
        session.outbox.push(Frame::Answer { id, outcome }).await;
        let ended = lock(&session.open).remove(&id);
        drop(ended);
    }));
    open.insert(id, task::AbortOnDrop::of(&task));
}

impl Session {
    fn is_full(&self) -> bool {
        lock(&self.open).len() >= self.shared.config.limits.calls
    }

    async fn run_call(&self, method: Method, payload: Vec<u8>, timeout_ms: u64) -> Outcome {
        let time_limit = Duration::from_millis(timeout_ms).min(CALL_TIMEOUT_MAX) + TIMEOUT_GRACE;
        let call = self.shared.handler.call(self.from.clone(), method, payload);
        match timeout(time_limit, call).await {
            Ok(Ok(response)) if response.len() > PAYLOAD_MAX => {
                Outcome::Refused("the response is too large".into())
            }
            Ok(Ok(response)) => Outcome::Done(response),
            Ok(Err(error)) => error.into(),
            // The caller has already timed out.
            Err(_) => Outcome::Refused("the call timed out".into()),
        }
    }
}
