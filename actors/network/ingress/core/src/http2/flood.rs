//! HTTP/2 flood protection: limits the frames that are cheap to send but costly to process.
//!
//! | frames, within 10 s | at most |
//! |---|---|
//! | RST_STREAM | 500, and 1 for each two of its requests |
//! | SETTINGS | 1,000 |
//! | PING | 1,000, and 1 for each DATA frame of ours |
//! | CONTINUATION | 16 |
//! | WINDOW_UPDATE | 1,000, and 10 for each DATA frame of ours |
//! | empty DATA, PRIORITY and unknown ones | 1,000, and 2 for each of its requests |
//!
//! The window slides. Allowances expire with the requests that earned them. DATA frames count for
//! twice as long, because their window updates may arrive late.
//!
//! gRPC clients estimate the bandwidth-delay product with at most one PING per DATA frame. A map
//! application cancels most tile requests while the user pans. A client that cancels half of its
//! requests is therefore not limited. A client that cancels all of them (Rapid Reset) is limited to
//! 100 requests per second, far fewer than it could have had served.

mod window;

use crate::http2::frames::{END_STREAM, FrameHead, FrameScanner, Part, go_away, kind};
use crate::http2::parser_rejections::{ParserRejection, RejectionTracker};
use jaco_kit_core::Mono;
use window::{FrameCounts, Window};

const MAX_RESETS: u32 = 500;
const REQUESTS_PER_RESET: u32 = 2;
const MAX_SETTINGS: u32 = 1_000;
const MAX_PINGS: u32 = 1_000;
const PINGS_PER_DATA: u32 = 1;
const MAX_CONTINUATIONS: u32 = 16;
const MAX_UPDATES: u32 = 1_000;
const UPDATES_PER_DATA: u32 = 10;
const MAX_IDLE: u32 = 1_000;
const IDLE_PER_REQUEST: u32 = 2;
/// `ENHANCE_YOUR_CALM` (RFC 9113, 7).
const ENHANCE_YOUR_CALM: u32 = 0xb;

/// The frame type whose limit a client exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flood {
    Resets,
    Settings,
    Pings,
    Continuations,
    WindowUpdates,
    /// Empty DATA, PRIORITY and unknown frames.
    IdleFrames,
}

/// Counts the frames of one connection.
#[derive(Debug)]
pub struct FloodGuard {
    from_client: FrameScanner,
    to_client: FrameScanner,
    window: Window,
    /// DATA frames sent since the last read from the client.
    data: u32,
    last_stream: u32,
    rejections: RejectionTracker,
}

impl FloodGuard {
    /// Creates a guard that expects the client's connection preface first.
    pub fn new(now: Mono) -> FloodGuard {
        FloodGuard {
            from_client: FrameScanner::of_client(),
            to_client: FrameScanner::of_server(),
            window: Window::new(now),
            data: 0,
            last_stream: 0,
            rejections: RejectionTracker::default(),
        }
    }

    /// Counts the frames in bytes received from the client.
    ///
    /// # Errors
    /// Fails if a limit is exceeded. The caller must then close the connection.
    pub fn read(&mut self, now: Mono, bytes: &[u8]) -> Result<(), Flood> {
        self.window.slide(now);
        self.window.counts.data += std::mem::take(&mut self.data);
        let FloodGuard { from_client, window, last_stream, rejections, .. } = self;
        let Window { counts, data_before, .. } = window;
        let mut flood = None;
        from_client.feed(bytes, |part| {
            let Part::Head(head) = part else { return };
            counts.count(head);
            if head.kind == kind::HEADERS {
                *last_stream = head.stream.max(*last_stream);
            } else if head.kind == kind::RST_STREAM {
                rejections.cancel(head.stream);
            }
            flood = flood.or_else(|| counts.flood(*data_before));
        });
        flood.map_or(Ok(()), Err)
    }

    /// Counts the frames in bytes sent to the client.
    pub fn wrote(&mut self, bytes: &[u8]) {
        let FloodGuard { to_client, data, rejections, .. } = self;
        to_client.feed(bytes, |part| {
            if let Part::Head(head) = part {
                *data += u32::from(head.kind == kind::DATA);
            }
            rejections.feed(part);
        });
    }

    /// Returns the requests that the HTTP/2 parser rejected since the last call.
    pub fn take_rejections(&mut self) -> Vec<ParserRejection> {
        std::mem::take(&mut self.rejections.found)
    }

    /// Returns the GOAWAY frame for a flooding client, or `None` while an outgoing frame is only
    /// partly written.
    pub fn goaway_frame(&self) -> Option<[u8; 17]> {
        self.to_client.is_at_boundary().then(|| go_away(self.last_stream, ENHANCE_YOUR_CALM))
    }
}

impl FrameCounts {
    fn count(&mut self, head: FrameHead) {
        match head.kind {
            kind::HEADERS => self.requests += 1,
            kind::RST_STREAM => self.resets += 1,
            kind::SETTINGS => self.settings += 1,
            kind::PING => self.pings += 1,
            kind::CONTINUATION => self.continuations += 1,
            kind::WINDOW_UPDATE => self.updates += 1,
            kind::DATA if head.length > 0 || head.flags & END_STREAM != 0 => {}
            // PUSH_PROMISE and GOAWAY also count here; they end the connection anyway.
            _ => self.idle += 1,
        }
    }

    fn flood(&self, data_before: u32) -> Option<Flood> {
        let data = self.data.saturating_add(data_before);
        let resets = MAX_RESETS.saturating_add(self.requests / REQUESTS_PER_RESET);
        let pings = MAX_PINGS.saturating_add(data.saturating_mul(PINGS_PER_DATA));
        let updates = MAX_UPDATES.saturating_add(data.saturating_mul(UPDATES_PER_DATA));
        let idle = MAX_IDLE.saturating_add(self.requests.saturating_mul(IDLE_PER_REQUEST));
        [
            (self.resets > resets, Flood::Resets),
            (self.settings > MAX_SETTINGS, Flood::Settings),
            (self.pings > pings, Flood::Pings),
            (self.continuations > MAX_CONTINUATIONS, Flood::Continuations),
            (self.updates > updates, Flood::WindowUpdates),
            (self.idle > idle, Flood::IdleFrames),
        ]
        .into_iter()
        .find_map(|(is_over, flood)| is_over.then_some(flood))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::time::Duration;

    const PRIORITY: u8 = 2;
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).expect("short").to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    fn after_preface() -> FloodGuard {
        let mut guard = FloodGuard::new(Mono(0));
        guard.read(Mono(0), PREFACE).expect("a preface is not a flood");
        guard
    }

    /// Returns the number of copies of `frame` that are accepted in one burst.
    fn allowed(guard: &mut FloodGuard, frame: &[u8]) -> (u32, Flood) {
        for count in 0.. {
            if let Err(flood) = guard.read(Mono(1), frame) {
                return (count, flood);
            }
        }
        unreachable!("it would count for ever")
    }

    #[test]
    fn each_kind_has_its_bound() {
        for (frame, wanted) in [
            (frame(kind::RST_STREAM, 0, 1, &[0; 4]), (MAX_RESETS, Flood::Resets)),
            (frame(kind::SETTINGS, 0, 0, &[]), (MAX_SETTINGS, Flood::Settings)),
            (frame(kind::PING, 1, 0, &[0; 8]), (MAX_PINGS, Flood::Pings)),
            (frame(kind::CONTINUATION, 0, 1, &[0; 3]), (MAX_CONTINUATIONS, Flood::Continuations)),
            (frame(kind::WINDOW_UPDATE, 0, 0, &[0; 4]), (MAX_UPDATES, Flood::WindowUpdates)),
            (frame(kind::DATA, 0, 1, &[]), (MAX_IDLE, Flood::IdleFrames)),
            (frame(PRIORITY, 0, 1, &[0; 5]), (MAX_IDLE, Flood::IdleFrames)),
            (frame(0x20, 0, 0, &[0; 5]), (MAX_IDLE, Flood::IdleFrames)),
        ] {
            assert_eq!(allowed(&mut after_preface(), &frame), wanted);
        }
    }

    #[test]
    fn downloads_and_requests_raise_the_limits() {
        let mut guard = after_preface();
        for _ in 0..100 {
            guard.wrote(&frame(kind::DATA, 0, 1, b"hello"));
            guard.read(Mono(1), &frame(kind::HEADERS, 4, 1, &[0x82])).expect("a request");
        }
        let update = frame(kind::WINDOW_UPDATE, 0, 0, &[0; 4]);
        assert_eq!(allowed(&mut guard, &update).0, MAX_UPDATES + 100 * UPDATES_PER_DATA);
        let mut guard = after_preface();
        for _ in 0..100 {
            guard.wrote(&frame(kind::DATA, 0, 1, b"hello"));
            guard.read(Mono(1), &frame(kind::HEADERS, 4, 1, &[0x82])).expect("a request");
        }
        let reset = frame(kind::RST_STREAM, 0, 1, &[0; 4]);
        assert_eq!(allowed(&mut guard, &reset), (MAX_RESETS + 50, Flood::Resets));
        let mut guard = after_preface();
        guard.wrote(&frame(kind::DATA, 0, 1, b"hello").repeat(100));
        let ping = frame(kind::PING, 0, 0, &[0; 8]);
        assert_eq!(allowed(&mut guard, &ping), (MAX_PINGS + 100, Flood::Pings));
        let mut guard = after_preface();
        guard.read(Mono(1), &frame(kind::HEADERS, 4, 1, &[0x82])).expect("a request");
        let empty = frame(kind::DATA, 0, 1, &[]);
        assert_eq!(allowed(&mut guard, &empty).0, MAX_IDLE + IDLE_PER_REQUEST);
    }

    #[test]
    fn request_bodies_are_not_a_flood() {
        let mut guard = after_preface();
        let some = frame(kind::DATA, 0, 1, b"x");
        let last = frame(kind::DATA, END_STREAM, 1, &[]);
        for _ in 0..10_000 {
            assert_eq!(guard.read(Mono(1), &some).and(guard.read(Mono(1), &last)), Ok(()));
        }
    }

    /// grpc-go sends a PING for each DATA frame while it estimates the bandwidth.
    #[test]
    fn bandwidth_probes_are_not_a_flood() {
        let mut guard = after_preface();
        let data = frame(kind::DATA, 0, 1, b"hello");
        let ping = frame(kind::PING, 0, 0, &[0; 8]);
        for turn in 0..60_000 {
            guard.wrote(&data);
            assert_eq!(guard.read(Mono(turn), &ping), Ok(()), "{turn}");
        }
    }

    /// A map application that cancels two of three requests passes; Rapid Reset does not.
    #[test]
    fn cancelling_some_requests_is_allowed_but_rapid_reset_is_not() {
        let request = frame(kind::HEADERS, 5, 1, &[0x82]);
        let reset = frame(kind::RST_STREAM, 0, 1, &[0; 4]);
        let mut map = after_preface();
        for turn in 0..60_000_u64 {
            let now = Mono(turn * 10);
            assert_eq!(map.read(now, &request), Ok(()), "{turn}");
            assert!(turn % 3 == 0 || map.read(now, &reset).is_ok(), "{turn}");
        }
        let both = [request, reset].concat();
        assert_eq!(allowed(&mut after_preface(), &both), (2 * MAX_RESETS, Flood::Resets));
    }

    #[test]
    fn goaway_names_the_last_stream_and_waits_for_a_frame_boundary() {
        let mut guard = after_preface();
        guard.read(Mono(1), &frame(kind::HEADERS, 4, 5, &[0x82])).expect("a request");
        assert_eq!(guard.goaway_frame(), Some(go_away(5, ENHANCE_YOUR_CALM)));
        let first = &frame(kind::DATA, 0, 1, b"hello")[..4];
        let rest = &b"hello"[..];
        guard.wrote(first);
        assert_eq!(guard.goaway_frame(), None);
        guard.wrote(&frame(kind::DATA, 0, 1, rest)[4..]);
        assert!(guard.goaway_frame().is_some());
    }

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Step {
        Reset,
        Ping,
        Continuation,
        Update,
        Request,
        Data,
    }

    const STEPS: [Step; 6] =
        [Step::Reset, Step::Ping, Step::Continuation, Step::Update, Step::Request, Step::Data];

    impl Step {
        fn frame(self) -> Vec<u8> {
            match self {
                Step::Reset => frame(kind::RST_STREAM, 0, 1, &[0; 4]),
                Step::Ping => frame(kind::PING, 0, 0, &[0; 8]),
                Step::Continuation => frame(kind::CONTINUATION, 0, 1, &[0; 3]),
                Step::Update => frame(kind::WINDOW_UPDATE, 0, 0, &[0; 4]),
                Step::Request => frame(kind::HEADERS, 4, 1, &[0x82]),
                Step::Data => frame(kind::DATA, 0, 1, b"hello"),
            }
        }
    }

    /// Reference model: returns true if the events after `since` exceed a limit. DATA frames count
    /// for ten seconds longer.
    fn too_many(all: &[(u64, Step)], since: u64) -> bool {
        let count = |wanted: Step, since: u64| {
            let those = all.iter().rev().take_while(|(at, _)| *at >= since);
            those.filter(|(_, step)| *step == wanted).count() as u32
        };
        let data = count(Step::Data, since.saturating_sub(10_000));
        let updates = MAX_UPDATES + UPDATES_PER_DATA * data;
        let resets = MAX_RESETS + count(Step::Request, since) / REQUESTS_PER_RESET;
        count(Step::Reset, since) > resets
            || count(Step::Ping, since) > MAX_PINGS + PINGS_PER_DATA * data
            || count(Step::Continuation, since) > MAX_CONTINUATIONS
            || count(Step::Update, since) > updates
    }

    /// Returns the possible window starts that can give different results.
    fn begins(all: &[(u64, Step)], now: u64) -> impl Iterator<Item = u64> {
        let within = now.saturating_sub(11_000)..=now.saturating_sub(10_000);
        let mut times: Vec<u64> = all.iter().map(|(at, _)| *at).collect();
        times.dedup();
        let around = |at| [at, at + 1, at + 10_000, at + 10_001];
        let ends = [*within.start(), *within.end()];
        times.into_iter().flat_map(around).chain(ends).filter(move |at| within.contains(at))
    }

    #[test]
    fn a_bound_holds_around_every_border() {
        let mut guard = after_preface();
        let reset = frame(kind::RST_STREAM, 0, 1, &[0; 4]);
        let at = |ms| Mono(0).plus(Duration::from_millis(ms));
        for _ in 0..MAX_RESETS {
            assert_eq!(guard.read(at(9_999), &reset), Ok(()));
        }
        assert_eq!(guard.read(at(10_001), &reset), Err(Flood::Resets));
        assert_eq!(guard.read(at(19_999), &reset), Err(Flood::Resets));
        assert_eq!(guard.read(at(120_000), &reset), Ok(()), "all that is long ago");
    }

    proptest! {
            #[test]
            fn a_steady_client_is_never_a_flood(every in 56_u64..1_000, count in 1_u64..2_000) {
                let mut guard = after_preface();
                let reset = frame(kind::RST_STREAM, 0, 1, &[0; 4]);
                for turn in 0..count {
                    let now = Mono(0).plus(Duration::from_millis(every * turn));
                    prop_assert_eq!(guard.read(now, &reset), Ok(()));
                }
            }

            #[test]
            fn a_flood_is_found_however_it_is_cut(piece in 1_usize..100) {
                let mut guard = after_preface();
                let bytes = frame(kind::PING, 0, 0, &[0; 8]).repeat(MAX_PINGS as usize + 1);
                let mut found = Ok(());
                for part in bytes.chunks(piece) {
                    found = found.and(guard.read(Mono(1), part));
                }
                prop_assert_eq!(found, Err(Flood::Pings));
            }

            #[test]
            fn no_ten_seconds_have_too_many_and_eleven_are_never_looked_at(
                steps in prop::collection::vec((0_u64..4_000, 0_usize..6, 1_u32..150), 1..60),
            ) {
                let mut guard = after_preface();
                let mut all: Vec<(u64, Step)> = Vec::new();
    let mut now = 0;
    let mut written = 0;
                for (wait, kind, count) in steps {
                    now += wait * wait / 2_000;
                    let step = STEPS[kind];
                    let count = if step == Step::Continuation { count / 25 } else { count };
                    for at in 0..count {
                        let bytes = step.frame();
                        if step == Step::Data {
                            guard.wrote(&bytes);
                            written += 1;
                            continue;
                        }
                        all.resize(all.len() + std::mem::take(&mut written), (now, Step::Data));
                        all.push((now, step));
                        let result = guard.read(Mono(now), &bytes);
                        let mut begins = begins(&all, now);
                        if result.is_err() {
                            prop_assert!(begins.any(|since| too_many(&all, since)), "at {now}");
                            return Ok(());
                        }
                        // Counts only grow within a burst, so its last frame is enough to check.
                        let is_within = at < count - 1 || begins.any(|since| !too_many(&all, since));
                        prop_assert!(is_within, "at {now}");
                    }
                }
            }

            #[test]
            fn arbitrary_input_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
                let mut guard = after_preface();
                let _ = guard.read(Mono(1), &bytes);
                guard.wrote(&bytes);
                guard.goaway_frame();
            }
        }
}
