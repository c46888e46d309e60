//! [`PostgresStart`]: keeps a PostgreSQL without a health check from being ready while it listens, but
//! still refuses every login. One such refusal makes PgBouncer fail all its clients for 15 s.
//!
//! The wait never fails a start, because a standby without `hot_standby` refuses logins for good.

use super::port_readiness::{longest_wait, poll_interval};
use super::probe::Target;
use crate::Effect;
use crate::operations::Operations;
use jaco_kit_core::{Mono, OpId};
use jaco_model::database::Database;
use jaco_model::spec::{NetworkMode, ServiceSpec};
use std::collections::BTreeSet;

/// The questions to one run of a container's process.
#[derive(Debug, Default)]
pub(super) struct PostgresStart {
    started: Mono,
    gives_up_at: Mono,
    step: Step,
}

/// | step | transitions |
/// |---|---|
/// | `AwaitsPort` | the server's port is open → `Due` |
/// | `Due` | its time has come → `Asked` |
/// | `Asked` | the server is still starting → `Due`; any other result → `Over` |
///
/// Each step leads to `Over` once the wait is given up, or the process is ready or has a check.
#[derive(Clone, Copy, Debug, Default)]
enum Step {
    #[default]
    Over,
    AwaitsPort,
    Due {
        port: u16,
        at: Mono,
    },
    Asked {
        port: u16,
        op: OpId,
    },
}

impl PostgresStart {
    pub(super) fn start(service: &ServiceSpec, now: Mono) -> PostgresStart {
        let container = &service.container;
        // In a shared namespace, the port may belong to another server.
        if Database::of_server(container) != Some(Database::Postgres)
            || container.network_mode != NetworkMode::Networks
        {
            return PostgresStart::default();
        }
        let gives_up_at = now.plus(longest_wait(service));
        PostgresStart { started: now, gives_up_at, step: Step::AwaitsPort }
    }

    /// Takes the server's port from all that are open in the container.
    pub(super) fn ports_listed(&mut self, open: &BTreeSet<u16>, now: Mono) {
        if matches!(self.step, Step::AwaitsPort)
            && let Some(port) = server_port(open)
        {
            self.step = Step::Due { port, at: now };
        }
    }

    /// Asks the server if a question is due.
    pub(super) fn poll(&mut self, now: Mono, target: Target<'_>, ops: &mut Operations) {
        if now >= self.gives_up_at {
            self.end();
        }
        if let Step::Due { port, at } = self.step
            && at <= now
        {
            let ask = |op| Effect::PingPostgres { op, address: target.address.to_owned(), port };
            self.step = Step::Asked { port, op: ops.issue_for(target.instance, ask) };
        }
    }

    /// Records an answer, if `op` is the question in flight.
    pub(super) fn answered(&mut self, op: OpId, has_started: bool, now: Mono) {
        let Step::Asked { port, op: awaited } = self.step else { return };
        if awaited != op {
            return;
        }
        self.step = if has_started {
            Step::Over
        } else {
            Step::Due { port, at: now.plus(poll_interval(now.since(self.started), true)) }
        };
    }

    pub(super) fn end(&mut self) {
        self.step = Step::Over;
    }

    /// Returns true while the server listens, and may be refusing logins.
    pub(super) fn is_starting(&self) -> bool {
        matches!(self.step, Step::Due { .. } | Step::Asked { .. })
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        match self.step {
            Step::Due { at, .. } => Some(at.min(self.gives_up_at)),
            Step::Asked { .. } => Some(self.gives_up_at),
            Step::Over | Step::AwaitsPort => None,
        }
    }
}

/// Returns the default port if that is open, or else the only open one.
fn server_port(open: &BTreeSet<u16>) -> Option<u16> {
    if open.len() == 1 {
        return open.first().copied();
    }
    Database::Postgres.ports().iter().copied().find(|port| open.contains(port))
}
