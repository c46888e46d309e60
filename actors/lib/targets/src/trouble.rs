//! [`Trouble`]: the failures of any kind of target, their faults, and the retries of transient ones.

use jaco_kit::Stopwatch;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{PAYLOAD_MAX, StoreRequest};
use std::fmt::Display;
use std::time::Duration;

const RETRY_PAUSES: [Duration; 3] =
    [Duration::from_millis(200), Duration::from_secs(1), Duration::from_secs(4)];

/// After this time, a request that was repeated once is given up.
const RETRY_WINDOW: Duration = Duration::from_secs(45);

/// The failure of one request.
#[derive(Debug)]
pub(crate) struct Trouble {
    pub(crate) kind: Kind,
    cause: String,
}

/// The kinds of failure that have different remedies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// No answer, or one that asks for another attempt. Only this kind is retried.
    Away,
    Full,
    /// The login lacks a permission, or the file system is read-only.
    Denied,
    LoginRefused,
    HostKey,
    Certificate,
    /// The bucket or the root directory does not exist.
    Missing,
    /// A file is shorter than the requested range, or larger than a payload.
    Damaged,
    Other,
}

impl Kind {
    pub(crate) fn because(self, cause: impl Display) -> Trouble {
        Trouble { kind: self, cause: cause.to_string() }
    }
}

impl Trouble {
    pub(crate) fn too_short() -> Trouble {
        Kind::Damaged.because("the file is shorter than expected")
    }

    /// Returns the fault of `request`, or of opening the target, at `place`.
    pub(crate) fn fault(self, place: &dyn Display, request: Option<&StoreRequest>) -> Fault {
        use ErrorCode::{NoSpace, TargetMissing, TargetUnavailable};
        let (action, is_change) = match request {
            None => ("open".to_owned(), false),
            Some(StoreRequest::Read { path, .. }) => (format!("read {path} in"), false),
            Some(StoreRequest::List { directory }) => (format!("list {directory}/ in"), false),
            Some(StoreRequest::Write { path }) => (format!("write {path} in"), true),
            Some(StoreRequest::Remove { path }) => (format!("remove {path} in"), true),
        };
        let (code, reason, hint) = match self.kind {
            Kind::Away => (TargetUnavailable, "away", "check the server and the network to it"),
            Kind::Full => (
                NoSpace,
                "full",
                "make room in the target; backups are forgotten only after a success",
            ),
            Kind::Denied if is_change => {
                (TargetUnavailable, "read_only", "let the login write and delete in the target")
            }
            Kind::Denied => (TargetUnavailable, "denied", "let the login read and list the target"),
            Kind::LoginRefused => (TargetUnavailable, "login", "give valid credentials"),
            Kind::HostKey => (
                TargetUnavailable,
                "host_key",
                "if the server's key was replaced on purpose, give the new one with --host-key",
            ),
            Kind::Certificate => (
                TargetUnavailable,
                "certificate",
                "the certificate must name the endpoint's host; add a private CA to the trusted \
                 roots of each node",
            ),
            Kind::Missing => (
                TargetMissing,
                "missing",
                "check the URL; JACO creates no bucket or root directory",
            ),
            Kind::Damaged => (TargetUnavailable, "damaged", "check the target's storage"),
            Kind::Other => (TargetUnavailable, "failed", "check the URL and the server's log"),
        };
        let message = format!("cannot {action} {place}: {}", self.cause);
        Fault::new(code, message).with("reason", reason).with("hint", hint)
    }
}

/// Returns the offset and the length to read from a file of `size` bytes.
pub(crate) fn extent(range: Option<(u64, u64)>, size: u64) -> Result<(u64, usize), Trouble> {
    let (offset, length) = range.unwrap_or((0, size));
    if offset.saturating_add(length) > size {
        return Err(Trouble::too_short());
    }
    if length > PAYLOAD_MAX as u64 {
        return Err(Kind::Damaged.because(format!("the file is larger than {PAYLOAD_MAX} bytes")));
    }
    Ok((offset, length as usize))
}

/// Repeats an attempt a few times while the server is away. Every request may be repeated.
pub(crate) async fn retrying<T, F: Future<Output = Result<T, Trouble>>>(
    attempt: impl Fn() -> F,
) -> Result<T, Trouble> {
    let stopwatch = Stopwatch::start();
    for (repeats, pause) in RETRY_PAUSES.into_iter().enumerate() {
        let outcome = attempt().await;
        let is_away = outcome.as_ref().is_err_and(|trouble| trouble.kind == Kind::Away);
        let is_given_up = repeats > 0 && stopwatch.elapsed() > RETRY_WINDOW;
        if !is_away || is_given_up {
            return outcome;
        }
        tokio::time::sleep(pause).await;
    }
    attempt().await
}
