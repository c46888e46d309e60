//! The body type of requests and responses, with size limits, timeouts and a completion callback.

use super::body_timeout::BodyTimeout;
pub(super) use super::body_timeout::Upload;
use super::gzip::Gzip;
use super::lent::Lent;
use super::replica::Answer;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use std::error::Error;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use tokio::time::{Instant, Sleep};

/// The reason that a body was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    TooLarge,
    /// The sender was idle for too long, or too slow.
    Silent,
    /// The sender disconnected or sent invalid data.
    Gone,
    /// The whole request took too long.
    Late,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::TooLarge => "the body is too large",
            Fault::Silent => "no more of the body came in time",
            Fault::Gone => "the body broke off",
            Fault::Late => "the request took too long",
        })
    }
}

impl Error for Fault {}

impl Fault {
    /// Returns the reason code for the access log and metrics.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Fault::TooLarge => "body_limit",
            Fault::Silent => "client_timeout",
            Fault::Gone => "client_closed",
            Fault::Late => "upstream_timeout",
        }
    }
}

/// Completion callback. Receives true if the body was complete, and the bytes transferred.
type OnEnd = Box<dyn FnOnce(bool, u64)>;

/// A request or response body.
pub(super) struct Body {
    source: Source,
    passed: u64,
    limit: Option<u64>,
    timeout: Option<BodyTimeout>,
    over: Option<Pin<Box<dyn Future<Output = ()>>>>,
    deadline: Option<Pin<Box<Sleep>>>,
    upload: Option<Rc<Upload>>,
    on_end: Option<OnEnd>,
}

enum Source {
    Own(Option<Bytes>),
    Stream(Incoming),
    Replica(Box<Answer>),
    Gzip(Box<Gzip>),
    Lent(Box<Lent>),
}

impl Body {
    pub(super) fn own(bytes: impl Into<Bytes>) -> Body {
        let bytes = bytes.into();
        Body::new(Source::Own((!bytes.is_empty()).then_some(bytes)))
    }

    pub(super) fn stream(incoming: Incoming) -> Body {
        Body::new(Source::Stream(incoming))
    }

    pub(super) fn of_replica(answer: Answer) -> Body {
        Body::new(Source::Replica(Box::new(answer)))
    }

    pub(super) fn compressed(body: Body) -> Body {
        Body::new(Source::Gzip(Box::new(Gzip::new(body))))
    }

    pub(super) fn lent(lent: Lent) -> Body {
        Body::new(Source::Lent(Box::new(lent)))
    }

    fn new(source: Source) -> Body {
        Body {
            source,
            passed: 0,
            limit: None,
            timeout: None,
            over: None,
            deadline: None,
            upload: None,
            on_end: None,
        }
    }

    /// Fails the body once it exceeds `limit` bytes.
    pub(super) fn at_most(mut self, limit: Option<u64>) -> Body {
        self.limit = limit;
        self
    }

    /// Fails the body if the next frame takes too long.
    pub(super) fn in_time(mut self, timeout: Option<BodyTimeout>) -> Body {
        self.timeout = timeout;
        self
    }

    /// Ends the body without an error, between two frames, when the future completes.
    pub(super) fn ends_with(mut self, over: Option<impl Future<Output = ()> + 'static>) -> Body {
        self.over = over.map(|over| Box::pin(over) as Pin<Box<dyn Future<Output = ()>>>);
        self
    }

    /// Fails the body at `deadline`.
    pub(super) fn until(mut self, deadline: Option<Instant>) -> Body {
        self.deadline = deadline.map(|deadline| Box::pin(tokio::time::sleep_until(deadline)));
        self
    }

    pub(super) fn reports_to(mut self, upload: Rc<Upload>) -> Body {
        self.upload = Some(upload);
        self
    }

    /// Adds a callback that runs when the body ends, fails or is dropped.
    pub(super) fn at_end(mut self, on_end: impl FnOnce(bool, u64) + 'static) -> Body {
        let before = self.on_end.take();
        self.on_end = Some(Box::new(move |is_whole, bytes| {
            if let Some(before) = before {
                before(is_whole, bytes);
            }
            on_end(is_whole, bytes);
        }));
        self
    }

    fn break_off(&mut self, fault: Fault) -> Poll<Option<Result<Frame<Bytes>, Fault>>> {
        if let Some(upload) = &self.upload {
            upload.break_off(fault);
        }
        self.end(false);
        Poll::Ready(Some(Err(fault)))
    }

    fn end(&mut self, is_whole: bool) {
        if let Some(upload) = &self.upload {
            upload.end();
        }
        if let Some(on_end) = self.on_end.take() {
            on_end(is_whole, self.passed);
        }
    }

    fn poll_source(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Fault>>> {
        match &mut self.source {
            Source::Own(bytes) => Poll::Ready(bytes.take().map(|bytes| Ok(Frame::data(bytes)))),
            Source::Gzip(gzip) => gzip.poll_frame(cx),
            Source::Replica(answer) => answer.poll_frame(cx),
            Source::Lent(lent) => lent.poll_frame(cx),
            Source::Stream(incoming) => {
                let frame = ready!(Pin::new(incoming).poll_frame(cx));
                Poll::Ready(frame.map(|frame| frame.map_err(|_| Fault::Gone)))
            }
        }
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = Fault;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Fault>>> {
        let over = |over: &mut Pin<Box<dyn Future<Output = ()>>>| over.as_mut().poll(cx).is_ready();
        if self.over.as_mut().is_some_and(over) {
            self.end(false);
            return Poll::Ready(None);
        }
        if let Some(deadline) = &mut self.deadline
            && deadline.as_mut().poll(cx).is_ready()
        {
            return self.break_off(Fault::Late);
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
                match self.timeout.as_mut().is_some_and(is_late) {
                    true => self.break_off(Fault::Silent),
                    false => Poll::Pending,
                }
            }
            Poll::Ready(None) => {
                self.end(true);
                Poll::Ready(None)
            }
            Poll::Ready(Some(Err(fault))) => self.break_off(fault),
            Poll::Ready(Some(Ok(frame))) => {
                let bytes = frame.data_ref().map_or(0, |data| data.len() as u64);
                self.passed += bytes;
                if let Some(timeout) = &mut self.timeout {
                    timeout.advance(bytes);
                }
                if let Some(upload) = &self.upload {
                    upload.advance(self.passed);
                }
                if self.limit.is_some_and(|limit| self.passed > limit) {
                    return self.break_off(Fault::TooLarge);
                }
                Poll::Ready(Some(Ok(frame)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Own(bytes) => bytes.is_none(),
            Source::Stream(incoming) => incoming.is_end_stream(),
            Source::Replica(answer) => answer.is_over(),
            Source::Gzip(gzip) => gzip.is_over(),
            Source::Lent(lent) => lent.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Own(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64))
            }
            Source::Stream(incoming) => incoming.size_hint(),
            Source::Replica(answer) => answer.size_hint(),
            Source::Gzip(_) => SizeHint::new(),
            Source::Lent(lent) => lent.size_hint(),
        }
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        // hyper may drop a body of known length without polling it to the end.
        let is_whole = self.is_end_stream();
        self.end(is_whole);
    }
}
