//! Streaming gzip compression of responses. Output is flushed whenever the source has no data
//! ready.

use super::Body;
use super::error::BodyError;
use crate::http::headers::{header_str, text_values};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::Response;
use hyper::body::{Body as _, Frame};
use hyper::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE,
    ETAG, HeaderMap, HeaderValue, VARY,
};
use jaco_ingress_core::request::compress::{ResponseInfo, should_compress, varies, weak_etag};
use std::io::Write;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A low level, because compression blocks the worker's other connections.
const LEVEL: u32 = 4;
/// Compressed bytes that trigger a flush.
const FLUSH_OUTPUT_LEN: usize = 16 * 1024;
/// Uncompressed bytes that trigger a flush.
const FLUSH_INPUT_LEN: usize = 256 * 1024;

/// A body that compresses another body.
pub(crate) struct Gzip {
    from: Body,
    /// `None` once the gzip stream is finished.
    encoder: Option<GzEncoder<Vec<u8>>>,
    /// Input bytes since the last flush.
    unflushed: usize,
    trailers: Option<HeaderMap>,
}

/// Returns true if the response is to be compressed, and adjusts its headers.
pub(crate) fn negotiate(response: &mut Response<Body>, accepts_gzip: bool) -> bool {
    let headers = response.headers();
    let cache_control: Vec<&str> = text_values(headers, CACHE_CONTROL).collect();
    let info = ResponseInfo {
        status: response.status().as_u16(),
        content_type: header_str(headers, CONTENT_TYPE.as_str()),
        encoding: header_str(headers, CONTENT_ENCODING.as_str()),
        cache_control: &cache_control.join(","),
        is_range: headers.contains_key(CONTENT_RANGE),
        length: response.body().size_hint().exact(),
    };
    if response.body().is_end_stream() || !should_compress(&info) {
        return false;
    }
    let varies = varies(text_values(headers, VARY));
    let tag = headers.get(ETAG).and_then(|tag| weak_etag(tag.to_str().ok()?));
    let headers = response.headers_mut();
    // Caches need `Vary` on the uncompressed variant too.
    if !varies {
        headers.append(VARY, HeaderValue::from_static("accept-encoding"));
    }
    if !accepts_gzip {
        return false;
    }
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    // These headers describe the uncompressed bytes.
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    for digest in ["content-md5", "content-digest", "repr-digest", "digest"] {
        headers.remove(digest);
    }
    if let Some(tag) = tag.and_then(|tag| HeaderValue::from_str(&tag).ok()) {
        headers.insert(ETAG, tag);
    }
    true
}

impl Gzip {
    pub(crate) fn new(from: Body) -> Gzip {
        let encoder = GzEncoder::new(Vec::new(), Compression::new(LEVEL));
        Gzip { from, encoder: Some(encoder), unflushed: 0, trailers: None }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.encoder.is_none() && self.trailers.is_none()
    }

    pub(crate) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        loop {
            let Some(encoder) = &mut self.encoder else {
                return Poll::Ready(
                    self.trailers.take().map(|trailers| Ok(Frame::trailers(trailers))),
                );
            };
            match Pin::new(&mut self.from).poll_frame(cx) {
                Poll::Pending if self.unflushed == 0 => return Poll::Pending,
                Poll::Pending => return Poll::Ready(Some(self.flush())),
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                Poll::Ready(None) => return Poll::Ready(Some(self.finish())),
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) => {
                        self.unflushed += data.len();
                        encoder.write_all(&data).map_err(|_| BodyError::Aborted)?;
                        if encoder.get_ref().len() >= FLUSH_OUTPUT_LEN
                            || self.unflushed >= FLUSH_INPUT_LEN
                        {
                            return Poll::Ready(Some(self.flush()));
                        }
                    }
                    Err(frame) => {
                        self.trailers = frame.into_trailers().ok();
                        return Poll::Ready(Some(self.finish()));
                    }
                },
            }
        }
    }

    /// Flushes the encoder, so that the client can decode all input so far.
    fn flush(&mut self) -> Result<Frame<Bytes>, BodyError> {
        self.unflushed = 0;
        let encoder = self.encoder.as_mut().ok_or(BodyError::Aborted)?;
        encoder.flush().map_err(|_| BodyError::Aborted)?;
        Ok(Frame::data(std::mem::take(encoder.get_mut()).into()))
    }

    fn finish(&mut self) -> Result<Frame<Bytes>, BodyError> {
        let encoder = self.encoder.take().ok_or(BodyError::Aborted)?;
        let rest = encoder.finish().map_err(|_| BodyError::Aborted)?;
        Ok(Frame::data(rest.into()))
    }
}
