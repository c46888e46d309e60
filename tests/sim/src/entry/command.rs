//! `entry.command`, and the provider that it tells where to send the packets for an address.
//!
//! A command takes effect at its end, even if its daemon or host has ended meanwhile.

use crate::event::{Event, HostId, Incarnation};
use crate::queue::{MILLI, Micros, SECOND};
use crate::world::World;
use jaco_entry_core::Input;
use jaco_kit_core::OpId;
use std::collections::BTreeSet;
use std::net::IpAddr;

pub(super) const PROGRAM: &str = "/usr/local/bin/assign-address";

/// The faults of the commands.
#[derive(Debug, Default)]
pub(crate) struct Commands {
    /// The hosts whose commands the provider refuses.
    pub(super) refused: BTreeSet<HostId>,
    /// The hosts whose last command has failed.
    failed: BTreeSet<HostId>,
    /// The provider is slow until then.
    pub(super) slow_until: Micros,
    /// The last time at which a command took an address from the holder.
    pub(super) late_at: Option<Micros>,
}

/// A command that has been started.
#[derive(Debug)]
pub(crate) struct CommandRun {
    incarnation: Incarnation,
    op: OpId,
    address: IpAddr,
    is_slow: bool,
}

impl World {
    pub(super) fn run_entry_command(
        &mut self,
        incarnation: Incarnation,
        op: OpId,
        line: &[String],
    ) {
        let host = incarnation.host;
        let address = match line {
            [program, address, name]
                if program == PROGRAM && name == self.host(host).name.as_str() =>
            {
                address.parse().ok()
            }
            _ => None,
        };
        let Some(address) = address else { return self.violate(format!("{host} runs {line:?}")) };
        self.check_has_leader(host, "runs its command");
        self.check_is_named(host);
        self.tally_entry(|tally| tally.n_commands += 1);
        let is_slow = self.now < self.commands.slow_until;
        let time = self.random.between(50 * MILLI, if is_slow { 30 * SECOND } else { SECOND });
        self.after(time, Event::EntryCommand(CommandRun { incarnation, op, address, is_slow }));
    }

    pub(crate) fn entry_command_ends(&mut self, run: &CommandRun) {
        let CommandRun { incarnation, op, address, is_slow } = *run;
        let host = incarnation.host;
        let result = if self.commands.refused.contains(&host) {
            // The refusal becomes a fault when a command first meets it.
            if self.commands.failed.insert(host) {
                self.end_calm();
            }
            Err("entry.command exited with 1: unauthorized".to_owned())
        } else {
            self.commands.failed.remove(&host);
            self.link.next_hops.insert(address, host);
            if self.entry_holder() != Some(host) {
                self.commands.late_at = Some(self.now);
            }
            Ok(())
        };
        if is_slow {
            self.end_calm();
        }
        self.trace.note(self.now, &[51, host.number()], || {
            format!("{host}   the command for {address} ends: {result:?}")
        });
        self.note_silence();
        self.reply_to_entry(incarnation, Input::Finished { op, result });
    }
}
