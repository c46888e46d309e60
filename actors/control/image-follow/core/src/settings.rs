//! The delays and limits of look-ups.

use jaco_model::Millis;
use std::time::Duration;

/// The shortest time between two look-ups of one tag at Docker Hub, which may count each as a pull.
pub(crate) const HUB_INTERVAL: Millis = Millis::secs(3_600);
/// The first part of an outage, in which [`HUB_INTERVAL`] delays no retry.
pub(crate) const NEW_OUTAGE: Millis = Millis::secs(60);
/// The time for which a registry is not asked after its first 429 that names no delay.
pub(crate) const RATE_LIMIT_FIRST_DELAY: Millis = Millis::secs(60);
/// The longest time for which a registry is not asked after a 429.
pub(crate) const RATE_LIMIT_DELAY: Millis = Millis::secs(3_600);
/// The first delay after a failed look-up.
pub(crate) const RETRY_MIN: Millis = Millis::secs(10);
/// The longest such delay.
pub(crate) const RETRY_MAX: Millis = Millis::secs(15 * 60);
/// A look-up without news is recorded only before a longer gap in its schedule. A new leader would
/// otherwise repeat the look-up of the night, and might update in the middle of the day.
pub(crate) const LONG_GAP: Millis = Millis::secs(3_600);

/// The longest sleep. Timers are monotonic, while cluster time slews and steps without notice.
pub(crate) const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay after a failed proposal.
pub(crate) const PROPOSAL_RETRY: Duration = Duration::from_secs(1);
