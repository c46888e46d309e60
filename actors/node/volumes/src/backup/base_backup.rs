//! The server's side of a backup with `capture: postgres`, through a WAL receiver of its own (ADR 0101).

use crate::agent::unexpected;
use crate::volumes::Volumes;
use crate::wal_receiver::{BackupSession, Checks, Server, WalReceiver, WalReceiverUse};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault};
use jaco_state::DataGroup;
use jaco_wire::agent::{Answer, BackupEnd, BaseBackupWal, Request, ServerRun, WalReceiverObstacle};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

/// The longest wait for a server that is starting, or that a standby has paused.
const READY_WITHIN: Duration = Duration::from_mins(1);

const CHECK_EVERY: Duration = Duration::from_millis(250);

/// A base backup in progress. Dropping it lets the server reuse its WAL.
#[derive(Default)]
pub(super) struct BaseBackup(Mutex<Option<Begun>>);

/// The files that a base backup must give one instant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BaseBackupOf {
    Group,
    Server,
}

struct Begun {
    run: ServerRun,
    session: BackupSession,
    checks: Checks,
    _wal_receiver: WalReceiver,
}

impl BaseBackup {
    /// Answers [`Request::BeginBaseBackup`]. After [`Answer::Missing`], the agent asks for a pause.
    pub(super) async fn begin(
        &self,
        volumes: &Volumes,
        group: &DataGroup,
        subject: BaseBackupOf,
    ) -> Result<Answer, Fault> {
        let server = match Server::find(volumes, group).await {
            Err(WalReceiverObstacle::NoServer) => return Ok(Answer::Missing),
            found => found.map_err(hindered)?,
        };
        // An apply refuses other writers, but cannot see the volumes of their images. Only a pause
        // gives their files the instant of the database.
        if subject == BaseBackupOf::Group
            && volumes.state().has_other_writers(group, &server.instance.service)
        {
            return Ok(Answer::Missing);
        }
        let wal_receiver =
            WalReceiver::start(volumes, &server, WalReceiverUse::Backup).await.map_err(hindered)?;
        let mut checks = wal_receiver.watch().await.map_err(hindered)?;
        let run = timeout(READY_WITHIN, ready_run(&mut checks)).await;
        let run = run.unwrap_or(Err(WalReceiverObstacle::NotReady)).map_err(hindered)?;
        let session = wal_receiver.begin_backup(run).await.map_err(hindered)?;
        *self.0.lock().await = Some(Begun { run, session, checks, _wal_receiver: wal_receiver });
        Ok(Answer::Done)
    }

    pub(super) async fn end(&self) -> Result<BaseBackupWal, Fault> {
        let Some(Begun { run, session, .. }) = &mut *self.0.lock().await else {
            return Err(unexpected(&Request::EndBaseBackup));
        };
        let BackupEnd { end, label } = session.end().await.map_err(interrupted)?;
        Ok(BaseBackupWal { run: *run, start: session.start, end, label })
    }

    pub(super) async fn release_wal(&self) {
        *self.0.lock().await = None;
    }

    /// Completes when the kept WAL has taken half of the room, as it may with a target that hangs,
    /// or exceeds `bytes_max`.
    pub(super) async fn until_wal_is_too_long(&self, bytes_max: u64) -> Fault {
        loop {
            sleep(CHECK_EVERY).await;
            if let Some(Begun { session, checks, .. }) = &mut *self.0.lock().await
                && let Ok(Ok(check)) = timeout(CHECK_EVERY, checks.next()).await
                && check.written.saturating_sub(session.start) > check.free_bytes.min(bytes_max)
            {
                return wal_too_long();
            }
        }
    }
}

async fn ready_run(checks: &mut Checks) -> Result<ServerRun, WalReceiverObstacle> {
    loop {
        match checks.next().await {
            Err(WalReceiverObstacle::NotReady) => {}
            checked => return checked.map(|check| check.run),
        }
    }
}

/// Adds `capture: postgres` to the remedies for a long pause, if the user can change to it.
pub(super) fn with_advice(fault: Fault, capture: &Capture) -> Fault {
    if fault.code != ErrorCode::PauseTooLong || *capture == Capture::Postgres {
        return fault;
    }
    let Some(remedies) = fault.detail("hint") else { return fault };
    let hint = format!("for PostgreSQL, use `capture: postgres`; otherwise {remedies}");
    fault.with("hint", hint)
}

fn hindered(obstacle: WalReceiverObstacle) -> Fault {
    Fault::new(
        ErrorCode::BackupFailed,
        format!("`capture: postgres` has failed, because {obstacle}"),
    )
    .with("hint", "`capture: pause` needs nothing of the server")
}

fn interrupted(obstacle: WalReceiverObstacle) -> Fault {
    if obstacle != WalReceiverObstacle::NotReady {
        return hindered(obstacle);
    }
    Fault::new(ErrorCode::BackupFailed, "PostgreSQL has ended the session of the backup")
        .with("hint", "try again; if the server has not stopped, raise `max_slot_wal_keep_size`")
}

fn wal_too_long() -> Fault {
    let message = "the WAL that PostgreSQL keeps for the backup has outgrown its room on the disk";
    Fault::new(ErrorCode::NoSpace, message)
        .with("hint", "check the target, make room on the node, or back up at a quieter time")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_base_backup_is_advised_only_for_a_long_pause_that_it_can_replace() {
        let is_advised = |code, capture| {
            let fault = Fault::new(code, "it failed").with("hint", "raise `max_pause`");
            with_advice(fault.clone(), &capture) != fault
        };
        assert!(is_advised(ErrorCode::PauseTooLong, Capture::default()));
        assert!(!is_advised(ErrorCode::PauseTooLong, Capture::Postgres));
        assert!(!is_advised(ErrorCode::NoSpace, Capture::default()));
    }
}
