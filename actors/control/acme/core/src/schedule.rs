//! Renewal times and retry back-off.

use jaco_kit_core::doubled;
use jaco_model::WallMs;
use jaco_model::entity::{CertificateFailure, FailureClass, IssuedCertificate};
use std::time::Duration;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// Certificates up to this lifetime are renewed halfway through it.
const SHORT_LIFE: u64 = 10 * DAY;
/// Upper bound on a CA's `Retry-After`.
const WAIT_MAX: Duration = Duration::from_hours(7 * 24);

/// Maximum sleep between passes, because the wall clock may jump.
pub(super) const SLEEP_MAX: Duration = Duration::from_mins(10);
/// A `Retry-After` above this is stored in the replicated state.
pub(super) const PERSIST_DELAY_ABOVE: Duration = Duration::from_mins(1);
/// Retries of a DNS provider call before the order fails.
pub(super) const PROVIDER_TRIES: u32 = 5;

/// Returns the exponential back-off after a transient error: 5 s to 5 min.
pub(super) fn transient_backoff(retries: u32) -> Duration {
    doubled(Duration::from_secs(5), retries, Duration::from_mins(5))
}

/// Returns the short back-off after repeated `badNonce` errors, which do not count as failures.
pub(super) fn nonce_backoff(retries: u32) -> Duration {
    doubled(Duration::from_secs(1), retries, Duration::from_secs(16))
}

/// Returns the delay before the next poll. It starts short, as CAs usually take only seconds.
pub(super) fn poll_delay(retries: u32) -> Duration {
    doubled(Duration::from_millis(500), retries, Duration::from_secs(32))
}

/// Returns the back-off after rejection number `attempt`: 15, 30, then 60 minutes.
pub(super) fn rejection_backoff(attempt: u32) -> Duration {
    doubled(
        Duration::from_millis(15 * MINUTE),
        attempt.saturating_sub(1),
        Duration::from_millis(HOUR),
    )
}

/// Returns the longer of our own delay and the CA's capped `Retry-After`.
pub(super) fn honour_retry_after(own: Duration, retry_after: Option<Duration>) -> Duration {
    own.max(retry_after.unwrap_or_default().min(WAIT_MAX))
}

/// Returns the time of the next attempt for a domain whose order has just failed.
pub(super) fn retry_at(
    now: WallMs,
    attempt: u32,
    before: Option<&CertificateFailure>,
    retry_after: Option<Duration>,
) -> WallMs {
    let age = before.map_or(0, |failure| now.0.saturating_sub(failure.since.0));
    let own = match age {
        age if age >= 30 * DAY => Duration::from_millis(DAY),
        age if age >= DAY => Duration::from_millis(6 * HOUR),
        _ => rejection_backoff(attempt),
    };
    after(now, honour_retry_after(own, retry_after))
}

/// Returns the delay of an early retry after a domain's DNS records have changed. CAs allow about
/// four failed validations per name and hour.
pub(super) fn early_retry(failure: &CertificateFailure) -> Duration {
    let free = if failure.class == FailureClass::Preflight { 5 } else { 1 };
    Duration::from_millis(if failure.attempts <= free { 0 } else { 20 * MINUTE })
}

/// Returns the latest renewal time regardless of ARI: when 5 % of the lifetime is left.
pub(super) fn latest_renewal(issued: &IssuedCertificate) -> WallMs {
    let life = issued.not_after.0.saturating_sub(issued.not_before.0);
    WallMs(issued.not_after.0.saturating_sub(life / 20))
}

/// Returns the earliest renewal time that ARI may set. It prevents a renewal loop with a CA whose
/// windows are always in the past.
pub(super) fn earliest_renewal(issued: &IssuedCertificate) -> WallMs {
    let life = issued.not_after.0.saturating_sub(issued.not_before.0);
    WallMs(issued.issued_at.0.saturating_add((life / 3).min(6 * HOUR)))
}

/// Returns the renewal time without ARI: when a third of the lifetime is left (half for short-lived
/// certificates), with 5 % jitter.
pub(super) fn default_renewal(issued: &IssuedCertificate, random: u64) -> WallMs {
    let life = issued.not_after.0.saturating_sub(issued.not_before.0);
    let left = if life <= SHORT_LIFE { life / 2 } else { life / 3 };
    let jittered = left / 1000 * (950 + random % 101);
    WallMs(issued.not_after.0.saturating_sub(jittered))
}

/// Returns `now + wait`, saturating.
pub(super) fn after(now: WallMs, wait: Duration) -> WallMs {
    WallMs(now.0.saturating_add(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)))
}

/// Returns a stable, seeded hash of a name (FNV).
pub(super) fn hash(name: &str, seed: u64) -> u64 {
    jaco_kit_core::hash::fnv(name.bytes(), seed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::entity::CaKind;
    use jaco_model::spec::SecretText;

    fn issued(days: u64) -> IssuedCertificate {
        IssuedCertificate {
            chain: String::new(),
            key: SecretText::new(""),
            not_before: WallMs(0),
            not_after: WallMs(days * DAY),
            issued_at: WallMs(0),
            environment: CaKind::Custom,
            directory: String::new(),
        }
    }

    #[test]
    fn the_retry_delay_grows_with_attempts_and_age() {
        let since = |age: u64| CertificateFailure {
            stage: String::new(),
            class: FailureClass::Validation,
            detail: String::new(),
            attempts: 1,
            since: WallMs(100 * DAY - age),
            retry_at: WallMs(0),
        };
        let now = WallMs(100 * DAY);
        for (attempt, age, retry_after, minutes) in [
            (1, 0, 0, 15),
            (2, 15 * MINUTE, 0, 30),
            (3, 45 * MINUTE, 0, 60),
            (9, 6 * HOUR, 0, 60),
            (20, DAY, 0, 360),
            (99, 30 * DAY, 0, 1440),
            (1, 0, 7200, 120),
            (1, 0, 60, 15),
            (1, 0, 90 * 86_400, 7 * 1440),
        ] {
            let before = (age > 0).then(|| since(age));
            let retry_after = Some(Duration::from_secs(retry_after));
            let at = retry_at(now, attempt, before.as_ref(), retry_after);
            assert_eq!((at.0 - now.0) / MINUTE, minutes, "attempt {attempt}, age {age}");
        }
    }

    #[test]
    fn renewals_come_at_a_third_or_a_half() {
        for (days, low, high) in [(90, 58, 62), (45, 29, 31), (6, 2, 4)] {
            for random in 0..101 {
                let at = default_renewal(&issued(days), random).0;
                assert!(at >= low * DAY && at <= high * DAY, "{days} days: {}", at / HOUR);
            }
        }
    }
}
