//! Runs [`SourceAgent`] on the real disks of a standby's source, with a second thread for the WAL.

use super::directories::Directories;
use super::histories::Histories;
use super::peer::{self, Peer};
use super::spool::SpoolFile;
use super::tar::WithTar;
use super::wal::Replica;
use super::{random, start_thread};
use crate::daemon::Daemon;
use crate::entry::defect;
use crate::point::ScratchDirectory;
use jaco_kit::Stopwatch;
use jaco_model::entity::Part;
use jaco_model::{Fault, Millis};
use jaco_refresh::{Files, History, HistoryFiles, Pipe};
use jaco_standby::{SourceAgent, SourceHost, Spool, WalShipper, poll_once};
use jaco_wal::{BATCH_INTERVAL, Layout, Obstacle, Source};
use jaco_wire::agent::{Answer, FeedTask, Request};
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::task::Poll;
use std::time::Duration;

/// Feeds the standby until the pipe closes.
pub(crate) fn feed(daemon: &Daemon, task: FeedTask) -> Result<(), Fault> {
    peer::converse_as_source(daemon, move |daemon, peer| {
        let host = Arc::new(Host {
            daemon: daemon.clone(),
            peer: Arc::clone(peer),
            files: Directories::of_source(&task.places, &task.exclude)?,
            histories: Histories::of_source(&task.places, &task.histories)?,
            replica: Replica::open(daemon, &task.places)?,
            started: Stopwatch::start(),
            task,
        });
        let shipper = Arc::new(WalShipper::new(Arc::clone(&host))?);
        let _shipping = start_shipping(Arc::clone(&shipper), daemon.clone())?;
        match poll_once(SourceAgent::run(&*host, &shipper)) {
            Poll::Ready(result) => result,
            Poll::Pending => unreachable!("this host blocks wherever it waits"),
        }
    })
}

/// Starts a thread that ends when the result is dropped.
fn start_shipping(
    shipper: Arc<WalShipper<Host>>,
    daemon: Daemon,
) -> Result<mpsc::Sender<()>, Fault> {
    let (running, dropped) = mpsc::channel();
    start_thread("wal", move || {
        let mut delay = BATCH_INTERVAL;
        while dropped.recv_timeout(delay) == Err(RecvTimeoutError::Timeout) {
            match shipper.ship(|wal| daemon.call(&Request::Wal(wal), &[]).map(drop)) {
                Ok(next) => delay = next,
                // The scans fail on the same closed connection.
                Err(_) => return,
            }
        }
    })?;
    Ok(running)
}

struct Host {
    daemon: Daemon,
    peer: Arc<Peer>,
    task: FeedTask,
    files: Directories,
    histories: Histories,
    replica: Replica,
    started: Stopwatch,
}

impl Host {
    /// Returns a new directory on the source's disk, and removes any that a killed agent has left.
    fn scratch_directory(&self) -> Result<ScratchDirectory, Fault> {
        let place = self.task.places.first().ok_or_else(|| defect("its task has no volume"))?;
        let id = History::stored(&self.histories)?.first().map_or(0, |history| history.id);
        let owner = format!("standby-{id:x}");
        ScratchDirectory::remove_stale(&place.work, &owner)?;
        ScratchDirectory::create(&place.work, &owner)
    }
}

impl SourceHost for Host {
    fn task(&self) -> &FeedTask {
        &self.task
    }

    fn files(&self) -> &dyn Files {
        &self.files
    }

    fn part_at(&self, position: usize) -> Option<Part> {
        let name = self.files.parts().get(position)?;
        let mut parts = self.task.places.iter().map(|place| &place.part);
        parts.find(|part| part.directory() == *name).cloned()
    }

    fn reset_flush_counts(&self) {
        self.files.reset_flush_counts();
    }

    fn with_histories<T>(&self, work: impl FnOnce(&mut dyn HistoryFiles) -> T) -> T {
        work(&mut self.histories.clone())
    }

    fn server(&self) -> &dyn Source {
        &self.replica
    }

    fn find_layout(&self) -> Result<Layout, Obstacle> {
        self.replica.layout()
    }

    fn create_spool(&self) -> Result<Box<dyn Spool>, Fault> {
        Ok(Box::new(SpoolFile::create(&self.scratch_directory()?)?))
    }

    fn read_tar(&self, into: &str) -> Result<Box<dyn Files + '_>, Fault> {
        let directory = self.scratch_directory()?;
        Ok(Box::new(WithTar::read(&self.daemon, &self.files, &self.task.places, into, directory)?))
    }

    fn with_priority<T>(&self, limit: Millis, work: impl FnOnce() -> T) -> Result<T, Fault> {
        self.daemon.call(&Request::RaiseWeight, &[])?;
        std::thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                let _ = ended.recv_timeout(limit.std());
                // Only a lost daemon fails this call, and then also the next one.
                let _ = self.daemon.call(&Request::LowerWeight, &[]);
            });
            Ok(work())
        })
    }

    fn pipe(&self) -> &dyn Pipe {
        &*self.peer
    }

    fn send_wal(&self, message: Vec<u8>) -> Result<(), Fault> {
        self.peer.send_wal(&message)
    }

    async fn receive(&self) -> Result<Vec<u8>, Fault> {
        self.peer.receive()
    }

    async fn call(&self, request: Request) -> Result<Answer, Fault> {
        self.daemon.call(&request, &[]).map(|(answer, _)| answer)
    }

    async fn sleep(&self, time: Duration) {
        std::thread::park_timeout(time);
    }

    async fn yield_now(&self) {}

    fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    fn processor_time(&self) -> Duration {
        Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
    }

    fn random(&self) -> Result<u64, Fault> {
        random().map(u64::from_le_bytes)
    }
}
