//! Reads a recovery point of files that keep changing, in the way that the group's `capture` names.

use super::connection::Moment;
use super::pause::{self, MAKE_ROOM_ON_SOURCE};
use super::quiescent::{self, Attempted, Omitted};
use super::{Scan, SourceAgent, SourceHost};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_refresh::{Database, QuiescentPoint, data_directory_of};
use jaco_wire::agent::Finding;

/// The result of reading a recovery point.
pub(super) enum Reading {
    /// The standby has all but the seal. The finding holds once it has applied the point.
    Sent { instant: Moment, finding: Finding },
    /// The standby already has all files.
    Equal,
    /// The files keep changing, and no capture is allowed.
    Changing,
}

/// Sends the quiescent candidate, or else captures the files. Both omit a `streamed` database.
pub(super) async fn read_point(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &mut Scan<'_>,
    candidate: Option<QuiescentPoint>,
    streamed: Option<&Database>,
) -> Result<Reading, Fault> {
    let omitted = streamed.map_or(Omitted::Nothing, Omitted::Streamed);
    if let Some(point) = candidate
        && let Attempted::Sent { .. } = quiescent::attempt(agent, scan, point, omitted).await?
    {
        return Ok(Reading::Sent { instant: scan.start, finding: Finding::Quiescent });
    }
    let Some(capture) = &scan.order.capture else { return Ok(Reading::Changing) };
    scan.stop_meter(agent.host);
    // An attempt that had sent much was aborted, and the index with it.
    if agent.standby.side.is_unprepared(scan.order.now) {
        agent.standby.prepare(scan.order.now).await?;
        if let Some(database) = streamed {
            agent.standby.side.set_aside(database)?;
        }
    }
    let reading = match capture {
        Capture::Pause { max_pause } | Capture::Stop { max_pause } => {
            pause::read(agent, scan, *max_pause, streamed).await
        }
        Capture::Postgres => pause::read(agent, scan, Capture::MAX_PAUSE, streamed).await,
        Capture::Live => read_live(agent, scan.start),
        Capture::Tar { into, .. } => read_tar(agent, scan.start, into),
    };
    agent.host.yield_now().await;
    reading.map_err(for_standby)
}

fn read_live(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    start: Moment,
) -> Result<Reading, Fault> {
    let files = agent.host.files();
    files.list(&mut |listed| match data_directory_of(&listed.path) {
        Some(_) => Err(postgres_read_live()),
        None => Ok(()),
    })?;
    agent.standby.side.send_live(files, agent.host.pipe())?;
    Ok(Reading::Sent { instant: start, finding: Finding::Captured { held: Millis(0) } })
}

fn read_tar(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    start: Moment,
    into: &str,
) -> Result<Reading, Fault> {
    let began = agent.host.uptime();
    let files = agent.host.read_tar(into)?;
    let held = Millis::from(agent.host.uptime() - began);
    agent.standby.side.send_live(&*files, agent.host.pipe())?;
    Ok(Reading::Sent { instant: start, finding: Finding::Captured { held } })
}

/// Replaces the code and the advice of a fault that a capture shares with a backup.
fn for_standby(fault: Fault) -> Fault {
    match fault.code {
        ErrorCode::NoSpace => fault.with("hint", MAKE_ROOM_ON_SOURCE),
        ErrorCode::BackupFailed => Fault { code: ErrorCode::StorageFailed, ..fault },
        _ => fault,
    }
}

fn postgres_read_live() -> Fault {
    let message = "the volume has the files of PostgreSQL, which `capture: live` would copy in a \
                   state that is corrupt";
    Fault::new(ErrorCode::ValidationFailed, message).with("hint", "use `capture: pause`")
}
