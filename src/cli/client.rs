//! API client: HTTP/1.1 over the daemon's unix socket.

use super::{Failure, Globals};
use http_body_util::{BodyExt, Full};
use hyper::Response;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use jaco_endpoints::reply::{Streamed, Whole};
use jaco_endpoints::{Endpoint, GetVersion, Request};
use jaco_kit::Entropy;
use jaco_model::view::ErrorBody;
use jaco_model::{ErrorCode, Fault};

use serde::de::DeserializeOwned;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::task::Poll;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;

/// A client for one daemon. Retryable errors are retried with the same idempotency key, so that no
/// change is applied twice.
pub(crate) struct Client {
    runtime: Runtime,
    socket: PathBuf,
    limit: Duration,
    /// Kept between waits: once it exists, Ctrl-C no longer ends the process and would be lost.
    interrupts: RefCell<Option<Signal>>,
}

/// The decoded reply of an endpoint.
type Reply<E> = <<E as Endpoint>::Reply as Whole>::Value;

/// One line of an endpoint's stream.
pub(crate) type Line<E> = <<E as Endpoint>::Reply as Streamed>::Line;

/// Total time spent retrying retryable errors.
const RETRY_FOR: Duration = Duration::from_secs(10);
const RETRY_EVERY: Duration = Duration::from_millis(250);

impl Client {
    /// Creates a client. Each request opens its own connection.
    pub(crate) fn new(globals: &Globals) -> Result<Client, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Failure::internal(error.to_string()))?;
        let (socket, limit) = (globals.socket.clone(), globals.request_timeout);
        Ok(Client { runtime, socket, limit, interrupts: RefCell::default() })
    }

    /// Runs a future on the client's runtime.
    pub(crate) fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    /// Completes on Ctrl-C, including one that was pressed since the previous call.
    pub(crate) async fn interrupted(&self) {
        poll_fn(|cx| {
            let mut interrupts = self.interrupts.borrow_mut();
            // Without a listener, Ctrl-C keeps its default action.
            *interrupts = interrupts.take().or_else(|| signal(SignalKind::interrupt()).ok());
            interrupts.as_mut().map_or(Poll::Pending, |signal| signal.poll_recv(cx).map(drop))
        })
        .await;
    }

    /// Sleeps between two polls.
    pub(crate) fn pause(&self, wait: Duration) {
        self.block_on(async move { tokio::time::sleep(wait).await });
    }

    /// Like [`Client::call`], but without retries, for callers that poll.
    pub(crate) fn call_once<E: Endpoint<Reply: Whole>>(
        &self,
        call: E,
    ) -> Result<Reply<E>, Failure> {
        let response = self.block_on(self.send_once(&call.encode(), &"0".repeat(32)))?;
        E::Reply::decode(&self.block_on(self.read_body(response))?).map_err(undecodable)
    }

    /// Calls an endpoint, with retries.
    pub(crate) fn call<E: Endpoint<Reply: Whole>>(&self, call: E) -> Result<Reply<E>, Failure> {
        E::Reply::decode(&self.block_on(self.fetch(&call.encode()))?).map_err(undecodable)
    }

    /// Like [`Client::call`], but returns `None` on an error or after `limit`.
    pub(crate) fn call_within<E>(&self, limit: Duration, call: E) -> Option<Reply<E>>
    where
        E: Endpoint<Reply: Whole>,
    {
        let body = self.block_on(async { timeout(limit, self.fetch(&call.encode())).await });
        E::Reply::decode(&body.ok()?.ok()?).ok()
    }

    async fn fetch(&self, request: &Request) -> Result<Bytes, Failure> {
        self.read_body(self.with_retries(request).await?).await
    }

    async fn read_body(&self, response: Response<Incoming>) -> Result<Bytes, Failure> {
        let body = timeout(self.limit, response.into_body().collect()).await;
        match body {
            Ok(Ok(body)) => Ok(body.to_bytes()),
            Ok(Err(error)) => Err(self.connection_lost(&error.to_string())),
            Err(_) => Err(self.timed_out()),
        }
    }

    /// Opens a stream of JSON lines. A broken connection ends the stream with an error.
    pub(crate) async fn lines<E>(&self, call: E) -> Result<Lines<Line<E>>, Failure>
    where
        E: Endpoint<Reply: Streamed>,
    {
        let response = self.with_retries(&call.encode()).await?;
        Ok(Lines { body: response.into_body(), buffer: Vec::new(), line: PhantomData })
    }

    /// Sends a request until it succeeds, fails permanently, or `RETRY_FOR` has passed.
    async fn with_retries(&self, call: &Request) -> Result<Response<Incoming>, Failure> {
        let key = Entropy.id().map_err(|error| Failure::internal(error.to_string()))?;
        let key = format!("{key:032x}");
        let tries = RETRY_FOR.as_millis() / RETRY_EVERY.as_millis();
        let mut last = self.send_once(call, &key).await;
        for _ in 0..tries {
            let fault = last.as_ref().err().and_then(Failure::fault);
            // An unreachable daemon is reported immediately: the socket path may be mistyped.
            let again = fault.is_some_and(|fault| {
                fault.code.is_retryable()
                    && !matches!(fault.code, ErrorCode::Unreachable | ErrorCode::ImagePullFailed)
            });
            if !again {
                break;
            }
            tokio::time::sleep(RETRY_EVERY).await;
            last = self.send_once(call, &key).await;
        }
        last
    }

    async fn send_once(&self, call: &Request, key: &str) -> Result<Response<Incoming>, Failure> {
        let mut sender = self.connect().await?;
        let body = Full::new(Bytes::from(call.body.clone()));
        let request = hyper::Request::builder()
            .method(call.route.method.as_str())
            .uri(call.uri())
            .header("Host", "localhost")
            .header("Content-Type", "application/json")
            .header("Idempotency-Key", key)
            .body(body)
            .map_err(|error| Failure::internal(error.to_string()))?;
        let mut sent = std::pin::pin!(sender.send_request(request));
        let response = loop {
            match timeout(self.limit, &mut sent).await {
                Ok(response) => {
                    break response.map_err(|error| self.connection_lost(&error.to_string()))?;
                }
                Err(_) if call.route.is_slow => {
                    // Keep waiting, provided that the daemon still responds to a cheap request.
                    _ = Box::pin(self.send_once(&GetVersion {}.encode(), key)).await?
                }
                Err(_) => return Err(self.timed_out()),
            }
        };
        if response.status().is_success() {
            Ok(response)
        } else {
            Err(self.decode_error(response).await)
        }
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>, Failure> {
        let stream = UnixStream::connect(&self.socket).await.map_err(|e| self.unreachable(&e))?;
        let (sender, connection) = handshake(TokioIo::new(stream))
            .await
            .map_err(|e| self.connection_lost(&e.to_string()))?;
        tokio::spawn(async move {
            // Connection errors reach the caller through its request or response body.
            let _ = connection.await;
        });
        Ok(sender)
    }

    /// Decodes the error in a non-2xx response.
    async fn decode_error(&self, response: Response<Incoming>) -> Failure {
        let status = response.status();
        let body = response.into_body().collect().await;
        let bytes = body.map(http_body_util::Collected::to_bytes).unwrap_or_default();
        match serde_json::from_slice::<ErrorBody>(&bytes) {
            Ok(body) => body.into(),
            Err(_) => Failure::internal(format!("the daemon returned {status} without details")),
        }
    }

    fn unreachable(&self, error: &io::Error) -> Failure {
        let socket = self.socket.display();
        if error.kind() == io::ErrorKind::PermissionDenied {
            return Fault::new(ErrorCode::PermissionDenied, format!("{socket}: {error}"))
                .with("path", socket)
                .with("hint", "run as root, or join the group that owns the socket")
                .into();
        }
        Fault::new(
            ErrorCode::Unreachable,
            format!("cannot connect to the daemon at {socket}: {error}"),
        )
        .with("server", socket)
        .with("hint", "start jacod, or select another socket with --socket")
        .into()
    }

    fn connection_lost(&self, reason: &str) -> Failure {
        let message = format!("lost the connection to the daemon: {reason}");
        Fault::new(ErrorCode::Unreachable, message).with("server", self.socket.display()).into()
    }

    fn timed_out(&self) -> Failure {
        let limit = self.limit.as_millis();
        let message = format!("the daemon did not respond within {limit} ms");
        Fault::new(ErrorCode::Unreachable, message)
            .with("server", self.socket.display())
            .with("hint", "--request-timeout raises the limit")
            .into()
    }
}

/// A streaming response of newline-delimited JSON.
pub(crate) struct Lines<T> {
    body: Incoming,
    buffer: Vec<u8>,
    line: PhantomData<T>,
}

impl<T: DeserializeOwned> Lines<T> {
    /// Returns the next value, or `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> Result<Option<T>, Failure> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                return parse_line(&line).map(Some);
            }
            match self.body.frame().await {
                None if self.buffer.is_empty() => return Ok(None),
                None => return parse_line(&std::mem::take(&mut self.buffer)).map(Some),
                Some(Ok(frame)) => {
                    if let Some(data) = frame.data_ref() {
                        self.buffer.extend_from_slice(data);
                    }
                }
                Some(Err(error)) => {
                    let message = format!("lost the connection to the daemon: {error}");
                    return Err(Fault::new(ErrorCode::Unreachable, message).into());
                }
            }
        }
    }
}

fn undecodable(error: serde_json::Error) -> Failure {
    Failure::internal(format!("cannot decode the daemon's response: {error}"))
}

/// Parses one line, which holds either a value or the error that ends the stream.
fn parse_line<T: DeserializeOwned>(line: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(line).map_err(|error| match serde_json::from_slice::<ErrorBody>(line) {
        Ok(body) => body.into(),
        Err(_) => undecodable(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ctrl_c_between_two_waits_ends_the_second() {
        let client = Client {
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap(),
            socket: PathBuf::new(),
            limit: Duration::ZERO,
            interrupts: RefCell::default(),
        };
        let wait = |limit| client.block_on(async { timeout(limit, client.interrupted()).await });
        assert!(wait(Duration::ZERO).is_err());
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::INT)
            .unwrap();
        client.pause(Duration::from_millis(1));
        assert!(wait(Duration::from_secs(10)).is_ok());
    }
}
