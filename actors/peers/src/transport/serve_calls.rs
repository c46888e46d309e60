//! Server side of RPC: runs the calls and streams of one connection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use jaco_model::NodeId;
use jaco_wire::peer::{FRAME_MAX, Frame, Method, Outcome, Request, STREAM_ITEM_MAX, STREAM_WINDOW};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use crate::transport::counters::count;
use crate::transport::dial::Connection;
use crate::transport::frames::{Broken, FrameReader, FrameWriter};
use crate::transport::outbox::{Outbox, Outgoing};
use crate::transport::shared::{Shared, lock};

/// Upper bound on the timeout that a caller requests.
const LONGEST: Duration = Duration::from_secs(3_600);

/// Added to the caller's timeout. The server's timeout only matters if the cancellation is lost.
const GRACE: Duration = Duration::from_secs(1);

/// Rejection reasons are truncated to this many bytes.
const REASON_MAX: usize = 64 << 10;

/// Upper bound of the bytes that a frame adds to its payload.
const ENVELOPE: usize = 64;

/// State shared by the tasks of one connection.
struct Serving {
    shared: Arc<Shared>,
    from: NodeId,
    outbox: Outbox,
    /// Limits the payload bytes of requests in progress.
    work: Arc<Semaphore>,
    open: Mutex<BTreeMap<u64, Open>>,
}

/// One request in progress; dropping it ends its task.
struct Open {
    task: AbortHandle,
    /// Remaining flow-control credit in items; `None` for a call.
    credit: Option<Arc<Semaphore>>,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Aborts all request tasks when the connection ends.
struct EndAll<'s>(&'s Serving);

impl Drop for EndAll<'_> {
    fn drop(&mut self) {
        let open = std::mem::take(&mut *lock(&self.0.open));
        drop(open);
    }
}

/// Serves an RPC connection until it ends.
pub(super) async fn serve(shared: &Arc<Shared>, connection: &mut Connection) -> Result<(), Broken> {
    let limits = &shared.config.limits;
    let (outbox, mut answers) = Outbox::new(limits.call_bytes);
    let serving = Arc::new(Serving {
        shared: shared.clone(),
        from: connection.id.node_id.clone(),
        outbox,
        work: Arc::new(Semaphore::new(limits.call_bytes.try_into().unwrap_or(usize::MAX))),
        open: Mutex::default(),
    });
    let _end = EndAll(&serving);
    tokio::select! {
        ended = take(&serving, &mut connection.reader) => ended,
        ended = send(&mut answers, &mut connection.writer) => ended,
    }
}

async fn send<W: AsyncWrite + Unpin>(
    answers: &mut mpsc::UnboundedReceiver<Outgoing>,
    writer: &mut FrameWriter<W>,
) -> Result<(), Broken> {
    while let Some(outgoing) = answers.recv().await {
        // The frames batched into this write release their capacity before it completes.
        writer.write_with(outgoing.frame, || Some(answers.try_recv().ok()?.frame)).await?;
    }
    Ok(())
}

async fn take<R: AsyncRead + Unpin>(
    serving: &Arc<Serving>,
    reader: &mut FrameReader<R>,
) -> Result<(), Broken> {
    loop {
        let frame = reader.next().await?;
        serving.shared.heard(&serving.from);
        match frame {
            Frame::Call(request) => begin(serving, request, false).await?,
            Frame::OpenStream(request) => begin(serving, request, true).await?,
            Frame::Credit { id, items } => serving.grant(id, items),
            Frame::Cancel { id } => {
                let cancelled = lock(&serving.open).remove(&id);
                drop(cancelled);
            }
            _ => return Err(Broken::OutOfPlace("no call")),
        }
    }
}

/// Starts a task for a request, or rejects the request.
async fn begin(serving: &Arc<Serving>, request: Request, is_stream: bool) -> Result<(), Broken> {
    let id = request.id;
    let running = lock(&serving.open).len();
    if lock(&serving.open).contains_key(&id) {
        return Err(Broken::OutOfPlace("a request with a number in use"));
    }
    let refusal = match Method::from_number(request.method) {
        None => Outcome::UnknownMethod,
        Some(_) if running >= serving.shared.config.limits.calls => Outcome::TooMany,
        Some(method) => {
            count(&serving.shared.tally.calls_served);
            start(serving, method, request, is_stream).await;
            return Ok(());
        }
    };
    serving.outbox.push(Frame::Answer { id, outcome: refusal }).await;
    Ok(())
}

/// Waits for capacity, which applies backpressure to the peer, and spawns the task.
async fn start(serving: &Arc<Serving>, method: Method, request: Request, is_stream: bool) {
    let Request { id, payload, timeout_ms, .. } = request;
    let weight = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    let weight = weight.min(serving.shared.config.limits.call_bytes);
    let room = serving.work.clone().acquire_many_owned(weight).await;
    let window = usize::try_from(STREAM_WINDOW).unwrap_or(1);
    let credit = is_stream.then(|| Arc::new(Semaphore::new(window)));
    let task_serving = serving.clone();
    let task_credit = credit.clone();
    // Hold the lock across the spawn, so that the task cannot remove its entry before it exists.
    let mut open = lock(&serving.open);
    let task = serving.shared.runtime.spawn(async move {
        let serving = task_serving;
        let outcome = match task_credit {
            Some(credit) => {
                // A stream may run indefinitely, so it must not hold capacity.
                drop(room);
                serving.run_stream(id, method, payload, &credit).await
            }
            None => {
                let outcome = serving.run_call(method, payload, timeout_ms).await;
                drop(room);
                outcome
            }
        };
        serving.outbox.push(Frame::Answer { id, outcome }).await;
        let ended = lock(&serving.open).remove(&id);
        drop(ended);
    });
    open.insert(id, Open { task: task.abort_handle(), credit });
}

/// Builds a rejection, truncating the reason to fit into a frame.
fn refused(mut reason: String) -> Outcome {
    let end = (0..=REASON_MAX.min(reason.len())).rev().find(|at| reason.is_char_boundary(*at));
    reason.truncate(end.unwrap_or(0));
    Outcome::Refused(reason)
}

impl Serving {
    fn grant(&self, id: u64, items: u32) {
        let open = lock(&self.open);
        if let Some(credit) = open.get(&id).and_then(|open| open.credit.as_ref()) {
            let window = usize::try_from(STREAM_WINDOW).unwrap_or(1);
            // Never exceed the window, however much credit the peer grants.
            let room = window.saturating_sub(credit.available_permits());
            credit.add_permits(usize::try_from(items).unwrap_or(window).min(room));
        }
    }

    async fn run_call(&self, method: Method, payload: Vec<u8>, timeout_ms: u64) -> Outcome {
        let patience = Duration::from_millis(timeout_ms).min(LONGEST) + GRACE;
        let call = self.shared.handler.call(self.from.clone(), method, payload);
        match timeout(patience, call).await {
            Ok(Ok(answer)) if answer.len() > FRAME_MAX - ENVELOPE => {
                Outcome::Refused("the answer is too large".into())
            }
            Ok(Ok(answer)) => Outcome::Done(answer),
            Ok(Err(reason)) => refused(reason),
            // The caller has already timed out.
            Err(_) => Outcome::Refused("it took too long".into()),
        }
    }

    async fn run_stream(
        &self,
        id: u64,
        method: Method,
        payload: Vec<u8>,
        credit: &Semaphore,
    ) -> Outcome {
        let mut items = self.shared.handler.stream(self.from.clone(), method, payload);
        loop {
            match credit.acquire().await {
                Ok(permit) => permit.forget(),
                Err(_) => return Outcome::Refused("the stream was closed".into()),
            }
            match items.next().await {
                Some(Ok(payload)) if payload.len() > STREAM_ITEM_MAX => {
                    return Outcome::Refused("an item is too large".into());
                }
                Some(Ok(payload)) => {
                    if !self.outbox.push(Frame::Item { id, payload }).await {
                        return Outcome::Refused("the connection has ended".into());
                    }
                }
                Some(Err(reason)) => return refused(reason),
                None => return Outcome::Done(Vec::new()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_reasons_are_cut_between_characters() {
        assert_eq!(refused("no".into()), Outcome::Refused("no".into()));
        let Outcome::Refused(cut) = refused("€".repeat(REASON_MAX)) else { unreachable!() };
        assert!(cut.len() > REASON_MAX - 3 && cut.len() <= REASON_MAX);
        assert!(cut.chars().all(|character| character == '€'));
    }
}
