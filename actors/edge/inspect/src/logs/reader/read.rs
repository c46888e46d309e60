//! [`Read`]: one request of a reader, which ends when the state says that no answer can come.

use super::{LogSubject, RETRY_EVERY, Reach};
use crate::logs::{LogEntries, LogEntry};
use futures_util::StreamExt;
use jaco_model::{ErrorCode, Fault};
use tokio::sync::watch;
use tokio::time::timeout;

/// One read of a log. A connection to a dead host or a frozen engine stays open, so a silent read is
/// checked against the state.
pub(super) struct Read {
    pub(super) entries: LogEntries,
    pub(super) subject: watch::Receiver<LogSubject>,
    /// The run that a followed read began in.
    pub(super) opened: Option<Run>,
    /// The read was given up, because its run is over.
    pub(super) is_outdated: bool,
}

impl Read {
    pub(super) async fn next(&mut self) -> Result<Option<LogEntry>, Fault> {
        loop {
            if let Ok(entry) = timeout(RETRY_EVERY, self.entries.next()).await {
                return entry.transpose();
            }
            let subject = self.subject.borrow();
            subject.reach.check(&subject.host)?;
            if subject.reach == Reach::LacksEngine {
                let message = format!("{}: the Docker Engine does not answer", subject.host);
                return Err(Fault::new(ErrorCode::DockerError, message));
            }
            if self.opened.as_ref().is_some_and(|run| *run != Run::of(&subject)) {
                self.is_outdated = true;
                return Ok(None);
            }
        }
    }
}

/// The part of a subject whose change ends a followed read.
#[derive(PartialEq, Eq)]
pub(super) struct Run {
    restarts: u32,
    is_over: bool,
}

impl Run {
    pub(super) fn of(subject: &LogSubject) -> Run {
        Run {
            restarts: subject.instance.status.restarts,
            is_over: subject.is_gone || subject.is_last,
        }
    }
}
