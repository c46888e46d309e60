//! The looks at a database whose log is streamed, as in `src/agent/refresh/streamed.rs`.

use super::{Look, SourceAgent, Stage};
use crate::phase::Phase;
use crate::standbys::daemon::feed::Feed;
use crate::standbys::daemon::since_boot;
use crate::standbys::daemon::sync::with_supervisor;
use crate::standbys::{Milestone, count};
use crate::sync::{server_on, with_server};
use crate::world::World;
use jaco_model::Fault;
use jaco_refresh::{Database, Files, Listing, Need, Scope, Selection};
use jaco_volumes_core::{LogExtent, SyncInput};
use jaco_wal::{Layout, StreamedPoint};
use jaco_wire::agent::{Finding, LogConfirmation, ServerRun};

/// Per mille of the looks at which the log counts as long enough for a live point.
const LONG_LOG_RATE: u64 = 100;

/// A look at one run of a server.
#[derive(Debug)]
pub(super) struct StreamedLook {
    log: LogExtent,
    layout: Layout,
    step: Step,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Sends a point of the configuration alone.
    Configuration,
    BeginBackup,
    Read {
        start: u64,
    },
    /// Waits until the standby has the log of the point.
    Seal {
        start: u64,
        end: u64,
    },
}

/// Returns the first stage of a look, or `None` if it must be a plain one.
pub(super) fn begin(
    world: &mut World,
    feed: &mut Feed,
    agent: &mut SourceAgent,
    look: Look,
) -> Result<Option<Stage>, Fault> {
    if server_on(world, agent.source.host).is_none() {
        return Ok(None);
    }
    let busy = Ok(Some(Stage::End(Finding::Busy)));
    if !agent.group.wants_sync() {
        let may_be_plain = with_supervisor(world, agent.source.host, |_, supervisor| {
            supervisor.core.give_up_point()
        });
        if may_be_plain == Some(false) {
            return busy;
        }
        feed.live_cadence.give_up_point();
        return Ok(None);
    }
    let Some((run, confirmed)) = flow(world, agent) else { return busy };
    let Some(Ok(layout)) = with_server(world, run.id, |server| Ok(server.files.layout())) else {
        return busy;
    };
    let is_long = world.phase == Phase::Chaos && world.random.chance(LONG_LOG_RATE);
    let database = layout.database();
    let parts = world.host(agent.source.host).engine.parts(&agent.source.volumes)?;
    let need = agent.side.need(&Listing::of(&Selection::lasting(&parts, &database))?, &database)?;
    let log = LogExtent { run: run.id, point: confirmed.point, end: confirmed.end };
    let now = since_boot(world);
    let step = if feed.live_cadence.is_due(log, is_long || need >= Need::Database, now) {
        Step::BeginBackup
    } else if log.point.is_none() || need >= Need::Database {
        return busy;
    } else if need == Need::Files {
        Step::Configuration
    } else {
        agent.side.confirm(Scope::Unlogged, agent.timing(look.start, now), &agent.pipe)?;
        return Ok(Some(Stage::End(Finding::Logged)));
    };
    agent.side.prepare(look.start.time, &agent.pipe)?;
    Ok(Some(Stage::Streamed(StreamedLook { log, layout, step })))
}

impl StreamedLook {
    pub(super) fn advance(
        self,
        world: &mut World,
        feed: &mut Feed,
        agent: &mut SourceAgent,
        look: Look,
    ) -> Result<Stage, Fault> {
        let flow = flow(world, agent).filter(|(run, _)| run.id == self.log.run);
        let next = match (self.step, flow) {
            (Step::Configuration, _) => return self.send_configuration(world, agent, look),
            (_, None) => None,
            (Step::BeginBackup, _) => with_server(world, self.log.run, |server| {
                server.files.checkpoint()?;
                Ok(Step::Read { start: server.files.written() })
            }),
            (Step::Read { start }, _) => {
                self.read(world, agent)?.map(|end| Step::Seal { start, end })
            }
            (Step::Seal { start, .. }, Some((run, log)))
                if log.start > start - start % run.segment_bytes =>
            {
                None
            }
            (Step::Seal { end, .. }, Some((_, log))) if log.end < end => Some(self.step),
            (Step::Seal { start, end }, _) => {
                with_supervisor(world, agent.source.host, |world, supervisor| {
                    supervisor.tell(world, SyncInput::PointSealed { start });
                });
                let name = StreamedPoint::new(self.log.run, start, end, &self.layout).name();
                agent.seal(world, look.start, Some(name), None)?;
                feed.live_cadence.attempted(self.log, true, look.start.mono, since_boot(world));
                count(world, Milestone::LivePoint);
                return Ok(Stage::End(Finding::Logged));
            }
        };
        if let Some(step) = next {
            return Ok(Stage::Streamed(StreamedLook { step, ..self }));
        }
        feed.live_cadence.attempted(self.log, false, look.start.mono, since_boot(world));
        agent.side.abort(&agent.pipe)?;
        Ok(Stage::End(Finding::Busy))
    }

    fn send_configuration(
        &self,
        world: &mut World,
        agent: &mut SourceAgent,
        look: Look,
    ) -> Result<Stage, Fault> {
        let database = self.layout.database();
        let parts = world.host(agent.source.host).engine.parts(&agent.source.volumes)?;
        let listing = Listing::of(&Selection::lasting(&parts, &database))?;
        send_other_files(agent, &parts, &database)?;
        agent.side.send_configuration(&listing, &database, &parts, &agent.pipe)?;
        agent.seal(world, look.start, None, None)?;
        Ok(Stage::End(Finding::Logged))
    }

    /// Sends the data directory, and returns the end of the log that it needs.
    fn read(&self, world: &mut World, agent: &mut SourceAgent) -> Result<Option<u64>, Fault> {
        let database = self.layout.database();
        let parts = world.host(agent.source.host).engine.parts(&agent.source.volumes)?;
        send_other_files(agent, &parts, &database)?;
        agent.side.send_database(&database, &parts, &mut || Ok(b"label".to_vec()), &agent.pipe)?;
        Ok(with_server(world, self.log.run, |server| {
            let end = server.files.written();
            server.files.switch().map(|()| end)
        }))
    }
}

/// Sends the first stage of a point. It is empty, because the volume is the data directory.
fn send_other_files(
    agent: &mut SourceAgent,
    parts: &dyn Files,
    database: &Database,
) -> Result<(), Fault> {
    agent.side.set_aside(database)?;
    agent.side.send_quiet(&Selection::outside(parts, Some(database)), &agent.pipe)?;
    agent.side.take_back();
    Ok(())
}

fn flow(world: &mut World, agent: &SourceAgent) -> Option<(ServerRun, LogConfirmation)> {
    with_supervisor(world, agent.source.host, |_, supervisor| supervisor.flow())?
}
