//! [`WalShipper`]: sends the new pages of `pg_wal` each second, whatever the scans are doing.
//!
//! WAL may continue a recovery point only if both are of the same run of the server, and no page is
//! missing between them. So shipping begins before the instant of a full point, and the server is
//! checked before and after that instant. Only if both checks find the same run does the seal name the
//! WAL. Any failure ends shipping, and the standby stays consistent but lacks later commits (ADR 0073).
//!
//! The scans and the batches run on two threads. One lock is held from the reading of a batch until its
//! sending, and also around each seal, so the standby gets them in the order of their histories.

use super::SourceHost;
use super::connection::Moment;
use jaco_kit_core::Mono;
use jaco_model::{Fault, Millis};
use jaco_refresh::{EntryPath, History};
use jaco_wal::{BATCH_INTERVAL, Batch, Obstacle, Sender};
use jaco_wire::agent::{WalCutoff, WalState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The least time between two batches, in which a scan can take the lock.
const DELAY_MIN: Duration = Duration::from_millis(10);

/// The time after its last pages for which a server is expected to write more.
const ACTIVE_FOR: Duration = Duration::from_secs(10);

/// The WAL shipping of one source's agent. It stays idle for a group without PostgreSQL.
#[derive(Debug)]
pub struct WalShipper<Host> {
    host: Arc<Host>,
    shipping: Mutex<Shipping>,
}

#[derive(Debug)]
struct Shipping {
    sender: Sender,
    /// The start of the last scan, from which the batches get the cluster's time.
    last_scan: Option<Moment>,
    /// The time until which the server is expected to write.
    active_until: Mono,
    /// A group without PostgreSQL is searched for one only after its files have changed.
    may_have_changed: bool,
    /// The group has a PostgreSQL whose WAL the task forbids to ship.
    is_prohibited: bool,
    second_check: SecondCheck,
}

/// The check of the server after the instant of a full point.
#[derive(Debug)]
enum SecondCheck {
    Due,
    Done { wal_name: Option<String> },
}

impl<Host: SourceHost> WalShipper<Host> {
    pub fn new(host: Arc<Host>) -> Result<Self, Fault> {
        let shipping = Shipping {
            sender: Sender::new(host.random()?),
            last_scan: None,
            active_until: Mono(0),
            may_have_changed: true,
            is_prohibited: false,
            second_check: SecondCheck::Due,
        };
        Ok(WalShipper { host, shipping: Mutex::new(shipping) })
    }

    /// Sends one batch, and returns the delay before the next call.
    ///
    /// The next scan may be many seconds away. `wake_daemon` asks for an earlier one if a restarted
    /// server needs a recovery point, or the first commit after an idle time needs a cut-off LSN.
    pub fn ship(
        &self,
        wake_daemon: impl FnOnce(WalState) -> Result<(), Fault>,
    ) -> Result<Duration, Fault> {
        let began = self.host.uptime();
        let was_awaiting_cutoff = self.awaits_cutoff();
        let has_more = self.ship_batch()?;
        let needs_cutoff =
            !was_awaiting_cutoff && self.awaits_cutoff() && !self.state().is_point_due;
        if self.find_restarted_server() || needs_cutoff {
            wake_daemon(self.state())?;
        }
        if has_more {
            return Ok(DELAY_MIN);
        }
        Ok(BATCH_INTERVAL.saturating_sub(self.host.uptime() - began).max(DELAY_MIN))
    }

    /// Seeks the server if that is due. Returns the directories whose changes the WAL has.
    pub(super) fn begin_scan(&self, start: Moment) -> Vec<EntryPath> {
        let Shipping { sender, last_scan, may_have_changed, is_prohibited, .. } = &mut *self.lock();
        if self.host.task().wal_prohibition.is_some() {
            if std::mem::take(may_have_changed) {
                let layout = self.host.find_layout();
                *is_prohibited = !matches!(layout, Err(Obstacle::NoDatabase | Obstacle::Failed(_)));
            }
            return Vec::new();
        }
        *last_scan = Some(start);
        let now = self.now();
        sender.check_run(self.host.server(), now);
        let may_have_server = *may_have_changed || sender.shipped() != Err(Obstacle::NoDatabase);
        if may_have_server && sender.wants_listing(now) {
            *may_have_changed = false;
            sender.examine(self.host.server(), self.host.find_layout(), now);
        }
        sender.shipped().map(|layout| layout.directories().cloned().collect()).unwrap_or_default()
    }

    /// Ends shipping until the next [`WalShipper::begin_scan`], because the WAL is streamed.
    pub(super) fn suspend(&self) -> Result<(), Fault> {
        let mut shipping = self.lock();
        shipping.sender = Sender::new(self.host.random()?);
        shipping.may_have_changed = true;
        Ok(())
    }

    pub(super) fn state(&self) -> WalState {
        let shipping = self.lock();
        let obstacle = match shipping.sender.shipped() {
            _ if shipping.is_prohibited => self.host.task().wal_prohibition.clone(),
            Ok(_) | Err(Obstacle::NoDatabase) => None,
            Err(obstacle) => Some(obstacle.to_string()),
        };
        WalState { is_point_due: shipping.sender.is_point_due(self.now()), obstacle }
    }

    /// Returns the present end of the WAL, or `None` if none is shipped.
    pub(super) fn cutoff(&self) -> Option<WalCutoff> {
        let sender = &mut self.lock().sender;
        let lsn = sender.cutoff(self.host.server(), self.now())?;
        Some(WalCutoff { lsn, cut_within: self.cut_within(sender) })
    }

    /// Returns true if the server writes, and its commits survive a failover only with the next
    /// cut-off LSN.
    pub(super) fn awaits_cutoff(&self) -> bool {
        let shipping = self.lock();
        self.now() < shipping.active_until && self.cut_within(&shipping.sender).is_some()
    }

    /// Returns false if shipping has ended before the cut-off LSN.
    pub(super) fn ship_up_to(&self, cutoff: WalCutoff) -> Result<bool, Fault> {
        let shipping = &mut *self.lock();
        while let Some(batch) = self.read_batch(shipping) {
            let is_last = batch.reaches(cutoff.lsn);
            self.send(batch, shipping)?;
            if is_last {
                return Ok(shipping.sender.shipped().is_ok());
            }
        }
        Ok(false)
    }

    pub(super) fn between_batches<T>(&self, work: impl FnOnce() -> T) -> T {
        let _shipping = self.lock();
        work()
    }

    /// Checks the server, and tells the standby where the WAL of the next full point begins.
    pub(super) fn before_point(&self) -> Result<(), Fault> {
        let mut shipping = self.lock();
        shipping.second_check = SecondCheck::Due;
        let message = shipping.sender.before_point(self.host.server(), self.now());
        message.map_or(Ok(()), |message| self.host.send_wal(message))
    }

    /// Checks the server right after a pause. The point then keeps the WAL that has been sent, even if
    /// the server ends while the spool is on its way.
    pub(super) fn after_point(&self) {
        let mut shipping = self.lock();
        let wal_name = shipping.sender.after_point(self.host.server(), self.now());
        shipping.second_check = SecondCheck::Done { wal_name };
    }

    /// Calls `seal` between two batches, with the name of the point's WAL and its cut-off LSN.
    pub(super) fn seal_full_point(
        &self,
        seal: impl FnOnce(Option<String>, Option<WalCutoff>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let Shipping { sender, second_check, .. } = &mut *self.lock();
        // The point's own `pg_wal` ends at its instant, so a promotion that cuts adds no WAL at all.
        let cutoff =
            self.cut_within(sender).map(|limit| WalCutoff { lsn: 0, cut_within: Some(limit) });
        let wal_name = match second_check {
            SecondCheck::Done { wal_name } => wal_name.clone(),
            SecondCheck::Due => sender.after_point(self.host.server(), self.now()),
        };
        seal(wal_name, cutoff)
    }

    pub(super) fn point_arrived(&self) {
        let mut shipping = self.lock();
        shipping.may_have_changed = true;
        shipping.sender.point_arrived();
    }

    pub(super) fn point_failed(&self) {
        self.lock().sender.point_failed(self.now());
    }

    /// Returns true if more pages are waiting.
    fn ship_batch(&self) -> Result<bool, Fault> {
        let shipping = &mut *self.lock();
        let Some(batch) = self.read_batch(shipping) else { return Ok(false) };
        let has_more = batch.has_more();
        self.send(batch, shipping)?;
        Ok(has_more)
    }

    fn read_batch(&self, shipping: &mut Shipping) -> Option<Batch> {
        let time = shipping.last_scan?.time_at(self.host.uptime());
        shipping.sender.batch(self.host.server(), time, self.now())
    }

    /// New pages first raise the histories, so that the standby refuses an earlier image of this host.
    fn send(&self, batch: Batch, shipping: &mut Shipping) -> Result<(), Fault> {
        if !batch.has_pages() {
            return self.host.send_wal(batch.into_message(Vec::new()));
        }
        shipping.active_until = self.now().plus(ACTIVE_FOR);
        match self.host.with_histories(|files| History::advance(files)) {
            Ok(histories) => self.host.send_wal(batch.into_message(histories))?,
            Err(fault) => shipping.sender.end(Obstacle::from(fault), self.now()),
        }
        Ok(())
    }

    fn find_restarted_server(&self) -> bool {
        let sender = &mut self.lock().sender;
        let is_ready = sender.seek_server(self.host.server(), self.now());
        if is_ready {
            sender.examine(self.host.server(), self.host.find_layout(), self.now());
        }
        is_ready
    }

    /// Returns `None` if a promotion replays all WAL, as it does if there are no other files.
    fn cut_within(&self, sender: &Sender) -> Option<Millis> {
        let files = self.host.server().files();
        if sender.layout().is_some_and(|layout| layout.covers_all_parts(files)) {
            return None;
        }
        self.host.task().cut_wal_within
    }

    fn lock(&self) -> MutexGuard<'_, Shipping> {
        self.shipping.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Mono {
        Mono(0).plus(self.host.uptime())
    }
}
