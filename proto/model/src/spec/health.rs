//! Docker healthchecks, and readiness and liveness probes.

use crate::Millis;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Docker's healthcheck. `None` in a field keeps the image's value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Healthcheck {
    pub test: HealthcheckTest,
    /// Time between checks.
    pub interval: Option<Millis>,
    /// Timeout of one check.
    pub timeout: Option<Millis>,
    /// Consecutive failures after which the container is unhealthy.
    pub retries: Option<u32>,
    /// Time after start in which failures do not count.
    pub start_period: Option<Millis>,
    /// Time between checks during the start period (engine API 1.44 and later).
    pub start_interval: Option<Millis>,
}

/// The command of a healthcheck.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "command")]
pub enum HealthcheckTest {
    /// The image's own test.
    Inherit,
    /// No check at all, not even the image's.
    Disabled,
    /// A program and its arguments.
    Command(Vec<String>),
    /// A command line for the image's shell.
    Shell(String),
}

/// The probes that the node runs itself, independently of Docker's healthcheck.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeSpec {
    /// Decides whether the replica is ready.
    pub readiness: Option<Probe>,
    /// Decides whether the replica is restarted.
    pub liveness: Option<Probe>,
}

/// One probe with its timing and thresholds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub check: ProbeCheck,
    /// Time between checks once ready.
    pub interval: Millis,
    /// Time between checks before the first success.
    pub start_interval: Millis,
    /// Timeout of one check.
    pub timeout: Millis,
    /// Consecutive failures after which the replica is degraded.
    pub failure_threshold: u32,
    /// Consecutive successes after which the replica is ready.
    pub success_threshold: u32,
    /// Time after start in which failures do not count.
    pub start_period: Millis,
}

/// The check that a probe performs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum ProbeCheck {
    /// An HTTP request whose status must fall into a range.
    Http(HttpProbe),
    /// A TCP connection attempt.
    Tcp {
        /// Port in the container.
        port: u16,
    },
    /// The gRPC health protocol.
    Grpc {
        /// Port in the container.
        port: u16,
        /// Service name; empty is the whole server.
        service: String,
    },
    /// A command in the container that must exit with 0.
    Exec {
        /// Program and arguments.
        command: Vec<String>,
    },
}

/// An HTTP request to the replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpProbe {
    /// Port in the container.
    pub port: u16,
    /// Path and query.
    pub path: String,
    /// Use TLS, without verifying the certificate.
    pub https: bool,
    /// `Host` header.
    pub host: String,
    /// Additional request headers.
    pub headers: BTreeMap<String, String>,
    /// Lowest accepted status.
    pub status_min: u16,
    /// Highest accepted status.
    pub status_max: u16,
}

/// Returns the time within which a check must first pass: the start period, all retries and a
/// margin of 30 s. Unset values use Docker's defaults.
pub fn check_limit(
    start_period: Option<Millis>,
    interval: Option<Millis>,
    retries: Option<u32>,
) -> Millis {
    let tries = interval.unwrap_or(Millis::secs(30)).0.saturating_mul(retries.unwrap_or(3).into());
    Millis(start_period.unwrap_or_default().0.saturating_add(tries).saturating_add(30_000))
}

/// The default start limit: long enough for the slowest check to pass, and never under a minute.
pub fn default_start_limit(healthcheck: Option<&Healthcheck>, probe: Option<&ProbeSpec>) -> Millis {
    let active = healthcheck.filter(|check| check.test != HealthcheckTest::Disabled);
    let docker = active.map(|check| check_limit(check.start_period, check.interval, check.retries));
    let readiness = probe.and_then(|probe| probe.readiness.as_ref());
    let native = readiness.map(|probe| {
        check_limit(Some(probe.start_period), Some(probe.interval), Some(probe.failure_threshold))
    });
    [docker, native].into_iter().flatten().fold(Millis::secs(60), Millis::max)
}
