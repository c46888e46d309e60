//! The engine's connections to the standard streams of a process.
//!
//! They are JACO's own, because bollard hides the socket.

use crate::engine::Engine;
use bytes::BytesMut;
use jaco_runtime_core::EngineFault;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, ReadBuf};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

const ATTACH_WITHIN: Duration = Duration::from_secs(10);
/// The most that is read of a response's head or error.
const TEXT_MAX: u64 = 4096;
/// The engine writes frames of 32 KiB.
const FRAME_MAX: usize = 1 << 20;
/// Frames that are ready are joined up to this size.
const JOINED_MAX: usize = 128 << 10;
/// More than the pipes and the engine's buffers hold for the two streams of a process.
const AHEAD_MAX: usize = 4 << 20;
const HEADER: usize = 8;
/// The engine cannot do without keys that detach. Its default, Ctrl-P, is a key of every shell.
pub(crate) const DETACH_KEYS: &str = "ctrl-^,ctrl-_,ctrl-],ctrl-^";
const UPGRADE: &str = "HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: tcp";

/// The output of a process.
#[derive(Debug)]
pub(crate) struct Output {
    reader: BufReader<Source>,
    /// [`Output::read`] has failed, or found the end within a frame.
    pub(crate) is_cut: bool,
}

impl Engine {
    /// Starts a command, and returns its streams.
    pub(crate) async fn attach_exec(
        &self,
        exec: &str,
    ) -> Result<(Output, OwnedWriteHalf), EngineFault> {
        // Without `Tty` the output has headers, also for a process with a terminal.
        let body = "Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}";
        self.open(&format!("/exec/{exec}/start {UPGRADE}\r\n{body}"), "101").await
    }

    /// Returns the streams of a container. With a terminal, its output has no headers.
    pub(crate) async fn attach_container(
        &self,
        container: &str,
    ) -> Result<(Output, OwnedWriteHalf), EngineFault> {
        let query = format!("stream=1&stdin=1&stdout=1&stderr=1&detachKeys={DETACH_KEYS}");
        self.open(&format!("/containers/{container}/attach?{query} {UPGRADE}\r\n\r\n"), "101").await
    }

    /// Subscribes to the next exit of a container. The response outlasts the container.
    pub(crate) async fn await_exit(&self, container: &str) -> Result<Output, EngineFault> {
        // The response to HTTP/1.0 has no chunks.
        let request = format!("/containers/{container}/wait?condition=next-exit HTTP/1.0\r\n\r\n");
        let (response, writer) = self.open(&request, "200").await?;
        // The engine would take a shutdown for a cancellation.
        writer.forget();
        Ok(response)
    }

    /// Posts a request, given from its path on, and reads the head of a response with `status`.
    async fn open(
        &self,
        request: &str,
        status: &str,
    ) -> Result<(Output, OwnedWriteHalf), EngineFault> {
        let request = format!("POST /v{}{request}", self.api());
        let attach = async {
            let (reader, mut writer) = UnixStream::connect(self.socket()).await?.into_split();
            writer.write_all(request.as_bytes()).await?;
            let mut output = Output::new(reader);
            let mut head = String::new();
            let mut text = (&mut output.reader).take(TEXT_MAX);
            while !head.ends_with("\r\n\r\n") && text.read_line(&mut head).await? > 0 {}
            if head.split(' ').nth(1) == Some(status) {
                return Ok((output, writer));
            }
            let mut body = String::new();
            text.read_line(&mut body).await?;
            let error: serde_json::Value = serde_json::from_str(&body).unwrap_or_default();
            let reason = error["message"].as_str().or(head.lines().next());
            Err(io::Error::other(reason.unwrap_or("Docker closed the connection")))
        };
        let attached = tokio::time::timeout(ATTACH_WITHIN, attach).await;
        let attached = attached.unwrap_or(Err(io::Error::other("Docker did not answer in time")));
        attached.map_err(|error| EngineFault {
            op: "attach",
            reason: error.to_string(),
            retry: true,
        })
    }
}

impl Output {
    fn new(socket: OwnedReadHalf) -> Output {
        let source = Source { ahead: BytesMut::new(), socket };
        Output { reader: BufReader::with_capacity(JOINED_MAX, source), is_cut: false }
    }

    /// Completes when there is output, or its end. Cancel safe.
    pub(crate) async fn ready(&mut self) {
        let _ = self.reader.fill_buf().await;
    }

    /// Takes output from the engine for later reads, up to its end or [`AHEAD_MAX`]. Cancel safe.
    pub(crate) async fn read_ahead(&mut self) {
        let Source { ahead, socket } = self.reader.get_mut();
        while ahead.len() < AHEAD_MAX {
            ahead.reserve(JOINED_MAX);
            if !matches!(socket.read_buf(ahead).await, Ok(1..)) {
                return;
            }
        }
    }

    /// Returns the next bytes of output without headers. `None` is the end, or a failure.
    pub(crate) async fn read_raw(&mut self) -> Option<Vec<u8>> {
        let bytes = self.reader.fill_buf().await.ok()?.to_vec();
        self.reader.consume(bytes.len());
        if bytes.is_empty() { None } else { Some(bytes) }
    }

    /// Returns the exit code in the response of [`Engine::await_exit`].
    pub(crate) async fn read_exit_code(&mut self) -> Option<i64> {
        let mut body = String::new();
        (&mut self.reader).take(TEXT_MAX).read_line(&mut body).await.ok()?;
        serde_json::from_str::<serde_json::Value>(&body).ok()?["StatusCode"].as_i64()
    }

    /// Returns bytes, and whether they are from standard error. `None` is the end, or a failure.
    pub(crate) async fn read(&mut self) -> Option<(bool, Vec<u8>)> {
        let Ok(buffered) = self.reader.fill_buf().await else {
            self.is_cut = true;
            return None;
        };
        if buffered.is_empty() {
            return None;
        }
        let frames = self.read_frames().await;
        self.is_cut |= frames.is_none();
        frames
    }

    async fn read_frames(&mut self) -> Option<(bool, Vec<u8>)> {
        let mut header = [0; HEADER];
        let mut bytes = Vec::new();
        loop {
            self.reader.read_exact(&mut header).await.ok()?;
            let [stream, _, _, _, length @ ..] = header;
            let length = u32::from_be_bytes(length) as usize;
            if length > FRAME_MAX {
                return None;
            }
            bytes.reserve(length.max(self.reader.buffer().len()));
            let read = (&mut self.reader).take(length as u64).read_to_end(&mut bytes).await.ok()?;
            self.is_cut |= read < length;
            let next = self.reader.buffer().first();
            if read < length || next != Some(&stream) || bytes.len() >= JOINED_MAX {
                return Some((stream == 2, bytes));
            }
        }
    }
}

/// A socket, after the bytes that were read ahead from it.
#[derive(Debug)]
struct Source {
    ahead: BytesMut,
    socket: OwnedReadHalf,
}

impl AsyncRead for Source {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Source { ahead, socket } = self.get_mut();
        if ahead.is_empty() {
            return Pin::new(socket).poll_read(context, buffer);
        }
        let size = ahead.len().min(buffer.remaining());
        buffer.put_slice(&ahead.split_to(size));
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn output_that_was_read_ahead_is_whole_and_in_order() {
        let (socket, mut engine) = UnixStream::pair().unwrap();
        let (reader, _writer) = socket.into_split();
        let mut output = Output::new(reader);
        // More than a socket holds, so the engine can finish only if its output is taken.
        let sent: Vec<u8> = (0..64).flat_map(|fill| vec![fill; 0x8000]).collect();
        let write = async {
            for frame in sent.chunks(0x8000) {
                engine.write_all(&[1, 0, 0, 0, 0, 0, 0x80, 0]).await.unwrap();
                engine.write_all(frame).await.unwrap();
            }
            engine.shutdown().await.unwrap();
        };
        let read = async {
            let (_, first) = output.read().await.unwrap();
            output.read_ahead().await;
            first
        };
        let ((), mut received) = tokio::join!(write, read);
        while let Some((_, bytes)) = output.read().await {
            received.extend(bytes);
        }
        assert!(received == sent, "{} of {} bytes", received.len(), sent.len());
        assert!(!output.is_cut);
    }

    #[tokio::test]
    async fn an_end_within_a_frame_is_a_cut() {
        for sent in [&[1, 0, 0][..], &[1, 0, 0, 0, 0, 0, 0, 2, b'x']] {
            let (socket, mut engine) = UnixStream::pair().unwrap();
            let (reader, _writer) = socket.into_split();
            let mut output = Output::new(reader);
            engine.write_all(sent).await.unwrap();
            engine.shutdown().await.unwrap();
            while output.read().await.is_some() {}
            assert!(output.is_cut, "{sent:?}");
        }
    }
}
