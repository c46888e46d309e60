//! [`Scan`]: the beginning and the end of one scan, and the delay that its cost asks for.

use super::connection::{Connection, Moment};
use super::{SourceAgent, SourceHost, host};
use jaco_model::{Fault, Millis};
use jaco_refresh::{Effort, EntryPath, ListingCost, Pace, delay_after};
use jaco_wal::Layout;
use jaco_wire::agent::{Finding, ScanOrder, ScanReport};
use std::time::Duration;

/// A scan between its order and its report.
pub(super) struct Scan<'a> {
    pub(super) order: &'a ScanOrder,
    /// An instant before all that the scan reads.
    pub(super) start: Moment,
    is_prepared: bool,
    pub(super) has_attempted_point: bool,
    /// It has run `pg_controldata`, which costs more than the meter shows.
    pub(super) has_asked_server: bool,
    /// The entry whose changes have prevented a quiescent recovery point.
    pub(super) busy_entry: Option<EntryPath>,
    meter: Meter,
    final_effort: Option<Effort>,
    /// The time for which the standby has read the files of an aborted point again.
    rereading: Duration,
}

/// The facts that one scan passes on to the next.
#[derive(Debug, Default)]
pub(super) struct EarlierScans {
    /// The time that a full listing is taken to need.
    pub(super) listing_time: Duration,
    listing_cost: ListingCost,
    pace: Pace,
    has_attempted_point: bool,
    /// The number of pauses that will still watch all files.
    pub(super) n_full_pauses_due: u32,
    /// The id of a streamed server's run, and its directories. A new tablespace begins another run.
    pub(super) streamed_layout: Option<(u64, Layout)>,
}

impl EarlierScans {
    pub(super) fn record_listing(&mut self, took: Duration) {
        self.listing_time = self.listing_cost.after(took);
    }
}

impl<'a> Scan<'a> {
    pub(super) async fn begin(
        agent: &mut SourceAgent<'_, impl SourceHost>,
        order: &'a ScanOrder,
    ) -> Result<Scan<'a>, Fault> {
        let mut scan = Scan {
            order,
            start: Moment { time: order.now, uptime: agent.host.uptime() },
            is_prepared: false,
            has_attempted_point: false,
            has_asked_server: false,
            busy_entry: None,
            meter: Meter::start(agent.host),
            final_effort: None,
            rereading: Duration::ZERO,
        };
        let follows_abort = agent.standby.side.has_aborted();
        // If the last scan has attempted a point, this one probably does too. After the listing, the
        // files would have to stay unchanged during the preparation as well.
        if agent.earlier.has_attempted_point || agent.standby.side.is_unprepared(order.now) {
            scan.prepare_once(&mut agent.standby).await?;
        }
        if follows_abort {
            scan.rereading = agent.host.uptime() - scan.start.uptime;
        }
        Ok(scan)
    }

    pub(super) async fn prepare_once(
        &mut self,
        standby: &mut Connection<'_, impl SourceHost>,
    ) -> Result<(), Fault> {
        if !self.is_prepared {
            standby.prepare(self.order.now).await?;
            self.is_prepared = true;
        }
        Ok(())
    }

    /// Keeps the further work of this scan from delaying the next one. The daemon already spaces
    /// captures and base backups.
    pub(super) fn stop_meter(&mut self, host: &impl SourceHost) -> Effort {
        *self.final_effort.get_or_insert_with(|| self.meter.effort(host))
    }

    pub(super) fn end(
        mut self,
        agent: &mut SourceAgent<'_, impl SourceHost>,
        finding: Finding,
    ) -> ScanReport {
        agent.earlier.has_attempted_point = self.has_attempted_point;
        let held_back_by = match finding {
            Finding::Unchanged | Finding::CoveredByWal | Finding::Quiescent => None,
            _ => self.busy_entry.as_ref().and_then(|path| host::describe(agent.host, path)),
        };
        ScanReport { delay: self.delay(agent, &finding), finding, held_back_by }
    }

    /// Idle files are scanned seldom, and changing ones as often as their cost allows.
    fn delay(&mut self, agent: &mut SourceAgent<'_, impl SourceHost>, finding: &Finding) -> Millis {
        let unpaced = delay_after(finding, agent.earlier.listing_time);
        let awaits_cutoff = agent.shipper.awaits_cutoff();
        if !self.has_attempted_point && !awaits_cutoff {
            return unpaced;
        }
        let effort = self.stop_meter(agent.host).with_rereading(self.rereading, finding);
        let paced = agent.earlier.pace.delay_after(effort);
        let is_costly =
            (self.has_asked_server && !awaits_cutoff) || matches!(finding, Finding::Failed(_));
        if is_costly { paced.max(unpaced) } else { paced }
    }
}

/// A stopwatch that also counts the agent's time on a processor.
pub(super) struct Meter {
    uptime: Duration,
    processor: Duration,
}

impl Meter {
    pub(super) fn start(host: &impl SourceHost) -> Meter {
        Meter { uptime: host.uptime(), processor: host.processor_time() }
    }

    pub(super) fn effort(&self, host: &impl SourceHost) -> Effort {
        let processor = host.processor_time().saturating_sub(self.processor);
        Effort { processor, elapsed: host.uptime() - self.uptime }
    }
}
