//! Idle timeouts of bodies and the minimum upload rate.
//!
//! Request and response share the upload's progress, so that one side does not time out while the
//! proxy is waiting for the other.

use super::error::BodyError;
use crate::http::util::lazy_timer::LazyTimer;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use jaco_model::spec::RouteTimeouts;
use std::cell::Cell;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// Stands in for a disabled timeout.
const FOREVER: Duration = Duration::from_hours(365 * 24);

/// Progress of a request body, shared with the code that waits for the response.
#[derive(Debug, Default)]
pub(crate) struct UploadProgress {
    error: Cell<Option<BodyError>>,
    last_progress: Cell<Option<Instant>>,
    transferred: Cell<u64>,
    is_requested: Cell<bool>,
    /// True while the proxy waits for more data from the client.
    is_awaited: Cell<bool>,
    has_ended: Cell<bool>,
    /// Last activity of the response. Only tracked if it started during the upload.
    response_activity: Cell<Option<Instant>>,
}

impl UploadProgress {
    /// Returns true once the body has been polled, which triggers `100 Continue`.
    pub(crate) fn is_requested(&self) -> bool {
        self.is_requested.get()
    }

    /// Returns the bytes received so far.
    pub(crate) fn transferred(&self) -> u64 {
        self.transferred.get()
    }

    /// Returns the error that aborted the upload.
    pub(crate) fn error(&self) -> Option<BodyError> {
        self.error.get()
    }

    /// Returns the reason code if the proxy aborted the upload, otherwise an empty string.
    pub(crate) fn abort_reason(&self) -> &'static str {
        let error = self
            .error()
            .filter(|error| matches!(error, BodyError::TooLarge | BodyError::IdleTimeout));
        error.map_or("", BodyError::reason)
    }

    /// Records that the body was polled.
    pub(crate) fn begin(&self) {
        self.is_requested.set(true);
    }

    /// Records that no data is available yet.
    pub(crate) fn pause(&self) {
        self.is_awaited.set(true);
    }

    /// Records the new total of received bytes.
    pub(crate) fn advance(&self, transferred: u64) {
        self.is_awaited.set(false);
        self.last_progress.set(Some(Instant::now()));
        self.transferred.set(transferred);
    }

    /// Records the end of the body, which starts the response timeout.
    pub(crate) fn end(&self) {
        self.has_ended.set(true);
        if self.is_awaited.replace(false) {
            self.last_progress.set(Some(Instant::now()));
        }
    }

    pub(crate) fn abort(&self, error: BodyError) {
        self.error.set(Some(error));
    }

    /// Records that the response has started. Returns true if the upload is still running.
    pub(crate) fn start_response(&self) -> bool {
        let is_running = self.is_requested.get() && !self.has_ended.get();
        if is_running {
            self.response_activity.set(Some(Instant::now()));
        }
        is_running
    }

    /// Returns the start of the wait for the upstream: `since` or the last upload progress,
    /// whichever is later. Returns the current time while the client is being waited for.
    pub(crate) fn upstream_wait_start(&self, since: Instant) -> Instant {
        if self.is_awaited.get() {
            return Instant::now();
        }
        self.last_progress.get().map_or(since, |last_progress| last_progress.max(since))
    }

    /// Completes when the upstream has been waited for longer than the timeout.
    pub(crate) async fn upstream_timeout(&self, timeout: Duration) {
        let began = Instant::now();
        loop {
            let until = self.upstream_wait_start(began) + timeout;
            tokio::time::sleep_until(until).await;
            if self.upstream_wait_start(began) + timeout <= until {
                return;
            }
        }
    }
}

/// The class of a body, which selects its timeout.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyKind {
    Document,
    /// Server-sent events. Clients reconnect and resume after an interruption.
    Events,
    /// A gRPC or Connect stream.
    Messages,
}

impl BodyKind {
    pub(crate) fn of(headers: &HeaderMap) -> BodyKind {
        match headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes) {
            Some(kind) if kind.starts_with(b"text/event-stream") => BodyKind::Events,
            Some(kind) if kind.starts_with(b"application/grpc") => BodyKind::Messages,
            Some(kind) if kind.starts_with(b"application/connect+") => BodyKind::Messages,
            _ => BodyKind::Document,
        }
    }
}

/// Limits the wait for the next frame of a body.
pub(crate) struct BodyTimeout {
    timeout: Duration,
    timer: LazyTimer,
    /// Start of the current wait.
    since: Option<Instant>,
    opposite: Opposite,
}

/// State of the opposite direction of the exchange.
enum Opposite {
    /// The request has no body, or it has been sent.
    Finished,
    /// The request body is still being sent.
    UploadProgress(Rc<UploadProgress>),
    /// The response to this request body, which may not have started.
    Response { upload: Rc<UploadProgress>, stream_idle: Duration, rate: Option<MinRate> },
}

impl BodyTimeout {
    /// Creates the timeout of a response body; zero disables it. `upload` is the request body if it
    /// is still being sent.
    pub(crate) fn for_response(
        timeout: Duration,
        upload: Option<Rc<UploadProgress>>,
    ) -> Option<BodyTimeout> {
        if timeout.is_zero() && upload.is_none() {
            return None;
        }
        let opposite = upload.map_or(Opposite::Finished, Opposite::UploadProgress);
        Some(BodyTimeout::new(or_forever(timeout), opposite))
    }

    /// Creates the timeout of a request body.
    ///
    /// Until the response starts, `timeouts.read` limits the idle time, and the client may lag the
    /// minimum rate by at most `grace`. Afterwards, and always for streams, only
    /// `timeouts.stream_idle` applies.
    pub(crate) fn for_request(
        timeouts: &RouteTimeouts,
        is_stream: bool,
        grace: Duration,
        upload: Rc<UploadProgress>,
    ) -> Option<BodyTimeout> {
        let timeout = if is_stream { timeouts.stream_idle } else { timeouts.read }.std();
        let has_rate = !is_stream && timeouts.min_rate > 0;
        let rate = has_rate.then(|| MinRate::new(timeouts.min_rate, grace));
        let stream_idle = or_forever(timeouts.stream_idle.std());
        let opposite = Opposite::Response { upload, stream_idle, rate };
        (!timeout.is_zero()).then(|| BodyTimeout::new(timeout, opposite))
    }

    fn new(timeout: Duration, opposite: Opposite) -> BodyTimeout {
        BodyTimeout { timeout, timer: LazyTimer::default(), since: None, opposite }
    }

    fn until(&self, since: Instant) -> Instant {
        match &self.opposite {
            Opposite::Finished => since + self.timeout,
            Opposite::UploadProgress(upload) => upload.upstream_wait_start(since) + self.timeout,
            Opposite::Response { upload, stream_idle, rate } => {
                match upload.response_activity.get() {
                    Some(response_activity) => response_activity.max(since) + *stream_idle,
                    None => {
                        since
                            + rate
                                .as_ref()
                                .map_or(self.timeout, |rate| rate.left().min(self.timeout))
                    }
                }
            }
        }
    }

    /// Completes when the timeout has expired.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let since = *self.since.get_or_insert_with(Instant::now);
        loop {
            let until = self.until(since);
            ready!(self.timer.poll(cx, until));
            // Activity in the other direction may have extended the deadline.
            if self.until(since) <= until {
                return Poll::Ready(());
            }
        }
    }

    /// Records a received frame.
    pub(crate) fn advance(&mut self, bytes: u64) {
        let since = self.since.take();
        match &mut self.opposite {
            Opposite::Response { rate: Some(rate), .. } => {
                rate.advance(bytes, since.map_or(Duration::ZERO, |since| since.elapsed()));
            }
            Opposite::UploadProgress(upload) => upload.response_activity.set(Some(Instant::now())),
            _ => {}
        }
    }
}

fn or_forever(timeout: Duration) -> Duration {
    if timeout.is_zero() { FOREVER } else { timeout }
}

/// Enforces a minimum upload rate. Waiting adds to the client's lag and received bytes reduce it,
/// but never below zero: otherwise a large burst would allow trickling for days.
struct MinRate {
    bytes_per_second: u64,
    /// Maximum lag.
    grace: Duration,
    lag: Duration,
}

impl MinRate {
    fn new(bytes_per_second: u64, grace: Duration) -> MinRate {
        MinRate { bytes_per_second, grace, lag: Duration::ZERO }
    }

    /// Returns the time allowed for the next frame.
    fn left(&self) -> Duration {
        self.grace.saturating_sub(self.lag)
    }

    /// Records `bytes` that arrived after `waited`.
    fn advance(&mut self, bytes: u64, waited: Duration) {
        let lag = self.lag + waited;
        if !lag.is_zero() {
            let worth = bytes.saturating_mul(1_000_000) / self.bytes_per_second;
            self.lag = lag.saturating_sub(Duration::from_micros(worth));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_kit::Clock;

    /// Returns the seconds until a client that sends `bytes` every `each` seconds times out, or
    /// `None` if it lasts a day.
    fn lasts(bytes: u64, each: u64, before: u64) -> Option<u64> {
        let grace = crate::http::Config::new(Clock::new()).min_rate_grace;
        let mut rate = MinRate::new(RouteTimeouts::default().min_rate, grace);
        rate.advance(before, Duration::ZERO);
        let each = Duration::from_secs(each);
        (0..24 * 3_600 / each.as_secs()).find_map(|at| {
            let is_late = rate.left() < each;
            rate.advance(bytes, each);
            is_late.then_some(at * each.as_secs())
        })
    }

    #[test]
    fn slow_scripts_pass_and_trickling_clients_time_out() {
        assert_eq!(lasts(64 * 1024, 59, 0), None, "a dump that waits for locks");
        assert_eq!(lasts(250, 1, 0), None, "what keeps up");
        assert!(lasts(1_024, 15, 0).is_some_and(|secs| secs > 400), "a kilobyte now and then");
        assert!(lasts(64, 1, 0).is_some_and(|secs| secs > 360), "ping, six minutes");
        assert!(lasts(1, 1, 0).is_some_and(|secs| secs <= 302), "a byte a second");
        assert_eq!(lasts(1, 50, 0), lasts(1, 50, 1 << 30), "whatever came before");
    }
}
