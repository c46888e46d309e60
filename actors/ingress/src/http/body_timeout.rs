//! Idle timeouts of bodies and the minimum upload rate.
//!
//! Request and response share the upload's progress, so that one side does not time out while the
//! proxy is waiting for the other.

use super::body::Fault;
use super::patience::Patience;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use jaco_model::spec::RouteTimeouts;
use std::cell::Cell;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// Stands in for a disabled timeout.
const FOR_EVER: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Progress of a request body, shared with the code that waits for the response.
#[derive(Debug, Default)]
pub(super) struct Upload {
    fault: Cell<Option<Fault>>,
    moved: Cell<Option<Instant>>,
    passed: Cell<u64>,
    is_asked: Cell<bool>,
    /// True while the proxy waits for more data from the client.
    is_awaited: Cell<bool>,
    has_ended: Cell<bool>,
    /// Last activity of the response. Only tracked if it started during the upload.
    answered: Cell<Option<Instant>>,
}

impl Upload {
    /// Returns true once the body has been polled, which triggers `100 Continue`.
    pub(super) fn is_asked(&self) -> bool {
        self.is_asked.get()
    }

    /// Returns the bytes received so far.
    pub(super) fn passed(&self) -> u64 {
        self.passed.get()
    }

    /// Returns the error that aborted the upload.
    pub(super) fn fault(&self) -> Option<Fault> {
        self.fault.get()
    }

    /// Returns the reason code if the proxy aborted the upload, otherwise an empty string.
    pub(super) fn given_up(&self) -> &'static str {
        let fault = self.fault().filter(|fault| matches!(fault, Fault::TooLarge | Fault::Silent));
        fault.map_or("", Fault::reason)
    }

    /// Records that the body was polled.
    pub(super) fn begin(&self) {
        self.is_asked.set(true);
    }

    /// Records that no data is available yet.
    pub(super) fn pause(&self) {
        self.is_awaited.set(true);
    }

    /// Records the new total of received bytes.
    pub(super) fn advance(&self, passed: u64) {
        self.is_awaited.set(false);
        self.moved.set(Some(Instant::now()));
        self.passed.set(passed);
    }

    /// Records the end of the body, which starts the response timeout.
    pub(super) fn end(&self) {
        self.has_ended.set(true);
        if self.is_awaited.replace(false) {
            self.moved.set(Some(Instant::now()));
        }
    }

    pub(super) fn break_off(&self, fault: Fault) {
        self.fault.set(Some(fault));
    }

    /// Records that the response has started. Returns true if the upload is still running.
    pub(super) fn answer(&self) -> bool {
        let is_running = self.is_asked.get() && !self.has_ended.get();
        if is_running {
            self.answered.set(Some(Instant::now()));
        }
        is_running
    }

    /// Returns the start of the wait for the upstream: `since` or the last upload progress,
    /// whichever is later. Returns the current time while the client is being waited for.
    pub(super) fn service_awaited(&self, since: Instant) -> Instant {
        if self.is_awaited.get() {
            return Instant::now();
        }
        self.moved.get().map_or(since, |moved| moved.max(since))
    }

    /// Completes when the upstream has been waited for longer than the timeout.
    pub(super) async fn rest(&self, longest: Duration) {
        let began = Instant::now();
        loop {
            let until = self.service_awaited(began) + longest;
            tokio::time::sleep_until(until).await;
            if self.service_awaited(began) + longest <= until {
                return;
            }
        }
    }
}

/// The class of a body, which selects its timeout.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Document,
    /// Server-sent events. Clients reconnect and resume after an interruption.
    Events,
    /// A gRPC or Connect stream.
    Messages,
}

impl Kind {
    pub(super) fn of(headers: &HeaderMap) -> Kind {
        match headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes) {
            Some(kind) if kind.starts_with(b"text/event-stream") => Kind::Events,
            Some(kind) if kind.starts_with(b"application/grpc") => Kind::Messages,
            Some(kind) if kind.starts_with(b"application/connect+") => Kind::Messages,
            _ => Kind::Document,
        }
    }
}

/// Limits the wait for the next frame of a body.
pub(super) struct BodyTimeout {
    longest: Duration,
    timer: Patience,
    /// Start of the current wait.
    since: Option<Instant>,
    other: Other,
}

/// State of the opposite direction of the exchange.
enum Other {
    /// The request has no body, or it has been sent.
    Over,
    /// The request body is still being sent.
    Upload(Rc<Upload>),
    /// The response to this request body, which may not have started.
    Answer { upload: Rc<Upload>, stream_idle: Duration, rate: Option<MinRate> },
}

impl BodyTimeout {
    /// Creates the timeout of a response body; zero disables it. `upload` is the request body if it
    /// is still being sent.
    pub(super) fn of_answer(longest: Duration, upload: Option<Rc<Upload>>) -> Option<BodyTimeout> {
        if longest.is_zero() && upload.is_none() {
            return None;
        }
        let other = upload.map_or(Other::Over, Other::Upload);
        Some(BodyTimeout::new(or_ever(longest), other))
    }

    /// Creates the timeout of a request body.
    ///
    /// Until the response starts, `timeouts.read` limits the idle time, and the client may lag the
    /// minimum rate by at most `grace`. Afterwards, and always for streams, only
    /// `timeouts.stream_idle` applies.
    pub(super) fn of_request(
        timeouts: &RouteTimeouts,
        is_stream: bool,
        grace: Duration,
        upload: Rc<Upload>,
    ) -> Option<BodyTimeout> {
        let longest = if is_stream { timeouts.stream_idle } else { timeouts.read }.std();
        let has_rate = !is_stream && timeouts.min_rate > 0;
        let rate = has_rate.then(|| MinRate::new(timeouts.min_rate, grace));
        let stream_idle = or_ever(timeouts.stream_idle.std());
        let other = Other::Answer { upload, stream_idle, rate };
        (!longest.is_zero()).then(|| BodyTimeout::new(longest, other))
    }

    fn new(longest: Duration, other: Other) -> BodyTimeout {
        BodyTimeout { longest, timer: Patience::default(), since: None, other }
    }

    fn until(&self, since: Instant) -> Instant {
        match &self.other {
            Other::Over => since + self.longest,
            Other::Upload(upload) => upload.service_awaited(since) + self.longest,
            Other::Answer { upload, stream_idle, rate } => match upload.answered.get() {
                Some(answered) => answered.max(since) + *stream_idle,
                None => {
                    since + rate.as_ref().map_or(self.longest, |it| it.left().min(self.longest))
                }
            },
        }
    }

    /// Completes when the timeout has expired.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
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
    pub(super) fn advance(&mut self, bytes: u64) {
        let since = self.since.take();
        match &mut self.other {
            Other::Answer { rate: Some(rate), .. } => {
                rate.advance(bytes, since.map_or(Duration::ZERO, |since| since.elapsed()));
            }
            Other::Upload(upload) => upload.answered.set(Some(Instant::now())),
            _ => {}
        }
    }
}

fn or_ever(longest: Duration) -> Duration {
    if longest.is_zero() { FOR_EVER } else { longest }
}

/// Enforces a minimum upload rate. Waiting adds to the client's lag and received bytes reduce it,
/// but never below zero: otherwise a large burst would allow trickling for days.
struct MinRate {
    bytes_per_second: u64,
    /// Maximum lag.
    grace: Duration,
    behind: Duration,
}

impl MinRate {
    fn new(bytes_per_second: u64, grace: Duration) -> MinRate {
        MinRate { bytes_per_second, grace, behind: Duration::ZERO }
    }

    /// Returns the time allowed for the next frame.
    fn left(&self) -> Duration {
        self.grace.saturating_sub(self.behind)
    }

    /// Records `bytes` that arrived after `waited`.
    fn advance(&mut self, bytes: u64, waited: Duration) {
        let behind = self.behind + waited;
        if !behind.is_zero() {
            let worth = bytes.saturating_mul(1_000_000) / self.bytes_per_second;
            self.behind = behind.saturating_sub(Duration::from_micros(worth));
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
        let grace = crate::http::Config::new(Clock::new()).slow_body;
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
    fn ordinary_scripts_pass_and_who_drips_is_ended() {
        assert_eq!(lasts(64 * 1024, 59, 0), None, "a dump that waits for locks");
        assert_eq!(lasts(250, 1, 0), None, "what keeps up");
        assert!(lasts(1_024, 15, 0).is_some_and(|secs| secs > 400), "a kilobyte now and then");
        assert!(lasts(64, 1, 0).is_some_and(|secs| secs > 360), "ping, six minutes");
        assert!(lasts(1, 1, 0).is_some_and(|secs| secs <= 302), "a byte a second");
        assert_eq!(lasts(1, 50, 0), lasts(1, 50, 1 << 30), "whatever came before");
    }
}
