//! The source's end of one call of `StreamWal`, and the messages that are on their way in it.

use super::Supervisor;
use crate::queue::{MILLI, Micros, SECOND};
use crate::standbys::daemon::since_boot;
use crate::sync::{database, note_confirmation};
use crate::world::World;
use jaco_model::NodeId;
use jaco_state::State;
use jaco_volumes_core::{
    Beats, OpeningStep, Permission, SyncInput, WalEnd, may_feed, opening_steps,
};
use jaco_wal::encode_frame;
use jaco_wire::agent::{ServerCheck, WalConfirmation, WalFrame, WalReceiverObstacle, WalResume};
use std::collections::VecDeque;

/// One call.
#[derive(Debug)]
pub(super) struct Relay {
    /// Tells the call from a later one.
    pub(super) opened_at: Micros,
    /// Each has the time at which it was sent.
    pub(super) frames: VecDeque<(Micros, Vec<u8>)>,
    pub(super) replies: VecDeque<WalConfirmation>,
    pub(super) confirmed: Option<WalConfirmation>,
    caller: NodeId,
    standby: u64,
    resume: Option<WalResume>,
    beats: Beats,
    beat_at: Micros,
}

/// Passes confirmations to the core, and new WAL to the standby.
pub(super) fn drive_relay(
    world: &mut World,
    supervisor: &mut Supervisor,
    state: &State,
    me: &NodeId,
) {
    let Some(mut relay) = supervisor.relay.take() else { return };
    if let Some(check) = supervisor.check.clone() {
        relay.receive_confirmations(world, supervisor, &check);
        if relay.beats.sent_lsn.is_none() {
            relay.begin(world, supervisor, state, &check);
        }
    }
    relay.send_wal(world, supervisor);
    if world.now >= relay.beat_at {
        relay.beat_at = world.now + SECOND;
        let time = supervisor.checked_at;
        let latest = supervisor.check.as_ref().map(|check| WalEnd { lsn: check.written, time });
        let beat = relay.beats.next(latest, since_boot(world));
        relay.send(world, &beat, &[]);
    }
    if may_feed(state, me, &relay.caller, relay.standby) == Permission::Granted {
        supervisor.relay = Some(relay);
    }
}

impl Relay {
    pub(super) fn new(
        caller: NodeId,
        standby: u64,
        resume: Option<WalResume>,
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
            beats: Beats::default(),
            beat_at: now,
        }
    }

    fn receive_confirmations(
        &mut self,
        world: &mut World,
        supervisor: &mut Supervisor,
        check: &ServerCheck,
    ) {
        while let Some(wal) = self.replies.pop_front() {
            self.confirmed = Some(wal);
            let beat_sent = self.beats.answered(&wal);
            if let (Some(sent_at), Some(_)) = (beat_sent, wal.point) {
                note_confirmation(world, sent_at.0 * MILLI);
            }
            supervisor.tell(
                world,
                SyncInput::Confirmed { standby: self.standby, run: check.run, wal, beat_sent },
            );
        }
    }

    fn begin(
        &mut self,
        world: &mut World,
        supervisor: &mut Supervisor,
        state: &State,
        check: &ServerCheck,
    ) {
        let run = check.run;
        let Some(written) =
            supervisor.through_wal_receiver(world, |server| Ok(server.files.written()))
        else {
            return;
        };
        let mut start = written - written % run.segment_bytes;
        for step in opening_steps(check, self.resume) {
            match step {
                OpeningStep::StreamFrom(lsn) => {
                    let wal = supervisor
                        .through_wal_receiver(world, |server| Ok(server.files.wal_from(lsn)));
                    if wal.flatten().is_some() {
                        start = lsn;
                        break;
                    }
                }
                OpeningStep::LeaveSync => {
                    supervisor.tell(world, SyncInput::StreamFailed(WalReceiverObstacle::Gap));
                    if state.sync_record(&database(world)).is_some() {
                        return;
                    }
                }
            }
        }
        supervisor.through_wal_receiver(world, |server| Ok(server.slot.replace(start)));
        self.beats.sent_lsn = Some(start);
        self.send(world, &WalFrame::Begin { run, start, written }, &[]);
    }

    fn send_wal(&mut self, world: &mut World, supervisor: &Supervisor) -> Option<()> {
        let start = self.beats.sent_lsn?;
        let bytes =
            supervisor.through_wal_receiver(world, |server| Ok(server.files.wal_from(start)))??;
        if !bytes.is_empty() {
            self.beats.sent_lsn = Some(start + bytes.len() as u64);
            self.send(world, &WalFrame::Wal { start }, &bytes);
        }
        Some(())
    }

    fn send(&mut self, world: &World, frame: &WalFrame, bytes: &[u8]) {
        self.frames.push_back((world.now, encode_frame(frame, bytes)));
    }
}
