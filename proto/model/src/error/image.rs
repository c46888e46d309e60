//! The details about images and their pulls.

use crate::Fault;

/// The cause of an `image_pull_failed` error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullReason {
    /// Credentials are missing or wrong.
    Auth,
    /// No such image.
    NotFound,
    /// The registry could not be reached.
    Network,
    /// The registry asked for fewer requests.
    RateLimited,
    /// The image does not exist for this platform.
    NoPlatform,
    /// No space left.
    DiskFull,
}

impl PullReason {
    const ALL: [PullReason; 6] = [
        PullReason::Auth,
        PullReason::NotFound,
        PullReason::Network,
        PullReason::RateLimited,
        PullReason::NoPlatform,
        PullReason::DiskFull,
    ];

    /// The value of `details.reason`.
    pub const fn as_str(self) -> &'static str {
        match self {
            PullReason::Auth => "auth",
            PullReason::NotFound => "not_found",
            PullReason::Network => "network",
            PullReason::RateLimited => "rate_limited",
            PullReason::NoPlatform => "no_platform",
            PullReason::DiskFull => "disk_full",
        }
    }

    /// Returns true if the registry has not answered the question, and may do so later.
    pub const fn is_outage(self) -> bool {
        matches!(self, PullReason::Network | PullReason::RateLimited)
    }

    /// Returns true if retrying the same pull is not expected to help.
    pub const fn is_final(self) -> bool {
        matches!(self, PullReason::Auth | PullReason::NotFound | PullReason::NoPlatform)
    }
}

texts! {
    /// The reference of the image.
    "image": with_image, image;
}

impl Fault {
    #[must_use]
    pub fn with_pull_reason(self, reason: PullReason) -> Fault {
        self.with("reason", reason.as_str())
    }

    pub fn pull_reason(&self) -> Option<PullReason> {
        let word = self.reason()?;
        PullReason::ALL.into_iter().find(|reason| reason.as_str() == word)
    }

    /// Adds the delay that a registry has asked for.
    #[must_use]
    pub fn with_retry_after_ms(self, value: u64) -> Fault {
        self.with("retry_after_ms", value)
    }

    pub fn retry_after_ms(&self) -> Option<u64> {
        self.detail("retry_after_ms")?.parse().ok()
    }
}
