//! Streams a response body that did not arrive completely with its head.

use super::connection::UpstreamConnection;
use super::head;
use super::request_body::UploadTask;
use crate::http::body::error::BodyError;
use crate::http::upstream::pool::PoolHandle;
use bytes::Bytes;
use hyper::HeaderMap;
use hyper::body::{Frame, SizeHint};
use jaco_ingress_core::request::response_framing::{Chunk, ChunkDecoder, Length};
use std::task::{Context, Poll, ready};

/// Initial and maximum read size. The size doubles whenever a read fills it.
const INITIAL_READ_LEN: usize = 8 * 1024;
const MAX_READ_LEN: usize = 64 * 1024;

/// A response body and its connection. Dropping it before the end closes the connection.
pub(crate) struct ResponseBody {
    /// `None` once the body has ended or failed.
    connection: Option<UpstreamConnection>,
    remaining: Remaining,
    upload_task: Option<UploadTask>,
    /// `None` if the connection cannot be reused.
    pool: Option<PoolHandle>,
    read_len: usize,
}

enum Remaining {
    Known(u64),
    Chunked(ChunkDecoder),
    UntilClose,
}

type Item = Option<Result<Frame<Bytes>, BodyError>>;

impl ResponseBody {
    pub(super) fn new(
        connection: UpstreamConnection,
        length: Length,
        upload_task: Option<UploadTask>,
        pool: Option<PoolHandle>,
    ) -> ResponseBody {
        let remaining = match length {
            Length::Known(length) => Remaining::Known(length),
            Length::Chunked => Remaining::Chunked(ChunkDecoder::default()),
            Length::UntilClose => Remaining::UntilClose,
        };
        let mut body = ResponseBody {
            connection: Some(connection),
            remaining,
            upload_task,
            pool,
            read_len: INITIAL_READ_LEN,
        };
        if body.is_finished() {
            body.end();
        }
        body
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.connection.is_none() || matches!(self.remaining, Remaining::Known(0))
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        match self.remaining {
            Remaining::Known(left) => SizeHint::with_exact(left),
            _ if self.connection.is_none() => SizeHint::with_exact(0),
            _ => SizeHint::new(),
        }
    }

    pub(crate) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Item> {
        loop {
            if let Some(item) = self.next() {
                return Poll::Ready(item);
            }
            let Some(connection) = &mut self.connection else { return Poll::Ready(None) };
            // If the client's upload failed, the rest of the response is useless.
            if self
                .upload_task
                .as_mut()
                .is_some_and(|upload_task| upload_task.has_client_failed(cx))
            {
                return Poll::Ready(self.abort());
            }
            let max = match self.remaining {
                Remaining::Known(left) => {
                    usize::try_from(left).unwrap_or(MAX_READ_LEN).min(self.read_len)
                }
                _ => self.read_len,
            };
            match ready!(connection.poll_more(cx, max)) {
                Ok(0) if matches!(self.remaining, Remaining::UntilClose) => self.pool = None,
                Ok(0) | Err(_) => return Poll::Ready(self.abort()),
                Ok(count) => {
                    if count >= max {
                        self.read_len = MAX_READ_LEN.min(2 * self.read_len);
                    }
                    continue;
                }
            }
            self.end();
        }
    }

    /// Decodes the next frame from the buffer. Returns `None` if more input is needed, and
    /// `Some(None)` at the end.
    fn next(&mut self) -> Option<Item> {
        loop {
            let left = self.connection.as_mut()?.buffer();
            match &mut self.remaining {
                Remaining::Known(0) => {
                    self.end();
                    return Some(None);
                }
                _ if left.is_empty() => return None,
                Remaining::Known(length) => {
                    let count = usize::try_from(*length).unwrap_or(usize::MAX).min(left.len());
                    let data = left.split_to(count).freeze();
                    *length -= count as u64;
                    if *length == 0 {
                        self.end();
                    }
                    return Some(Some(Ok(Frame::data(data))));
                }
                Remaining::UntilClose => return Some(Some(Ok(Frame::data(left.split().freeze())))),
                Remaining::Chunked(chunks) => match chunks.next(left) {
                    Ok(Chunk::Incomplete) => return None,
                    Ok(Chunk::Framing(count)) => drop(left.split_to(count)),
                    Ok(Chunk::Data(count)) => {
                        return Some(Some(Ok(Frame::data(left.split_to(count).freeze()))));
                    }
                    Ok(Chunk::Trailers(count)) => {
                        let lines = left.split_to(count).freeze();
                        drop(left.split_to(2));
                        return Some(self.trailers(&lines));
                    }
                    Err(_) => return Some(self.abort()),
                },
            }
        }
    }

    fn trailers(&mut self, lines: &Bytes) -> Item {
        if lines.is_empty() {
            self.end();
            return None;
        }
        let Ok(all) = head::read_trailers(lines) else { return self.abort() };
        let mut trailers = HeaderMap::with_capacity(all.len());
        for (name, value) in &all {
            if jaco_ingress_core::request::response_framing::is_allowed_in_trailers(name.as_str()) {
                trailers.append(name, value.clone());
            }
        }
        self.end();
        Some(Ok(Frame::trailers(trailers)))
    }

    /// Closes the connection and fails the body.
    fn abort(&mut self) -> Item {
        self.connection = None;
        Some(Err(BodyError::Aborted))
    }

    /// Finishes the body and returns the connection to the pool if it is reusable.
    fn end(&mut self) {
        let Some(mut connection) = self.connection.take() else { return };
        self.remaining = Remaining::Known(0);
        let is_sent = self.upload_task.as_ref().is_none_or(UploadTask::is_complete);
        // Unsent or surplus bytes would desynchronise the next request.
        if let Some(pool) = self.pool.take()
            && is_sent
            && connection.buffer().is_empty()
        {
            pool.release(connection);
        }
    }
}
