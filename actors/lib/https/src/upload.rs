//! [`Upload`]: the body of a request, whose progress is visible.

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::Notify;

/// hyper queues at most 16 pieces, and asks for the next one when the socket has taken one.
const PIECE_BYTES: usize = 16 << 10;

/// A body that is sent in pieces.
#[derive(Debug)]
pub(crate) struct Upload {
    whole: Full<Bytes>,
    /// The unsent bytes, once they are taken from `whole`.
    rest: Bytes,
    /// Notified for each piece.
    pub(crate) progress: Arc<Notify>,
}

impl Upload {
    pub(crate) fn new(whole: Full<Bytes>) -> Upload {
        Upload { whole, rest: Bytes::new(), progress: Arc::default() }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        if let Some(Ok(frame)) = ready!(Pin::new(&mut self.whole).poll_frame(context)) {
            self.rest = frame.into_data().unwrap_or_default();
        }
        if self.rest.is_empty() {
            return Poll::Ready(None);
        }
        self.progress.notify_one();
        let length = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.whole.is_end_stream() && self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.whole.size_hint().lower() + self.rest.len() as u64)
    }
}
