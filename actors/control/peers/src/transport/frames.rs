//! Reads and writes length-prefixed frames on a byte stream.

use std::io;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use jaco_wire::peer::{FRAME_HEADER, Frame, decode_frame, encode_frame, frame_length};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The read buffer grows by this much at a time, never by the untrusted frame length.
const READ_CHUNK: usize = 64 << 10;

/// A read buffer of this size is not kept for small frames.
const LARGE_BUFFER: usize = 4 * READ_CHUNK;

/// Small frames are combined into one write up to the size of a TLS record.
const WRITE_BATCH: usize = 16 << 10;

/// An error that ends a connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error("the connection was closed")]
    Closed,
    #[error("the connection failed")]
    Io(#[source] io::Error),
    #[error("a malformed frame")]
    Malformed(#[source] jaco_wire::Error),
    /// A well-formed frame that the protocol does not allow at this point.
    #[error("unexpected frame: {0}")]
    UnexpectedFrame(&'static str),
}

impl ConnectionError {
    /// Returns true for a protocol violation by the peer, as opposed to a network failure.
    pub(super) fn is_violation(&self) -> bool {
        matches!(self, ConnectionError::Malformed(_) | ConnectionError::UnexpectedFrame(_))
    }
}

#[derive(Debug)]
pub(super) struct FrameReader<R> {
    pub(super) stream: R,
    buffer: BytesMut,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(super) fn new(stream: R) -> FrameReader<R> {
        FrameReader { stream, buffer: BytesMut::new() }
    }

    /// Reads the next frame. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Frame, ConnectionError> {
        loop {
            if let Some(frame) = self.buffered()? {
                return Ok(frame);
            }
            self.buffer.reserve(READ_CHUNK);
            match self.stream.read_buf(&mut self.buffer).await {
                Ok(0) if self.buffer.is_empty() => return Err(ConnectionError::Closed),
                Ok(0) => return Err(ConnectionError::Io(io::ErrorKind::UnexpectedEof.into())),
                Ok(_) => {}
                Err(error) => return Err(ConnectionError::Io(error)),
            }
        }
    }

    /// Reads the next frame, and treats a silent connection as closed.
    pub(super) async fn next_within(&mut self, limit: Duration) -> Result<Frame, ConnectionError> {
        tokio::time::timeout(limit, self.next()).await.unwrap_or(Err(ConnectionError::Closed))
    }

    fn buffered(&mut self) -> Result<Option<Frame>, ConnectionError> {
        let Some(header) = self.buffer.first_chunk::<FRAME_HEADER>() else { return Ok(None) };
        let length = frame_length(*header).map_err(ConnectionError::Malformed)?;
        let Some(body) = self.buffer.get(FRAME_HEADER..FRAME_HEADER + length) else {
            return Ok(None);
        };
        let frame = decode_frame(body).map_err(ConnectionError::Malformed)?;
        self.buffer.advance(FRAME_HEADER + length);
        // Large frames come in series, and the kernel has to clear each page of a new buffer. Their
        // memory is therefore released by the next small frame.
        if length < READ_CHUNK && self.buffer.is_empty() && self.buffer.try_reclaim(LARGE_BUFFER) {
            self.buffer = BytesMut::new();
        }
        Ok(Some(frame))
    }
}

#[derive(Debug)]
pub(super) struct FrameWriter<W> {
    pub(super) stream: W,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    pub(super) fn new(stream: W) -> FrameWriter<W> {
        FrameWriter { stream }
    }

    /// Writes and flushes a frame.
    pub(super) async fn write(&mut self, frame: Frame) -> Result<(), ConnectionError> {
        self.write_with(frame, || None).await
    }

    /// Writes a frame together with queued ones, which `next` yields until the batch is full.
    pub(super) async fn write_with(
        &mut self,
        frame: Frame,
        mut next: impl FnMut() -> Option<Frame>,
    ) -> Result<(), ConnectionError> {
        let mut bytes = encode_frame(frame).map_err(ConnectionError::Malformed)?;
        while bytes.len() < WRITE_BATCH
            && let Some(frame) = next()
        {
            bytes.extend(encode_frame(frame).map_err(ConnectionError::Malformed)?);
        }
        self.stream.write_all(&bytes).await.map_err(ConnectionError::Io)?;
        self.stream.flush().await.map_err(ConnectionError::Io)
    }

    /// Shuts down the write half.
    pub(super) async fn finish(&mut self) {
        // The peer may already have closed the connection.
        let _ = self.stream.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    /// Reads frames until the first error.
    async fn read_all(bytes: &[u8]) -> (Vec<Frame>, ConnectionError) {
        let mut reader = FrameReader::new(bytes);
        let mut frames = Vec::new();
        loop {
            match reader.next().await {
                Ok(frame) => frames.push(frame),
                Err(error) => return (frames, error),
            }
        }
    }

    #[tokio::test]
    async fn frames_are_found_in_one_read_and_torn_ones_noticed() {
        let mut bytes = encode_frame(Frame::Cancel { id: 1 }).unwrap();
        bytes.extend(encode_frame(Frame::Cancel { id: 2 }).unwrap());
        let (frames, end) = read_all(&bytes).await;
        assert_eq!(frames, [Frame::Cancel { id: 1 }, Frame::Cancel { id: 2 }]);
        assert_matches!(end, ConnectionError::Closed);
        bytes.pop();
        let (frames, end) = read_all(&bytes).await;
        assert_eq!(frames.len(), 1);
        assert_matches!(end, ConnectionError::Io(_));
    }

    #[tokio::test]
    async fn a_large_buffer_is_kept_until_a_small_frame_arrives() {
        let (near, far) = tokio::io::duplex(16 * LARGE_BUFFER);
        let mut writer = FrameWriter::new(near);
        let mut reader = FrameReader::new(far);
        for (repeats, is_kept) in [(3 * LARGE_BUFFER, true), (LARGE_BUFFER, true), (1, false)] {
            let frame = Frame::Item { id: 0, payload: b"abc".repeat(repeats) };
            writer.write(frame.clone()).await.unwrap();
            assert!(reader.next().await.unwrap() == frame);
            assert_eq!(reader.buffer.try_reclaim(LARGE_BUFFER), is_kept, "{repeats}");
        }
    }

    #[tokio::test]
    async fn sizes_out_of_bounds_and_noise_are_violations() {
        for bytes in [&[0; 4][..], &[0xff; 40], &[0, 0, 0, 2, 0xff, 0xff]] {
            let (frames, end) = read_all(bytes).await;
            assert!(frames.is_empty() && end.is_violation(), "{end:?}");
        }
    }
}
