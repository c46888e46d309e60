//! The source's side of PostgreSQL's log, as in `src/agent/refresh/wal/sent.rs`.

use super::feed::{Frame, Link};
use super::since_boot;
use crate::parts::{PartSet, Parts};
use crate::sites;
use crate::world::World;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_refresh::memory::Disk;
use jaco_refresh::{EntryPath, Files, History, Listed, Stamp};
use jaco_wal::memory::Server;
use jaco_wal::{Layout, Mount, Obstacle, Sender, Source};
use jaco_wire::agent::{ControlQuery, LogMark};

/// The log of one stream. It stays idle for parts without a server.
#[derive(Debug)]
pub(super) struct SentLog {
    pub(super) sender: Sender,
    source: PartSet,
    /// As in [`LogMark::cut_within`].
    cut_within: Option<Millis>,
}

impl SentLog {
    pub(super) fn new(seed: u64, source: PartSet, cut_within: Option<Millis>) -> SentLog {
        SentLog { sender: Sender::new(seed), source, cut_within }
    }

    /// Seeks the server if that is due.
    pub(super) fn look(&mut self, world: &World) {
        let Some(replica) = self.replica(world) else { return };
        let now = since_boot(world);
        self.sender.check_run(&replica, now);
        if self.sender.wants_listing(now) {
            self.sender.examine(&replica, replica.layout(), now);
        }
    }

    /// Returns the directories whose changes the log has.
    pub(super) fn logged(&self) -> Vec<EntryPath> {
        self.sender.shipped().into_iter().flat_map(Layout::directories).cloned().collect()
    }

    /// Returns the present end of the log, or `None` if none is shipped.
    pub(super) fn mark(&mut self, world: &World) -> Option<LogMark> {
        let replica = self.replica(world)?;
        let address = self.sender.mark(&replica, since_boot(world))?;
        Some(LogMark { address, cut_within: self.cut_within })
    }

    /// Returns the mark of a point that has the data directory too.
    pub(super) fn whole_mark(&self) -> Option<LogMark> {
        Some(LogMark { address: 0, cut_within: Some(self.cut_within?) })
    }

    /// Sends the log up to an address. Returns false if the log has ended before that.
    pub(super) fn send_up_to(
        &mut self,
        world: &mut World,
        address: u64,
        link: &mut Link,
    ) -> Result<bool, Fault> {
        let time = WallMs(world.true_time());
        let now = since_boot(world);
        loop {
            let round =
                self.replica(world).and_then(|replica| self.sender.round(&replica, time, now));
            let Some(round) = round else { return Ok(false) };
            let is_last = round.reaches(address);
            let engine = &mut world.host_mut(self.source.host).engine;
            let histories = if round.has_pages() {
                engine.write_parts(&self.source.volumes, |parts| History::advance(parts))?
            } else {
                Vec::new()
            };
            link.to_standby.push_back(Frame::Log(round.into_message(histories)));
            if is_last {
                return Ok(self.sender.shipped().is_ok());
            }
        }
    }

    /// Returns true if the server of a log that has ended is back, and the new log needs its point.
    pub(super) fn reopen(&mut self, world: &World) -> bool {
        let Some(replica) = self.replica(world) else { return false };
        let now = since_boot(world);
        if !self.sender.seek_server(&replica, now) {
            return false;
        }
        self.sender.examine(&replica, replica.layout(), now);
        self.sender.is_point_due(now)
    }

    pub(super) fn before_point(&mut self, world: &World, link: &mut Link) {
        if let Some(replica) = self.replica(world) {
            let message = self.sender.before_point(&replica, since_boot(world));
            link.to_standby.extend(message.map(Frame::Log));
        }
    }

    /// Returns the name of the log that may continue the point.
    pub(super) fn after_point(&mut self, world: &World) -> Option<String> {
        let replica = self.replica(world)?;
        self.sender.after_point(&replica, since_boot(world))
    }

    fn replica<'a>(&self, world: &'a World) -> Option<Replica<'a>> {
        let parts = world.host(self.source.host).engine.parts(&self.source.volumes).ok()?;
        Some(Replica { parts, server: sites::running_server(world, &self.source) })
    }
}

/// The parts of a source, and the server that runs on one of them.
struct Replica<'a> {
    parts: Parts<&'a Disk>,
    server: Option<&'a Server>,
}

impl Replica<'_> {
    /// Each part is taken to be `/data` of another service.
    fn layout(&self) -> Result<Layout, Obstacle> {
        let mount = |(part, name): (usize, &String)| Mount {
            directory: EntryPath::root(part as u16),
            target: "/data".to_owned(),
            service: name.as_str().into(),
        };
        Layout::find(&self.parts, &Vec::from_iter(self.parts.parts().iter().enumerate().map(mount)))
    }

    fn listing(&self) -> Result<Vec<Listed>, Fault> {
        let mut listing = Vec::new();
        self.parts.list(&mut |listed| {
            listing.push(listed);
            Ok(())
        })?;
        Ok(listing)
    }
}

impl Source for Replica<'_> {
    fn files(&self) -> &dyn Files {
        &self.parts
    }

    fn names(&self, directory: &EntryPath) -> Result<Vec<String>, Fault> {
        let listing = self.listing()?;
        let paths = listing.iter().map(|listed| &listed.path);
        let below = paths.filter(|path| path.parent().as_ref() == Some(directory));
        Ok(below.filter_map(|path| String::from_utf8(path.name()?.to_vec()).ok()).collect())
    }

    fn stamp(&self, directory: &EntryPath) -> Result<Stamp, Fault> {
        let listed = self.listing()?.into_iter().find(|listed| listed.path == *directory);
        listed.map(|listed| listed.stamp).ok_or_else(no_server)
    }

    fn start(&self) -> Result<String, Fault> {
        self.server.ok_or_else(no_server)?.start()
    }

    fn control_data(&self, query: &ControlQuery) -> Result<String, Fault> {
        self.server.ok_or_else(no_server)?.control_data(query)
    }
}

fn no_server() -> Fault {
    Fault::new(ErrorCode::Conflict, "no replica of the service is running")
}
