//! The ended spans that wait for the exporter. The queue is limited in bytes, and drops new spans.

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// Maximum memory of the queued spans.
const BYTES_MAX: usize = 4 << 20;

/// The part that the ingress may fill, so that its traffic cannot displace the spans of a change.
const TRAFFIC_BYTES_MAX: usize = 3 << 20;

/// The memory of the spans that make a full batch.
const BATCH_BYTES: usize = 512 << 10;

/// The time that spans wait for a batch to fill.
const LINGER: Duration = Duration::from_secs(1);

/// The most that the allocator adds to a small block.
const BLOCK_OVERHEAD: usize = 32;

#[derive(Default)]
pub(crate) struct Queue {
    inner: Mutex<Inner>,
    /// Wakes the exporter.
    filled: Notify,
    /// Wakes a flush.
    reported: Condvar,
}

#[derive(Default)]
struct Inner {
    /// Each span with its memory.
    spans: VecDeque<(Span, usize)>,
    bytes: usize,
    dropped: u64,
    was_losing: bool,
    is_sending: bool,
    is_flushing: bool,
    /// The reason that the last export failed.
    failure: Option<String>,
}

impl Queue {
    pub(crate) fn push(&self, span: Span, is_traffic: bool) {
        let bytes = memory_of(&span);
        let mut inner = self.lock();
        let before = inner.bytes;
        if before + bytes > if is_traffic { TRAFFIC_BYTES_MAX } else { BYTES_MAX } {
            inner.dropped += 1;
            return;
        }
        inner.bytes += bytes;
        inner.spans.push_back((span, bytes));
        if before == 0 || (before < BATCH_BYTES && inner.bytes >= BATCH_BYTES) {
            self.filled.notify_one();
        }
    }

    /// Waits for spans, and briefly for more.
    pub(crate) async fn next_batch(&self) -> Vec<Span> {
        self.until(|inner| !inner.spans.is_empty()).await;
        let full = self.until(|inner| inner.is_flushing || inner.bytes >= BATCH_BYTES);
        // A batch that is not full is sent as well.
        let _ = tokio::time::timeout(LINGER, full).await;
        self.take_batch()
    }

    async fn until(&self, holds: fn(&Inner) -> bool) {
        while !holds(&self.lock()) {
            self.filled.notified().await;
        }
    }

    pub(crate) fn take_batch(&self) -> Vec<Span> {
        let mut inner = self.lock();
        let mut batch = Vec::new();
        let rest = inner.bytes.saturating_sub(BATCH_BYTES);
        while inner.bytes > rest
            && let Some((span, bytes)) = inner.spans.pop_front()
        {
            inner.bytes -= bytes;
            batch.push(span);
        }
        inner.is_sending = true;
        batch
    }

    /// Records the outcome of an attempt to send the last batch.
    pub(crate) fn report(&self, failure: Option<String>) {
        let mut inner = self.lock();
        inner.is_sending = false;
        inner.failure = failure;
        self.reported.notify_all();
    }

    /// Returns the number of spans that were dropped since the last call, unless that call found
    /// some too: a collector that is too slow loses spans in each batch.
    pub(crate) fn take_new_loss(&self) -> Option<u64> {
        let mut inner = self.lock();
        let count = std::mem::take(&mut inner.dropped);
        let was_losing = std::mem::replace(&mut inner.was_losing, count > 0);
        (count > 0 && !was_losing).then_some(count)
    }

    pub(crate) fn flush(&self, limit: Duration) -> Result<(), String> {
        let mut inner = self.lock();
        inner.is_flushing = true;
        self.filled.notify_one();
        let is_busy =
            |inner: &mut Inner| inner.failure.is_none() && (inner.is_sending || inner.bytes > 0);
        let waited = self.reported.wait_timeout_while(inner, limit, is_busy);
        let (inner, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        if wait.timed_out() {
            Err(format!("no response within {} ms", limit.as_millis()))
        } else {
            inner.failure.clone().map_or(Ok(()), Err)
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns an upper bound of the memory that a queued span takes.
fn memory_of(span: &Span) -> usize {
    // The ids, the name and the list are blocks, and so is each key and value.
    let blocks = 5 + 2 * span.attributes.len();
    // The queue's own array may be half empty.
    let fixed = 2 * size_of::<(Span, usize)>() + span.attributes.capacity() * size_of::<KeyValue>();
    fixed + span.encoded_len() + blocks * BLOCK_OVERHEAD
}
