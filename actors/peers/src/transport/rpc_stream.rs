//! The receiving end of an RPC stream, with credit-based flow control.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::Stream;
use jaco_wire::peer::STREAM_WINDOW;

use crate::transport::rpc_client::{CallError, CallResult, OpenStream};

/// Credit is returned to the sender after this many consumed items.
const CREDIT_BATCH: u32 = STREAM_WINDOW / 2;

/// The items of a stream, in order. No item follows an error. Dropping it cancels the stream.
#[derive(Debug)]
pub(super) struct ResponseStream {
    opened: Option<OpenStream>,
    failed: Option<CallError>,
    read: u32,
}

impl ResponseStream {
    pub(super) fn new(opened: Result<OpenStream, CallError>) -> ResponseStream {
        match opened {
            Ok(opened) => ResponseStream { opened: Some(opened), failed: None, read: 0 },
            Err(error) => ResponseStream { opened: None, failed: Some(error), read: 0 },
        }
    }

    fn count_item(&mut self) {
        self.read += 1;
        if self.read >= CREDIT_BATCH
            && let Some(opened) = &self.opened
        {
            opened.guard.grant(self.read);
            self.read = 0;
        }
    }
}

impl Stream for ResponseStream {
    type Item = CallResult;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(error) = self.failed.take() {
            return Poll::Ready(Some(Err(error)));
        }
        let Some(opened) = &mut self.opened else { return Poll::Ready(None) };
        let item = std::task::ready!(opened.items.poll_recv(context));
        match &item {
            Some(Ok(_)) => self.count_item(),
            Some(Err(_)) | None => self.opened = None,
        }
        Poll::Ready(item)
    }
}
