//! Sends the small writes of a worker in a row, after its other ready tasks have run.
//!
//! The kernel's send path and the proxy's code evict each other from the processor's caches, so both
//! are faster when they alternate less often. No write waits for a timer or for further writes.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::unconstrained;

/// The longest write that is copied for a batch.
const WRITE_LEN_MAX: usize = 2_048;
/// Streams in one batch. Further streams write at once.
const STREAMS_MAX: usize = 256;

/// The queue of a worker's streams that have bytes to send.
#[derive(Clone)]
pub(crate) struct WriteBatch(Arc<Mutex<Queue>>);

#[derive(Default)]
struct Queue {
    streams: Vec<Arc<dyn Queued>>,
    task: Option<Waker>,
}

impl WriteBatch {
    /// Also returns the task that sends. It must run on the thread of the writers.
    pub(crate) fn new() -> (WriteBatch, impl Future<Output = ()>) {
        let queue = Arc::new(Mutex::new(Queue::default()));
        let batch = WriteBatch(queue.clone());
        // Nothing joins the queue while this task runs, so it needs no budget.
        let task = unconstrained(poll_fn(move |cx| {
            let mut queue = lock(&queue);
            queue.streams.drain(..).for_each(|stream| stream.send());
            queue.task = Some(cx.waker().clone());
            Poll::Pending
        }));
        (batch, task)
    }

    fn try_push(&self, stream: Arc<dyn Queued>) -> bool {
        let mut queue = lock(&self.0);
        if queue.streams.len() == STREAMS_MAX {
            return false;
        }
        queue.streams.push(stream);
        if let Some(task) = queue.task.take() {
            task.wake();
        }
        true
    }
}

/// A cloneable handle to a stream that can write with a batch. All writes keep their order.
///
/// The mutex is never contended, but hyper upgrades only streams that are `Send`.
pub(crate) struct BatchedStream<S> {
    inner: Arc<Mutex<Inner<S>>>,
    batch: WriteBatch,
}

struct Inner<S> {
    stream: S,
    unsent: Vec<u8>,
    /// The task that has written. It is set while the batch is to flush the stream.
    writer: Option<Waker>,
    is_flushed: bool,
}

impl<S> BatchedStream<S> {
    pub(crate) fn new(stream: S, batch: WriteBatch) -> BatchedStream<S> {
        let inner = Inner { stream, unsent: Vec::new(), writer: None, is_flushed: true };
        BatchedStream { inner: Arc::new(Mutex::new(inner)), batch }
    }

    /// Calls `look` with the wrapped stream.
    pub(crate) fn inspect<T>(&self, look: impl FnOnce(&S) -> T) -> T {
        look(&lock(&self.inner).stream)
    }

    /// Returns true if the kernel has all written bytes.
    pub(crate) fn is_flushed(&self) -> bool {
        lock(&self.inner).is_flushed
    }

    pub(crate) fn shrink_buffer(&self) {
        lock(&self.inner).unsent.shrink_to_fit();
    }
}

impl<S: AsyncWrite + Unpin + Send + 'static> BatchedStream<S> {
    /// Leaves a small write to the batch and returns its length, or `None` if the caller must write.
    ///
    /// Until the batch runs, a flush succeeds without effect. If the stream then blocks or fails,
    /// `writer` is woken to finish the write, so it must flush whenever it is polled.
    pub(crate) fn try_queue(&self, parts: &[IoSlice<'_>], writer: &Waker) -> Option<usize> {
        let length = parts.iter().map(|part| part.len()).sum();
        let mut inner = lock(&self.inner);
        if length > WRITE_LEN_MAX || !inner.is_flushed || !self.batch.try_push(self.inner.clone()) {
            return None;
        }
        parts.iter().for_each(|part| inner.unsent.extend_from_slice(part));
        inner.writer = Some(writer.clone());
        inner.is_flushed = false;
        Some(length)
    }

    /// Sends a queued write for a writer that ends, because the batch gives up on a blocked stream.
    pub(crate) async fn finish_queued(self) {
        let is_queued = lock(&self.inner).writer.is_some();
        if is_queued {
            // The peer may have disconnected already.
            let _ = poll_fn(|cx| lock(&self.inner).poll_flush(cx)).await;
        }
    }
}

impl<S> Clone for BatchedStream<S> {
    fn clone(&self) -> BatchedStream<S> {
        BatchedStream { inner: self.inner.clone(), batch: self.batch.clone() }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for BatchedStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut lock(&self.inner).stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BatchedStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(lock(&self.inner).poll_drain(cx))?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(lock(&self.inner).poll_drain(cx))?.poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.inspect(S::is_write_vectored)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = lock(&self.inner);
        // To wait for the batch would take another poll of the task, which costs all that it saves.
        if inner.writer.is_some() { Poll::Ready(Ok(())) } else { inner.poll_flush(cx) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(lock(&self.inner).poll_drain(cx))?.poll_shutdown(cx)
    }
}

impl<S: AsyncWrite + Unpin> Inner<S> {
    #[inline]
    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(ready!(self.poll_drain(cx))?.poll_flush(cx))?;
        self.is_flushed = true;
        Poll::Ready(Ok(()))
    }

    /// Takes the unsent bytes back from the batch and writes them. Returns the stream for more.
    #[inline]
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut S>>> {
        self.writer = None;
        self.is_flushed = false;
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => drop(self.unsent.drain(..count)),
            }
        }
        Poll::Ready(Ok(Pin::new(&mut self.stream)))
    }
}

/// A stream of any type in the queue.
trait Queued: Send + Sync {
    fn send(&self);
}

impl<S: AsyncWrite + Unpin + Send> Queued for Mutex<Inner<S>> {
    fn send(&self) {
        let mut inner = lock(self);
        let Some(writer) = inner.writer.take() else { return };
        // A blocked stream wakes the writer itself. A broken one fails the writer's flush too.
        if let Poll::Ready(Err(_)) = inner.poll_flush(&mut Context::from_waker(&writer)) {
            writer.wake();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::Wake;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    #[derive(Default)]
    struct Writer(AtomicBool);

    impl Wake for Writer {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    impl Writer {
        fn is_woken(&self) -> bool {
            self.0.load(Ordering::SeqCst)
        }
    }

    /// Queues "hello" on a pipe. Returns both ends, the writer, and a function that runs the batch.
    fn queued(
        capacity: usize,
    ) -> (BatchedStream<DuplexStream>, DuplexStream, Arc<Writer>, impl FnOnce()) {
        let (batch, task) = WriteBatch::new();
        let (near, far) = duplex(capacity);
        let stream = BatchedStream::new(near, batch);
        let writer = Arc::new(Writer::default());
        let parts = [IoSlice::new(b"hel"), IoSlice::new(b"lo")];
        assert_eq!(stream.try_queue(&parts, &writer.clone().into()), Some(5));
        let run_batch = || {
            let _ = std::pin::pin!(task).poll(&mut Context::from_waker(Waker::noop()));
        };
        (stream, far, writer, run_batch)
    }

    fn received(far: &mut DuplexStream) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut cx = Context::from_waker(Waker::noop());
        let _ = std::pin::pin!(far.read_buf(&mut bytes)).poll(&mut cx);
        bytes
    }

    #[tokio::test]
    async fn the_batch_sends_without_waking_the_writer() {
        let (mut stream, mut far, writer, run_batch) = queued(64);
        stream.flush().await.unwrap();
        assert_eq!(received(&mut far), b"");
        assert!(!stream.is_flushed());
        run_batch();
        assert_eq!(received(&mut far), b"hello");
        assert!(stream.is_flushed() && !writer.is_woken());
    }

    #[tokio::test]
    async fn later_writes_follow_the_queued_one() {
        let (mut stream, mut far, _, run_batch) = queued(64);
        let parts = [IoSlice::new(b"!")];
        assert_eq!(stream.try_queue(&parts, Waker::noop()), None);
        assert_eq!(stream.write_vectored(&parts).await.unwrap(), 1);
        run_batch();
        assert_eq!(received(&mut far), b"hello!");
    }

    #[tokio::test]
    async fn neither_a_shutdown_nor_a_drop_loses_bytes() {
        let (mut stream, mut far, _, _run_batch) = queued(64);
        stream.shutdown().await.unwrap();
        assert_eq!(received(&mut far), b"hello");

        let (stream, mut far, _, run_batch) = queued(64);
        drop(stream);
        run_batch();
        assert_eq!(received(&mut far), b"hello");
    }

    #[tokio::test]
    async fn the_writer_finishes_a_blocked_write() {
        let (mut stream, mut far, writer, run_batch) = queued(3);
        run_batch();
        assert_eq!(received(&mut far), b"hel");
        assert!(writer.is_woken() && !stream.is_flushed());
        stream.flush().await.unwrap();
        assert_eq!(received(&mut far), b"lo");
    }

    #[tokio::test]
    async fn a_writer_that_ends_waits_for_a_slow_reader() {
        let (stream, mut far, _, run_batch) = queued(3);
        let read = async {
            run_batch();
            let mut text = String::new();
            far.read_to_string(&mut text).await.unwrap();
            text
        };
        let ((), text) = tokio::join!(stream.finish_queued(), read);
        assert_eq!(text, "hello");
    }

    #[tokio::test]
    async fn the_writer_gets_the_error() {
        let (mut stream, far, writer, run_batch) = queued(64);
        drop(far);
        run_batch();
        assert!(writer.is_woken());
        assert_eq!(stream.flush().await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }

    #[test]
    fn a_long_write_and_a_full_batch_are_refused() {
        let (batch, _task) = WriteBatch::new();
        let queue = |bytes: &[u8]| {
            let stream = BatchedStream::new(tokio::io::sink(), batch.clone());
            stream.try_queue(&[IoSlice::new(bytes)], Waker::noop())
        };
        assert_eq!(queue(&[0; WRITE_LEN_MAX + 1]), None);
        assert_eq!((0..=STREAMS_MAX).filter_map(|_| queue(b"a")).count(), STREAMS_MAX);
    }
}
