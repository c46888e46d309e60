//! Leads the receiving agent of one attempt through its passes, and reports the steps of the move.
//! Beside the passes, it prepares all that the services would otherwise wait for after their stop.

use super::calls::MoveProgress;
use super::destination::Destination;
use super::receiver::Receiver;
use super::{prefetch, recorded_group};
use crate::agent::{Session, unexpected};
use crate::copies::replaced_anonymous;
use bytes::Bytes;
use jaco_model::command::MoveReport;
use jaco_model::{ErrorCode, Fault, Revision};
use jaco_state::State;
use jaco_volumes_core::MoveStep;
use jaco_wire::agent::{Answer, PassKind, PassProgress, Request};
use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// The daemon's side of one receiving agent.
pub(super) struct Passes<'a> {
    receiver: &'a Receiver<'a>,
    /// The agent is between two passes, and writes to no copy.
    is_idle: AtomicBool,
    /// The monotonic time in milliseconds at which the last pass began.
    began_at: AtomicU64,
    readiness: watch::Sender<Readiness>,
}

/// The preparations that are complete.
#[derive(Default)]
struct Readiness {
    /// The agent has begun a pass, so the directories of the copies exist.
    has_places: bool,
    has_markers: bool,
    /// The node has the images and files of the current revision.
    has_images: bool,
}

impl<'a> Passes<'a> {
    pub(super) fn new(receiver: &'a Receiver<'a>) -> Passes<'a> {
        Passes {
            receiver,
            is_idle: AtomicBool::new(false),
            began_at: AtomicU64::new(0),
            readiness: watch::Sender::new(Readiness::default()),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.is_idle.load(Relaxed)
    }

    /// Makes the preparations, and keeps them current. It completes only with an error.
    pub(super) async fn get_ready(&self) -> Fault {
        let Err(fault) = tokio::try_join!(self.keep_images(), self.start_markers());
        fault
    }

    async fn keep_images(&self) -> Result<!, Fault> {
        let Receiver { volumes, operation, .. } = self.receiver;
        loop {
            let state = volumes.state();
            let revision = self.revision(&state);
            let group = recorded_group(&state, &operation.group)?;
            prefetch::all(volumes, &state, &group, &operation.node).await?;
            drop(state);
            self.readiness.send_modify(|readiness| readiness.has_images = true);
            volumes.until(|state| self.revision(state) != revision).await;
            self.readiness.send_modify(|readiness| readiness.has_images = false);
        }
    }

    fn revision(&self, state: &State) -> Option<Revision> {
        state.current(&self.receiver.operation.group.deployment).map(|record| record.number)
    }

    async fn start_markers(&self) -> Result<(), Fault> {
        let Receiver { volumes, operation, .. } = self.receiver;
        self.until(|readiness| readiness.has_places).await;
        let state = volumes.state();
        let destination = Destination::of(volumes, &state, operation.id).await?;
        volumes.moves.set_markers(operation.id, destination.start_markers().await?);
        self.readiness.send_modify(|readiness| readiness.has_markers = true);
        Ok(())
    }

    async fn until(&self, condition: impl Fn(&Readiness) -> bool) {
        // `self` keeps the channel open.
        drop(self.readiness.subscribe().wait_for(condition).await);
    }

    /// Takes the steps of the move up to the next pass. After the last one it never completes.
    async fn next_pass(&self) -> Result<PassKind, Fault> {
        let mut states = self.receiver.volumes.cluster.states();
        loop {
            states.mark_unchanged();
            match self.receiver.next_step() {
                MoveStep::Pass(kind) => return Ok(kind),
                MoveStep::ReportClose(_) => self.report_close().await?,
                MoveStep::ReportFinished => self.report_finished().await?,
                MoveStep::Wait(until) => {
                    let now = self.receiver.clock.mono();
                    let rest = until.map_or(Duration::MAX, |until| until.since(now));
                    if let Ok(Err(_)) = timeout(rest, states.changed()).await {
                        // The daemon stops.
                        return pending().await;
                    }
                }
                MoveStep::List => return Err(state_behind()),
                MoveStep::End => return pending().await,
            }
        }
    }

    /// Lets the services stop, once all is ready. Hours may have passed, so both nodes check again.
    async fn report_close(&self) -> Result<(), Fault> {
        let Receiver { volumes, operation, .. } = self.receiver;
        self.until(|readiness| readiness.has_images && readiness.has_markers).await;
        let state = volumes.state();
        let destination = Destination::of(volumes, &state, operation.id).await?;
        tokio::try_join!(self.receiver.ask_source(), destination.check())?;
        let MoveStep::ReportClose(estimate) = self.receiver.next_step() else { return Ok(()) };
        let anonymous = replaced_anonymous(destination.engine(), &destination.copies).await?;
        self.receiver.report(MoveReport::Close { estimate, anonymous }).await
    }

    /// Asks for the switch. The agent's mounts would outlast a copy that has lost its path.
    async fn report_finished(&self) -> Result<(), Fault> {
        let Receiver { volumes, operation, .. } = self.receiver;
        let state = volumes.state();
        Destination::of(volumes, &state, operation.id).await?.check_present().await?;
        self.receiver.report(MoveReport::Finished).await
    }

    fn show(&self, progress: PassProgress) {
        let elapsed = self.receiver.clock.mono().0.saturating_sub(self.began_at.load(Relaxed));
        let shown = MoveProgress {
            pass: self.receiver.pass_number(),
            done_bytes: progress.done,
            total_bytes: progress.total,
            bytes_per_second: progress.done.saturating_mul(1_000) / elapsed.max(1),
        };
        self.receiver.volumes.moves.set_progress(self.receiver.operation.id, Some(shown));
    }

    fn found_places(&self) {
        self.readiness.send_modify(|readiness| readiness.has_places = true);
    }
}

impl Session for Passes<'_> {
    async fn answer(&self, request: Request, _: Bytes) -> Result<(Answer, Bytes), Fault> {
        let answer = match request {
            Request::NextPass => {
                self.is_idle.store(true, Relaxed);
                let kind = self.next_pass().await?;
                self.is_idle.store(false, Relaxed);
                self.began_at.store(self.receiver.clock.mono().0, Relaxed);
                Answer::Pass(kind)
            }
            Request::Progress(progress) => {
                self.found_places();
                self.show(progress);
                if progress.done > 0 {
                    self.receiver.mover().progressed();
                }
                Answer::Done
            }
            Request::Passed(pass) => {
                self.found_places();
                self.receiver.volumes.moves.set_progress(self.receiver.operation.id, None);
                self.receiver.passed(pass);
                self.is_idle.store(true, Relaxed);
                // The agent stores its index before it asks again, which the switch need not await.
                if self.receiver.next_step() == MoveStep::ReportFinished {
                    self.report_finished().await?;
                }
                Answer::Done
            }
            other => return Err(unexpected(&other)),
        };
        Ok((answer, Bytes::new()))
    }
}

fn state_behind() -> Fault {
    Fault::new(ErrorCode::Conflict, "its state does not show the copies of the move yet")
}
