//! The simulated host of the real [`SourceAgent`], which is suspended whenever it waits.
//!
//! The agent keeps references to its host while it is suspended, so the host cannot borrow the world.
//! Instead, the disks of the group are lent to it for the length of each step.

use super::feed::Frame;
use crate::parts::{PartSet, Parts};
use crate::queue::Micros;
use crate::world::World;
use crate::{sites, sync};
use jaco_kit_core::hash::splitmix64;
use jaco_model::entity::Part;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_refresh::memory::Messages;
use jaco_refresh::{EntryPath, Files, HistoryFiles, Listed, OpenFile, Pipe, Stamp};
use jaco_standby::{SourceAgent, SourceHost, Spool, WalShipper, poll_once};
use jaco_wal::{Layout, Mount, Obstacle, Source};
use jaco_wire::agent::{Answer, ControlQuery, FeedTask, Reply, Request, WalState};
use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

/// The times that a listing or a transfer takes. Services write only if some time passes.
const WORK_MS: [u64; 4] = [0, 0, 250, 500];

/// The two threads of a source's agent.
pub(super) struct AgentProcess {
    pub(super) source: PartSet,
    host: Arc<Host>,
    scans: Pin<Box<dyn Future<Output = Result<(), Fault>>>>,
    shipper: Arc<WalShipper<Host>>,
    next_batch_at: Micros,
}

/// All that passes between an agent and the world, but for its disks.
#[derive(Default)]
pub(super) struct Ports {
    pub(super) to_standby: VecDeque<Frame>,
    pub(super) from_standby: VecDeque<Vec<u8>>,
    /// The request for whose answer the agent waits.
    pub(super) request: Option<Request>,
    pub(super) reply: Option<Reply>,
    now: Micros,
    seed: u64,
    /// The start of the server that runs, and the output of `pg_controldata` for it.
    server: Option<(u64, String)>,
}

impl AgentProcess {
    pub(super) fn start(
        source: PartSet,
        parts: Vec<Part>,
        task: FeedTask,
        seed: u64,
    ) -> Result<AgentProcess, Fault> {
        let host = Arc::new(Host {
            task,
            names: crate::parts::names(parts.len()),
            parts,
            disks: Mutex::new(Parts::new(Vec::new())),
            ports: Mutex::new(Ports { seed, ..Ports::default() }),
        });
        let shipper = Arc::new(WalShipper::new(Arc::clone(&host))?);
        let scans = Box::pin({
            let host = Arc::clone(&host);
            let shipper = Arc::clone(&shipper);
            async move { SourceAgent::run(&*host, &shipper).await }
        });
        Ok(AgentProcess { source, host, scans, shipper, next_batch_at: 0 })
    }

    pub(super) fn ports(&self) -> MutexGuard<'_, Ports> {
        self.host.ports()
    }

    /// Runs the scans until they have to wait. They end only with an error.
    pub(super) fn resume(&mut self, world: &mut World) -> Result<(), Fault> {
        self.host.with_disks(world, &self.source, || match poll_once(&mut self.scans) {
            Poll::Ready(result) => result,
            Poll::Pending => Ok(()),
        })
    }

    /// Sends a WAL batch if one is due. Returns the news for the daemon, if there is any.
    pub(super) fn ship(&mut self, world: &mut World) -> Result<Option<WalState>, Fault> {
        let mut news = None;
        if world.now >= self.next_batch_at {
            let keep_news = |wal| {
                news = Some(wal);
                Ok(())
            };
            let delay =
                self.host.with_disks(world, &self.source, || self.shipper.ship(keep_news))?;
            self.next_batch_at = world.now + delay.as_micros() as u64;
        }
        Ok(news)
    }
}

impl fmt::Debug for AgentProcess {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("AgentProcess").field(&self.source).finish_non_exhaustive()
    }
}

struct Host {
    task: FeedTask,
    parts: Vec<Part>,
    names: Vec<String>,
    disks: Mutex<Parts>,
    ports: Mutex<Ports>,
}

impl Host {
    fn with_disks<T>(
        &self,
        world: &mut World,
        source: &PartSet,
        step: impl FnOnce() -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let server = sites::running_server(world, source)
            .or_else(|| sync::server_on(world, source.host).map(|server| &server.files));
        self.ports().server = server.map(|server| (server.starts, server.control_output()));
        self.ports().now = world.now;
        world.host_mut(source.host).engine.write_parts(&source.volumes, |parts| {
            std::mem::swap(parts, &mut self.disks());
            let result = step();
            std::mem::swap(parts, &mut self.disks());
            result
        })
    }

    fn ports(&self) -> MutexGuard<'_, Ports> {
        self.ports.try_lock().expect("a simulation has one thread")
    }

    fn disks(&self) -> MutexGuard<'_, Parts> {
        self.disks.try_lock().expect("a simulation has one thread")
    }

    fn running_server(&self) -> Result<(u64, String), Fault> {
        let absent = || Fault::new(ErrorCode::Conflict, "no replica of the service is running");
        self.ports().server.clone().ok_or_else(absent)
    }
}

/// Waits until `check` has a result. It is asked at each step.
async fn until<T>(mut check: impl FnMut() -> Option<T>) -> T {
    poll_fn(|_| check().map_or(Poll::Pending, Poll::Ready)).await
}

impl SourceHost for Host {
    fn task(&self) -> &FeedTask {
        &self.task
    }

    fn files(&self) -> &dyn Files {
        self
    }

    fn part_at(&self, position: usize) -> Option<Part> {
        self.parts.get(position).cloned()
    }

    fn reset_flush_counts(&self) {}

    fn with_histories<T>(&self, work: impl FnOnce(&mut dyn HistoryFiles) -> T) -> T {
        work(&mut *self.disks())
    }

    fn server(&self) -> &dyn Source {
        self
    }

    /// The model of a server takes its volume to be `/data`.
    fn find_layout(&self) -> Result<Layout, Obstacle> {
        let mounts = (0..).zip(&self.names).map(|(position, name)| Mount {
            directory: EntryPath::root(position),
            target: "/data".to_owned(),
            service: name.as_str().into(),
        });
        Layout::find(self, &Vec::from_iter(mounts))
    }

    fn create_spool(&self) -> Result<Box<dyn Spool>, Fault> {
        Ok(Box::new(MemorySpool::default()))
    }

    fn read_tar(&self, _: &str) -> Result<Box<dyn Files + '_>, Fault> {
        Err(Fault::new(ErrorCode::Internal, "simulated containers run no commands"))
    }

    fn with_priority<T>(&self, _: Millis, work: impl FnOnce() -> T) -> Result<T, Fault> {
        Ok(work())
    }

    fn pipe(&self) -> &dyn Pipe {
        self
    }

    fn send_wal(&self, message: Vec<u8>) -> Result<(), Fault> {
        self.ports().to_standby.push_back(Frame::Wal(message));
        Ok(())
    }

    async fn receive(&self) -> Result<Vec<u8>, Fault> {
        Ok(until(|| self.ports().from_standby.pop_front()).await)
    }

    async fn call(&self, request: Request) -> Result<Answer, Fault> {
        self.ports().request = Some(request);
        until(|| self.ports().reply.take()).await
    }

    async fn sleep(&self, time: Duration) {
        let end = self.uptime() + time;
        until(|| self.uptime().checked_sub(end)).await;
    }

    async fn yield_now(&self) {
        let draw = splitmix64(&mut self.ports().seed);
        self.sleep(Duration::from_millis(WORK_MS[draw as usize % WORK_MS.len()])).await;
    }

    fn uptime(&self) -> Duration {
        Duration::from_micros(self.ports().now)
    }

    fn processor_time(&self) -> Duration {
        Duration::ZERO
    }

    fn random(&self) -> Result<u64, Fault> {
        Ok(splitmix64(&mut self.ports().seed))
    }
}

impl Files for Host {
    fn parts(&self) -> &[String] {
        &self.names
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        self.disks().list(visit)
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        Ok(self.disks().open_file(path))
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        work()
    }
}

impl Source for Host {
    fn files(&self) -> &dyn Files {
        self
    }

    fn names(&self, directory: &EntryPath) -> Result<Vec<String>, Fault> {
        jaco_wal::memory::names_in(self, directory)
    }

    fn stamp(&self, directory: &EntryPath) -> Result<Stamp, Fault> {
        jaco_refresh::Destination::stamp(&mut *self.disks(), directory)
    }

    fn start(&self) -> Result<String, Fault> {
        self.running_server().map(|(start, _)| start.to_string())
    }

    fn control_data(&self, _: &ControlQuery) -> Result<String, Fault> {
        self.running_server().map(|(_, output)| output)
    }
}

impl Pipe for Host {
    fn send(&self, message: Vec<u8>) -> Result<(), Fault> {
        self.ports().to_standby.push_back(Frame::Refresh(message));
        Ok(())
    }
}

/// A spool without limits, because reading a simulated disk takes no time.
#[derive(Default)]
struct MemorySpool(Messages);

impl Pipe for MemorySpool {
    fn send(&self, message: Vec<u8>) -> Result<(), Fault> {
        self.0.send(message)
    }
}

impl Spool for MemorySpool {
    fn limit_to(&mut self, _: Millis) {}

    fn check_room(&self, _: u64) -> Result<(), Fault> {
        Ok(())
    }

    fn drain(self: Box<Self>, pipe: &dyn Pipe) -> Result<(), Fault> {
        self.0.take().into_iter().try_for_each(|message| pipe.send(message))
    }
}
