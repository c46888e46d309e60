//! The scan of a group whose WAL is not streamed: it lacks `sync`, or its server has ended or cannot
//! have a stream.
//!
//! A **full** recovery point has all files. If they include a running PostgreSQL, its WAL is shipped
//! from then on. The data directory then needs a further point only if the WAL has grown long, or
//! does not record a change, such as the drop of a replication slot.
//!
//! The files beside the database, such as uploads, then get **file points** of their own. These use no
//! pause, so files that keep changing fall back to a full point under one.
//!
//! By default a promotion replays all WAL, so rows may refer to files that the standby lacks. A
//! project's group avoids that. Each file point has a **cut-off LSN**: the end of the WAL at its
//! instant. The WAL up to there is sent before the seal, and the promotion stops the replay there,
//! unless that would give up more than `max_age` of commits (ADR 0094).

use super::capture::{self, Reading};
use super::quiescent::{self, Attempted, Omitted};
use super::{Scan, SourceAgent, SourceHost};
use crate::{InjectedBug, is_injected};
use jaco_model::Fault;
use jaco_postgres::files::CONTROL_NAME;
use jaco_refresh::{Comparison, EntryPath, Listing, QuiescentPoint, Scope};
use jaco_wire::agent::{Finding, WalCutoff};

/// The files at the start of a scan.
struct Survey {
    /// `None` while the group may only be read under a capture.
    listing: Option<Listing>,
    /// The directories whose changes the shipped WAL has.
    covered: Vec<EntryPath>,
    /// The files keep changing, and no capture is allowed.
    is_point_unlikely: bool,
}

pub(super) async fn refresh(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &mut Scan<'_>,
) -> Result<Finding, Fault> {
    let host = agent.host;
    let order = scan.order;
    let covered = agent.shipper.begin_scan(scan.start);
    // It is read first: files that the listing finds unchanged were the same at this instant.
    let cutoff = agent.shipper.cutoff();
    let listing_began = host.uptime();
    let listing = if order.is_quiescent_allowed { Some(Listing::of(host.files())?) } else { None };
    let comparison = match &listing {
        Some(listing) => agent.standby.side.compare_listed(listing, &covered)?,
        None => Comparison::Changing,
    };
    agent.earlier.record_listing(host.uptime() - listing_began);
    host.yield_now().await;

    let is_point_unlikely = comparison == Comparison::Changing && order.capture.is_none();
    if agent.standby.needs_filling() || (is_point_unlikely && !agent.standby.side.is_whole()) {
        drop(listing);
        return agent.standby.fill(host.files(), order.now).await;
    }
    match comparison {
        Comparison::Equal if !order.is_forced => {
            agent.standby.confirm(Scope::All, scan.start).await
        }
        Comparison::CoveredByWal if !order.is_forced => confirm_files(agent, scan, cutoff).await,
        _ if is_point_unlikely && listing.is_none() => Ok(Finding::Busy),
        _ => make_point(agent, scan, Survey { listing, covered, is_point_unlikely }).await,
    }
}

/// Moves the cut-off LSN of unchanged files forward, so that a promotion keeps the later commits.
async fn confirm_files(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &Scan<'_>,
    cutoff: Option<WalCutoff>,
) -> Result<Finding, Fault> {
    match cutoff {
        Some(cutoff) if agent.shipper.ship_up_to(cutoff)? => {
            agent.standby.confirm_with_cutoff(cutoff, scan.start).await
        }
        _ => Ok(Finding::Busy),
    }
}

/// Makes a file point if that is enough and succeeds, and otherwise a full one.
async fn make_point(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &mut Scan<'_>,
    Survey { listing, covered, is_point_unlikely }: Survey,
) -> Result<Finding, Fault> {
    scan.prepare_once(&mut agent.standby).await?;
    let has_control_file = listing.as_ref().is_none_or(|listing| listing.has_name(CONTROL_NAME));
    let omitted: &[EntryPath] = if scan.order.is_forced { &[] } else { &covered };
    let mut candidate =
        listing.map(|listing| agent.standby.side.begin_quiescent(listing, omitted)).transpose()?;
    if let Some(point) = candidate.take_if(|point| point.is_files_only()) {
        let outcome = send_file_point(agent, scan, point, &covered).await;
        let needs_capture = outcome == Ok(Finding::Busy) && scan.order.capture.is_some();
        if !needs_capture {
            return agent.standby.finish_point(outcome).await;
        }
    }

    let wal = agent.shipper.state();
    let has_server = !covered.is_empty() || wal.is_point_due;
    // Each attempt at a full point runs `pg_controldata` in the server's container.
    if has_server && is_point_unlikely {
        return Ok(Finding::Busy);
    }
    scan.has_asked_server = has_server;
    let finding = make_full_point(agent, scan, candidate).await?;
    if wal.is_point_due && finding == Finding::Busy {
        // Shipping has ended with its failed first point. It begins anew, because only its demand for
        // a point makes the daemon order a pause.
        agent.shipper.begin_scan(scan.start);
    }
    // The shipper lists the files again after each point, which only PostgreSQL is worth.
    let concerns_wal = has_control_file || has_server || wal.obstacle.is_some();
    if concerns_wal && matches!(finding, Finding::Quiescent | Finding::Captured { .. }) {
        agent.shipper.point_arrived();
    }
    Ok(finding)
}

async fn send_file_point(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &mut Scan<'_>,
    point: QuiescentPoint,
    covered: &[EntryPath],
) -> Result<Finding, Fault> {
    let attempted = quiescent::attempt(agent, scan, point, Omitted::Shipped(covered)).await?;
    let Attempted::Sent { cutoff } = attempted else { return Ok(Finding::Busy) };
    let has_wal = match cutoff {
        Some(_) if is_injected(InjectedBug::SealBeforeWal) => true,
        Some(cutoff) => agent.shipper.ship_up_to(cutoff)?,
        None => false,
    };
    if !has_wal {
        agent.standby.abort()?;
        return Ok(Finding::Busy);
    }
    agent.shipper.between_batches(|| agent.standby.seal(scan.start, None, cutoff))?;
    Ok(Finding::CoveredByWal)
}

async fn make_full_point(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &mut Scan<'_>,
    candidate: Option<QuiescentPoint>,
) -> Result<Finding, Fault> {
    let shipper = agent.shipper;
    shipper.before_point()?;
    let reading = capture::read_point(agent, scan, candidate, None).await;
    let outcome = match reading {
        Ok(Reading::Sent { instant, finding }) => {
            let seal = |wal_name, cutoff| agent.standby.seal(instant, wal_name, cutoff);
            shipper.seal_full_point(seal).map(|()| finding)
        }
        Ok(Reading::Equal) => {
            shipper.point_failed();
            return agent.standby.confirm(Scope::All, scan.start).await;
        }
        Ok(Reading::Changing) => Ok(Finding::Busy),
        Err(fault) => Err(fault),
    };
    if matches!(outcome, Ok(Finding::Busy) | Err(_)) {
        shipper.point_failed();
    }
    agent.standby.finish_point(outcome).await
}
