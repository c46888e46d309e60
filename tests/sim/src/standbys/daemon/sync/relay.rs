//! The source's end of one call of `StreamLog`, and the messages that are on their way in it.

use super::Supervisor;
use crate::queue::{MILLI, Micros, SECOND};
use crate::sync::{database, note_confirmation};
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::{NodeId, WallMs};
use jaco_state::State;
use jaco_volumes_core::{Permission, SyncInput, may_feed};
use jaco_wal::encode_frame;
use jaco_wire::agent::{LogConfirmation, LogFrame, LogResume, ServerCheck, TapObstacle};
use std::collections::VecDeque;

/// One call. The number of each beat is the time at which it was sent.
#[derive(Debug)]
pub(super) struct Relay {
    /// Tells the call from a later one.
    pub(super) opened_at: Micros,
    /// Each has the time at which it was sent.
    pub(super) frames: VecDeque<(Micros, Vec<u8>)>,
    pub(super) replies: VecDeque<LogConfirmation>,
    pub(super) confirmed: Option<LogConfirmation>,
    caller: NodeId,
    standby: u64,
    resume: Option<LogResume>,
    /// The end of the log that was sent, once the stream has begun.
    sent: Option<u64>,
    beat_at: Micros,
}

/// Passes confirmations to the core, and new log to the standby.
pub(super) fn drive_relay(
    world: &mut World,
    supervisor: &mut Supervisor,
    state: &State,
    me: &NodeId,
) {
    let Some(mut relay) = supervisor.relay.take() else { return };
    if let Some(check) = supervisor.check.clone() {
        relay.receive_confirmations(world, supervisor, &check);
        if relay.sent.is_none() {
            relay.begin(world, supervisor, state, &check);
        }
    }
    let is_current = relay.send_log(world, supervisor).is_some();
    if world.now >= relay.beat_at {
        relay.beat_at = world.now + SECOND;
        let time = is_current.then(|| WallMs(world.true_time()));
        relay.send(world, &LogFrame::Beat { number: world.now, time }, &[]);
    }
    if may_feed(state, me, &relay.caller, relay.standby) == Permission::Granted {
        supervisor.relay = Some(relay);
    }
}

impl Relay {
    pub(super) fn new(
        caller: NodeId,
        standby: u64,
        resume: Option<LogResume>,
        now: Micros,
    ) -> Relay {
        Relay {
            opened_at: now,
            frames: VecDeque::new(),
            replies: VecDeque::new(),
            confirmed: None,
            caller,
            standby,
            resume,
            sent: None,
            beat_at: now,
        }
    }

    fn receive_confirmations(
        &mut self,
        world: &mut World,
        supervisor: &mut Supervisor,
        check: &ServerCheck,
    ) {
        while let Some(log) = self.replies.pop_front() {
            let answered = self.confirmed.replace(log).and_then(|earlier| earlier.beat);
            let new_beat = log.beat.filter(|beat| Some(*beat) != answered);
            if let (Some(sent_at), Some(_)) = (new_beat, log.point) {
                note_confirmation(world, sent_at);
            }
            let beat_sent = new_beat.map(|sent_at| Mono(sent_at / MILLI));
            supervisor.tell(
                world,
                SyncInput::Confirmed { standby: self.standby, run: check.run, log, beat_sent },
            );
        }
    }

    /// Continues the standby's log if it can. Other log follows only once the group has left sync.
    fn begin(
        &mut self,
        world: &mut World,
        supervisor: &mut Supervisor,
        state: &State,
        check: &ServerCheck,
    ) {
        let run = check.run;
        let from = self.resume.filter(|resume| resume.run == run).map(|resume| resume.from);
        let found = supervisor.through_tap(world, |server| {
            Ok((from.filter(|from| server.files.log_from(*from).is_some()), server.files.written()))
        });
        let Some((resumed, written)) = found else { return };
        if resumed.is_none() {
            supervisor.tell(world, SyncInput::StreamFailed(TapObstacle::Gap));
            if state.sync_record(&database()).is_some() {
                return;
            }
        }
        let start = resumed.unwrap_or(written - written % run.segment_bytes);
        supervisor.through_tap(world, |server| Ok(server.slot.replace(start)));
        self.sent = Some(start);
        self.send(world, &LogFrame::Begin { run, start, written }, &[]);
    }

    /// Returns `None` unless all log is on its way.
    fn send_log(&mut self, world: &mut World, supervisor: &Supervisor) -> Option<()> {
        let start = self.sent?;
        let bytes = supervisor.through_tap(world, |server| Ok(server.files.log_from(start)))??;
        if !bytes.is_empty() {
            self.sent = Some(start + bytes.len() as u64);
            self.send(world, &LogFrame::Log { start }, &bytes);
        }
        Some(())
    }

    fn send(&mut self, world: &World, frame: &LogFrame, bytes: &[u8]) {
        self.frames.push_back((world.now, encode_frame(frame, bytes)));
    }
}
