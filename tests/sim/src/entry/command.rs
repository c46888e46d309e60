//! `entry.command`, and the provider that it tells where to send the packets for an address.
//!
//! A command takes effect at its end, even if its daemon or host has ended meanwhile.

use super::{entry_holder, link, promises, reply_to_entry, tally_entry};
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

pub(super) fn run_entry_command(
    world: &mut World,
    incarnation: Incarnation,
    op: OpId,
    line: &[String],
) {
    let host = incarnation.host;
    let address = match line {
        [program, address, name]
            if program == PROGRAM && name == world.host(host).name.as_str() =>
        {
            address.parse().ok()
        }
        _ => None,
    };
    let Some(address) = address else { return world.violate(format!("{host} runs {line:?}")) };
    promises::check_has_leader(world, host, "runs its command");
    promises::check_is_named(world, host);
    tally_entry(world, |tally| tally.n_commands += 1);
    let is_slow = world.now < world.commands.slow_until;
    let time = world.random.between(50 * MILLI, if is_slow { 30 * SECOND } else { SECOND });
    world.after(time, Event::EntryCommand(CommandRun { incarnation, op, address, is_slow }));
}

pub(crate) fn entry_command_ends(world: &mut World, run: &CommandRun) {
    let CommandRun { incarnation, op, address, is_slow } = *run;
    let host = incarnation.host;
    let result = if world.commands.refused.contains(&host) {
        // The refusal becomes a fault when a command first meets it.
        if world.commands.failed.insert(host) {
            promises::end_calm(world);
        }
        Err("entry.command exited with 1: unauthorized".to_owned())
    } else {
        world.commands.failed.remove(&host);
        world.link.next_hops.insert(address, host);
        if entry_holder(world) != Some(host) {
            world.commands.late_at = Some(world.now);
        }
        Ok(())
    };
    if is_slow {
        promises::end_calm(world);
    }
    world.trace.note(world.now, &[51, host.number()], || {
        format!("{host}   the command for {address} ends: {result:?}")
    });
    link::note_silence(world);
    reply_to_entry(world, incarnation, Input::Finished { op, result });
}
