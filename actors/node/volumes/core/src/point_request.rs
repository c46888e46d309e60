//! [`PointRequest`]: the attempts to get a recovery point with all writes so far, as before a shutdown.
//!
//! A group that is captured by `tar` needs its service for that. Once the service has stopped, the
//! group has a point only when its files are quiescent, which their stamps prove a little later. So a
//! scan that fails is followed by one more. There is no third, because a shutdown must not hang.

use jaco_kit_core::Mono;
use std::time::Duration;

/// The time after which the stamps of files that nothing writes are trusted.
const STAMP_DELAY: Duration = Duration::from_secs(3);

/// The progress of one request for such a point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PointRequest {
    /// Nobody has asked, or both scans have failed.
    #[default]
    None,
    First,
    SecondAt(Mono),
    Met,
}

impl PointRequest {
    pub fn is_due(self, now: Mono) -> bool {
        match self {
            PointRequest::First => true,
            PointRequest::SecondAt(time) => time <= now,
            PointRequest::None | PointRequest::Met => false,
        }
    }

    /// Returns the request after a scan that it has caused.
    pub fn after_scan(self, is_met: bool, now: Mono) -> PointRequest {
        if is_met {
            return PointRequest::Met;
        }
        if self == PointRequest::First {
            return PointRequest::SecondAt(now.plus(STAMP_DELAY));
        }
        PointRequest::None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_scan_is_repeated_once_when_the_stamps_are_trusted() {
        let second = PointRequest::First.after_scan(false, Mono(1_000));
        assert!(!second.is_due(Mono(3_999)));
        assert!(second.is_due(Mono(4_000)));
        assert_eq!(second.after_scan(true, Mono(4_100)), PointRequest::Met);
        assert_eq!(second.after_scan(false, Mono(4_100)), PointRequest::None);
    }
}
