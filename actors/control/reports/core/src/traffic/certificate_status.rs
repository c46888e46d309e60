//! Status and expiry alarms of certificates.

use super::certificates::CertificateRow;
use jaco_model::WallMs;
use jaco_model::entity::CaKind;
use std::fmt;

const DAY: u64 = 86_400_000;

/// Certificates with at most this lifetime are renewed halfway; others with a third remaining.
const SHORT_LIFE: u64 = 10 * DAY;

/// Number of consecutive failures after which a domain without a certificate is `failed`.
const FAILED_AFTER: u32 = 3;

/// Alarm thresholds for custom certificates, in days before expiry.
const CUSTOM_ALARM_DAYS: [u64; 4] = [1, 7, 14, 30];

/// Status of a certificate as shown by `jaco status`.
///
/// | certificate | order | consecutive failures | status |
/// |---|---|---|---|
/// | expired | any | any | `expired` |
/// | none | staging | any | `staging` |
/// | none | other | any | `pending` |
/// | none | none | 3 or more | `failed` |
/// | none | none | fewer than 3 | `pending` |
/// | valid | running | any | `renewing` |
/// | valid | none | 1 or more | `failed` |
/// | valid | none | none | `active` |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateStatus {
    /// Not issued yet. Plain HTTP is served in the meantime.
    Pending,
    /// An order at the staging CA is running.
    Staging,
    /// Valid, with a renewal in progress.
    Renewing,
    /// The last order failed. An existing certificate is still served.
    Failed,
    /// Valid and served.
    Active,
    /// Expired, but still served.
    Expired,
}

/// A warning about the expiry of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateAlarm {
    Expired,
    /// The certificate expires soon.
    Ends {
        days: u64,
    },
    /// The renewal is overdue.
    Overdue,
}

impl fmt::Display for CertificateAlarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CertificateAlarm::Expired => f.write_str("it has expired but is still served"),
            CertificateAlarm::Ends { days: 0 } => f.write_str("it expires within a day"),
            CertificateAlarm::Ends { days: 1 } => f.write_str("it expires in 1 day"),
            CertificateAlarm::Ends { days } => write!(f, "it expires in {days} days"),
            CertificateAlarm::Overdue => f.write_str("its renewal is overdue"),
        }
    }
}

impl CertificateRow {
    pub fn status(&self, now: WallMs) -> CertificateStatus {
        match (self.not_after, self.order) {
            (Some(end), _) if end <= now => CertificateStatus::Expired,
            (Some(_), Some(_)) => CertificateStatus::Renewing,
            (Some(_), None) if self.last_error.is_some() => CertificateStatus::Failed,
            (Some(_), None) => CertificateStatus::Active,
            (None, Some(CaKind::Staging)) => CertificateStatus::Staging,
            (None, None) if self.attempts >= FAILED_AFTER => CertificateStatus::Failed,
            (None, _) => CertificateStatus::Pending,
        }
    }

    /// Returns the expiry warning at `now`, if any.
    pub fn alarm(&self, now: WallMs) -> Option<CertificateAlarm> {
        automatic_alarm(self.not_before?, self.not_after?, now)
    }
}

/// Returns the alarm of an automatic certificate. It expires soon in its last week or last tenth,
/// whichever is shorter. It is overdue once a quarter of the renewal period has passed.
fn automatic_alarm(begin: WallMs, end: WallMs, now: WallMs) -> Option<CertificateAlarm> {
    let life = end.0.saturating_sub(begin.0);
    let due = if life <= SHORT_LIFE { life / 2 } else { life / 3 };
    match end.0.saturating_sub(now.0) {
        0 => Some(CertificateAlarm::Expired),
        left if left <= (life / 10).min(7 * DAY) => {
            Some(CertificateAlarm::Ends { days: left / DAY })
        }
        left if left <= due / 4 * 3 => Some(CertificateAlarm::Overdue),
        _ => None,
    }
}

/// Returns the alarm of a user-supplied certificate, starting 30 days before it expires.
pub fn custom_certificate_alarm(end: WallMs, now: WallMs) -> Option<CertificateAlarm> {
    match end.0.saturating_sub(now.0) {
        0 => Some(CertificateAlarm::Expired),
        left => {
            let reached = CUSTOM_ALARM_DAYS.into_iter().find(|days| left <= days * DAY)?;
            Some(CertificateAlarm::Ends { days: reached.min(left.div_ceil(DAY)) })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(days: u64) -> WallMs {
        WallMs(days * DAY)
    }

    fn row(not_after: Option<u64>) -> CertificateRow {
        CertificateRow {
            not_before: not_after.map(|_| WallMs(0)),
            not_after: not_after.map(day),
            ..CertificateRow::default()
        }
    }

    #[test]
    fn the_status_follows_from_certificate_order_and_failure() {
        use CertificateStatus::{Active, Expired, Failed, Pending, Renewing, Staging};
        let failed = |attempts| Some(attempts);
        for (end, order, failure, status) in [
            (Some(9), None, None, Expired),
            (Some(9), Some(CaKind::Production), None, Expired),
            (Some(90), None, None, Active),
            (Some(90), Some(CaKind::Production), None, Renewing),
            (Some(90), Some(CaKind::Production), failed(1), Renewing),
            (Some(90), None, failed(1), Failed),
            (None, None, None, Pending),
            (None, Some(CaKind::Staging), None, Staging),
            (None, Some(CaKind::Production), failed(5), Pending),
            (None, None, failed(2), Pending),
            (None, None, failed(3), Failed),
        ] {
            let row = CertificateRow {
                order,
                attempts: failure.unwrap_or_default(),
                last_error: failure.map(|_| "no".to_owned()),
                ..row(end)
            };
            assert_eq!(row.status(day(10)), status, "{row:?}");
        }
    }

    #[test]
    fn an_automatic_certificate_is_overdue_before_it_expires() {
        use CertificateAlarm::{Ends, Expired, Overdue};
        for (life, at, alarm) in [
            (90, 60, None),
            (90, 67, None),
            (90, 68, Some(Overdue)),
            (90, 82, Some(Overdue)),
            (90, 83, Some(Ends { days: 7 })),
            (90, 89, Some(Ends { days: 1 })),
            (90, 90, Some(Expired)),
            (90, 99, Some(Expired)),
            (6, 3, None),
            (6, 4, Some(Overdue)),
        ] {
            assert_eq!(row(Some(life)).alarm(day(at)), alarm, "{life} days, day {at}");
        }
        assert_eq!(row(None).alarm(day(1)), None);
    }

    #[test]
    fn a_custom_certificate_raises_an_alarm_a_month_ahead() {
        use CertificateAlarm::{Ends, Expired};
        for (left, alarm) in [
            (31, None),
            (30, Some(Ends { days: 30 })),
            (29, Some(Ends { days: 29 })),
            (1, Some(Ends { days: 1 })),
            (0, Some(Expired)),
        ] {
            assert_eq!(custom_certificate_alarm(day(100), day(100 - left)), alarm, "{left} days");
        }
    }
}
