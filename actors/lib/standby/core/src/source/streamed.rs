//! The scan of a group with `sync`, whose PostgreSQL streams its WAL to the standby (ADR 0101).
//!
//! The WAL receiver has a connection to the server, so the data directory needs no pause. It is
//! copied as a **base backup**:
//!
//! 1. The daemon has the WAL receiver call `pg_backup_start`.
//! 2. The changed blocks are sent while the server writes. Replaying the WAL repairs torn pages.
//! 3. After `pg_backup_stop`, the daemon waits until the standby has the WAL up to there.
//! 4. The recovery point gets its `backup_label`, and is sealed.
//!
//! Later base backups keep the replay at a promotion short. Between them, recovery points have only
//! what the WAL lacks: the server's configuration, and the files beside the database. They have no
//! cut-off LSN, because `sync` gives up no commit. So those files may be older than the rows.
//!
//! If those files keep changing, their writers are paused. That includes the server if it mounts a
//! volume in which one of them has changed.

use super::capture::{self, Reading};
use super::connection::Moment;
use super::host::{missing_answer, parts_at};
use super::{Scan, SourceAgent, SourceHost};
use crate::{InjectedBug, is_injected};
use jaco_model::Fault;
use jaco_postgres::files::{PID, VERSION};
use jaco_refresh::{Database, DatabaseStamps, Listing, Need, Scope, Selection};
use jaco_wal::{Layout, Obstacle, StreamedPoint};
use jaco_wire::agent::{Answer, Finding, Request, WalState, WalStream};

/// Returns `None` if the scan must be a plain one, as without `sync`.
pub(super) async fn refresh(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &mut Scan<'_>,
) -> Result<Option<(Finding, WalState)>, Fault> {
    let Some(stream) = scan.order.stream else { return Ok(None) };
    if let WalStream::Flowing { run, has_point, is_base_backup_due } = stream
        && let Some(layout) = running_layout(agent, run)?
    {
        agent.shipper.suspend()?;
        let obstacle = if has_point { None } else { Some(Obstacle::AwaitsPoint.to_string()) };
        let wal = WalState { is_point_due: false, obstacle };
        let mut streamed =
            StreamedScan { agent, scan, run, database: layout.database(), layout, wal };
        let finding = streamed.perform(has_point, is_base_backup_due).await?;
        return Ok(Some((finding, streamed.wal)));
    }
    // The stream could not continue a plain point, so the daemon must agree. It is told which parts
    // have the file that `initdb` writes first.
    let host = agent.host;
    let of_server = parts_at(host, Listing::of(host.files())?.parts_with_name(VERSION));
    if let Answer::Done = host.call(Request::PlainPoint(of_server)).await? {
        return Ok(None);
    }
    agent.shipper.suspend()?;
    let obstacle = Some("its stream has not begun".to_owned());
    Ok(Some((Finding::Busy, WalState { is_point_due: false, obstacle })))
}

/// Returns `None` for a server that has stopped, or has files outside the group.
fn running_layout(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    run: u64,
) -> Result<Option<Layout>, Fault> {
    let known = &mut agent.earlier.streamed_layout;
    if known.as_ref().is_none_or(|(of_run, _)| *of_run != run) {
        *known = agent.host.find_layout().ok().map(|layout| (run, layout));
    }
    let Some((_, layout)) = known else { return Ok(None) };
    let is_running = agent.host.files().open(&layout.database().entry(PID))?.is_some();
    Ok(is_running.then(|| layout.clone()))
}

/// One scan while the WAL of the server's run `run` is streamed.
struct StreamedScan<'a, 'host, 'order, Host> {
    agent: &'a mut SourceAgent<'host, Host>,
    scan: &'a mut Scan<'order>,
    run: u64,
    layout: Layout,
    database: Database,
    /// The state that the daemon gets with the report.
    wal: WalState,
}

impl<Host: SourceHost> StreamedScan<'_, '_, '_, Host> {
    async fn perform(&mut self, has_point: bool, is_backup_due: bool) -> Result<Finding, Fault> {
        let host = self.agent.host;
        let standby = &mut self.agent.standby;
        let files = Selection::for_base_backup(host.files(), &self.database);
        host.reset_flush_counts();
        if standby.needs_filling() {
            return standby.fill(&files, self.scan.order.now).await;
        }
        if has_point {
            standby.greet_again().await?;
        }
        let listing_began = host.uptime();
        let listing = Listing::of(&files)?;
        let need = standby.side.need(&listing, &self.database)?;
        self.agent.earlier.record_listing(host.uptime() - listing_began);
        host.yield_now().await;

        self.wal.is_point_due = need >= Need::Database;
        if !is_backup_due {
            if !has_point || self.wal.is_point_due {
                return Ok(Finding::Busy);
            }
            if need == Need::Nothing || is_injected(InjectedBug::UnsentUploads) {
                return standby.confirm(Scope::OutsideWal, self.scan.start).await;
            }
        }
        self.scan.prepare_once(standby).await?;
        let outcome = if is_backup_due {
            self.send_point_with_base_backup(&listing, need).await
        } else {
            self.send_file_point(&listing).await
        };
        self.agent.standby.finish_point(outcome).await
    }

    async fn send_file_point(&mut self, listing: &Listing) -> Result<Finding, Fault> {
        let Some((instant, finding)) = self.send_other_files(listing).await? else {
            return Ok(Finding::Busy);
        };
        let SourceAgent { host, standby, .. } = &mut *self.agent;
        standby.side.send_configuration(listing, &self.database, host.files(), host.pipe())?;
        standby.seal(instant, None, None)?;
        Ok(finding)
    }

    /// Returns the finding about the files beside the database. If the standby has those of an earlier
    /// point, the base backup goes on without them, so that busy uploads cannot prevent sync.
    async fn send_point_with_base_backup(
        &mut self,
        listing: &Listing,
        need: Need,
    ) -> Result<Finding, Fault> {
        let (instant, finding) = match self.send_other_files(listing).await {
            Ok(Some(sent)) => sent,
            unsent if need == Need::All => return unsent.map(|_| Finding::Busy),
            Ok(None) => (self.scan.start, Finding::Busy),
            Err(fault) => {
                self.agent.standby.abort()?;
                (self.scan.start, Finding::Failed(fault))
            }
        };
        if self.agent.standby.side.has_aborted() {
            self.agent.standby.prepare(self.scan.order.now).await?;
        }
        self.scan.stop_meter(self.agent.host);
        let point = self.send_base_backup().await?;
        self.agent.standby.seal(instant, Some(point.name()), None)?;
        self.wal = WalState::default();
        Ok(finding)
    }

    async fn send_base_backup(&mut self) -> Result<StreamedPoint, Fault> {
        let host = self.agent.host;
        let side = &mut self.agent.standby.side;
        let stamps = DatabaseStamps::of(host.files(), &self.database)?;
        host.call(Request::BeginBaseBackup).await?;
        host.yield_now().await;
        let backup = side.send_database(&self.database, host.files(), host.pipe())?;
        host.yield_now().await;
        stamps.check_unmoved(host.files(), &self.database)?;
        let Answer::BaseBackup(wal) = host.call(Request::EndBaseBackup).await? else {
            return Err(missing_answer("backup label"));
        };
        side.send_label(backup, wal.label.as_bytes(), host.pipe())?;
        Ok(StreamedPoint::new(self.run, wal.start, wal.end, &self.layout))
    }

    /// Sends the files beside the database. Returns `None` if they keep changing, and no capture is
    /// allowed.
    async fn send_other_files(
        &mut self,
        listing: &Listing,
    ) -> Result<Option<(Moment, Finding)>, Fault> {
        let database = &self.database;
        let others = listing.only(|path| !database.contains(path));
        self.agent.standby.side.set_aside(database)?;
        let candidate = self.agent.standby.side.begin_quiescent(others, &[])?;
        let reading =
            capture::read_point(self.agent, self.scan, Some(candidate), Some(database)).await;
        self.agent.standby.side.take_back();
        Ok(match reading? {
            // The standby now lacks only changes that the WAL has. `Quiescent` would claim all files.
            Reading::Sent { instant, finding: Finding::Quiescent } => {
                Some((instant, Finding::CoveredByWal))
            }
            Reading::Sent { instant, finding } => Some((instant, finding)),
            Reading::Equal | Reading::Changing => None,
        })
    }
}
