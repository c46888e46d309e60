//! The body type of requests and responses, with size limits, timeouts and a completion callback.

pub(super) mod error;
pub(super) mod expect_continue;
pub(super) mod gzip;
pub(super) mod reclaimable;
pub(super) mod timeout;

use super::upstream::http1::response_body::ResponseBody;
use bytes::Bytes;
use error::BodyError;
use gzip::Gzip;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use reclaimable::ReclaimableBody;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use timeout::{BodyTimeout, UploadProgress};
use tokio::time::{Instant, Sleep};

/// Completion callback. Receives true if the body was complete, and the bytes transferred.
type OnEnd = Box<dyn FnOnce(bool, u64)>;

/// A request or response body.
pub(crate) struct Body {
    source: Source,
    transferred: u64,
    limit: Option<u64>,
    /// Boxed, because a response is moved many times and most need no timeout.
    timeout: Option<Box<BodyTimeout>>,
    stop: Option<Pin<Box<dyn Future<Output = ()>>>>,
    deadline: Option<Pin<Box<Sleep>>>,
    upload: Option<Rc<UploadProgress>>,
    on_end: Option<OnEnd>,
    drops_trailers: bool,
}

enum Source {
    Full(Option<Bytes>),
    Stream(Incoming),
    Upstream(Box<ResponseBody>),
    Gzip(Box<Gzip>),
    Reclaimable(Box<ReclaimableBody>),
}

impl Body {
    pub(crate) fn empty() -> Body {
        Body::new(Source::Full(None))
    }

    pub(crate) fn full(bytes: impl Into<Bytes>) -> Body {
        let bytes = bytes.into();
        Body::new(Source::Full((!bytes.is_empty()).then_some(bytes)))
    }

    pub(crate) fn stream(incoming: Incoming) -> Body {
        Body::new(Source::Stream(incoming))
    }

    pub(crate) fn from_upstream(body: ResponseBody) -> Body {
        Body::new(Source::Upstream(Box::new(body)))
    }

    pub(crate) fn compressed(body: Body) -> Body {
        Body::new(Source::Gzip(Box::new(Gzip::new(body))))
    }

    pub(crate) fn reclaimable(reclaimable: ReclaimableBody) -> Body {
        Body::new(Source::Reclaimable(Box::new(reclaimable)))
    }

    fn new(source: Source) -> Body {
        Body {
            source,
            transferred: 0,
            limit: None,
            timeout: None,
            stop: None,
            deadline: None,
            upload: None,
            on_end: None,
            drops_trailers: false,
        }
    }

    /// Returns the body and leaves an empty one in its place.
    pub(crate) fn take(&mut self) -> Body {
        std::mem::replace(self, Body::empty())
    }

    /// Fails the body once it exceeds `limit` bytes.
    pub(crate) fn with_limit(mut self, limit: Option<u64>) -> Body {
        self.limit = limit;
        self
    }

    /// Fails the body if the next frame takes too long.
    pub(crate) fn with_timeout(mut self, timeout: Option<BodyTimeout>) -> Body {
        // A body that is already in memory never waits.
        let may_wait = !matches!(self.source, Source::Full(_));
        self.timeout = if may_wait { timeout.map(Box::new) } else { None };
        self
    }

    /// Ends the body without an error, between two frames, when the future completes.
    pub(crate) fn with_stop_signal(
        mut self,
        stop: Option<impl Future<Output = ()> + 'static>,
    ) -> Body {
        self.stop = stop.map(|stop| Box::pin(stop) as Pin<Box<dyn Future<Output = ()>>>);
        self
    }

    /// Fails the body at `deadline`.
    pub(crate) fn until(mut self, deadline: Option<Instant>) -> Body {
        self.deadline = deadline.map(|deadline| Box::pin(tokio::time::sleep_until(deadline)));
        self
    }

    pub(crate) fn with_progress(mut self, upload: Rc<UploadProgress>) -> Body {
        self.upload = Some(upload);
        self
    }

    pub(crate) fn without_trailers_if(mut self, drops_trailers: bool) -> Body {
        self.drops_trailers = drops_trailers;
        self
    }

    /// Sets the callback that runs when the body ends, fails or is dropped.
    pub(crate) fn on_end(&mut self, on_end: impl FnOnce(bool, u64) + 'static) {
        self.on_end = Some(Box::new(on_end));
    }

    fn abort(&mut self, error: BodyError) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if let Some(upload) = &self.upload {
            upload.abort(error);
        }
        self.end(false);
        Poll::Ready(Some(Err(error)))
    }

    fn end(&mut self, is_complete: bool) {
        if let Some(upload) = &self.upload {
            upload.end();
        }
        if let Some(on_end) = self.on_end.take() {
            on_end(is_complete, self.transferred);
        }
    }

    fn poll_source(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match &mut self.source {
            Source::Full(bytes) => Poll::Ready(bytes.take().map(|bytes| Ok(Frame::data(bytes)))),
            Source::Gzip(gzip) => gzip.poll_frame(cx),
            Source::Upstream(body) => body.poll_frame(cx),
            Source::Reclaimable(reclaimable) => reclaimable.poll_frame(cx),
            Source::Stream(incoming) => {
                let frame = ready!(Pin::new(incoming).poll_frame(cx));
                Poll::Ready(frame.map(|frame| frame.map_err(|_| BodyError::Aborted)))
            }
        }
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let stop = |stop: &mut Pin<Box<dyn Future<Output = ()>>>| stop.as_mut().poll(cx).is_ready();
        if self.stop.as_mut().is_some_and(stop) {
            self.end(false);
            return Poll::Ready(None);
        }
        if let Some(deadline) = &mut self.deadline
            && deadline.as_mut().poll(cx).is_ready()
        {
            return self.abort(BodyError::Timeout);
        }
        if let Some(upload) = &self.upload {
            upload.begin();
        }
        match self.poll_source(cx) {
            Poll::Pending => {
                if let Some(upload) = &self.upload {
                    upload.pause();
                }
                let is_late = |timeout: &mut BodyTimeout| timeout.poll(cx).is_ready();
                if self.timeout.as_deref_mut().is_some_and(is_late) {
                    self.abort(BodyError::IdleTimeout)
                } else {
                    Poll::Pending
                }
            }
            Poll::Ready(None) => {
                self.end(true);
                Poll::Ready(None)
            }
            Poll::Ready(Some(Ok(frame))) if self.drops_trailers && frame.is_trailers() => {
                self.end(true);
                Poll::Ready(None)
            }
            Poll::Ready(Some(Err(error))) => self.abort(error),
            Poll::Ready(Some(Ok(frame))) => {
                let bytes = frame.data_ref().map_or(0, |data| data.len() as u64);
                self.transferred += bytes;
                if let Some(timeout) = &mut self.timeout {
                    timeout.advance(bytes);
                }
                if let Some(upload) = &self.upload {
                    upload.advance(self.transferred);
                }
                if self.limit.is_some_and(|limit| self.transferred > limit) {
                    return self.abort(BodyError::TooLarge);
                }
                Poll::Ready(Some(Ok(frame)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Full(bytes) => bytes.is_none(),
            Source::Stream(incoming) => incoming.is_end_stream(),
            Source::Upstream(body) => body.is_finished(),
            Source::Gzip(gzip) => gzip.is_finished(),
            Source::Reclaimable(reclaimable) => reclaimable.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Full(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64))
            }
            Source::Stream(incoming) => incoming.size_hint(),
            Source::Upstream(body) => body.size_hint(),
            Source::Gzip(_) => SizeHint::new(),
            Source::Reclaimable(reclaimable) => reclaimable.size_hint(),
        }
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        // hyper may drop a body of known length without polling it to the end.
        let is_complete = self.is_end_stream();
        self.end(is_complete);
    }
}
