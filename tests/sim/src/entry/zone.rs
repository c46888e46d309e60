//! The DNS provider of `entry.names`, and the part of invariant 298 that is about its records.
//!
//! A call takes effect when it arrives, even if its daemon has ended or leads no longer.

use super::{entry_addresses, entry_holder, promises, public_address, reply_to_entry, tally_entry};
use crate::bug::Bug;
use crate::event::{Event, Incarnation};
use crate::queue::{MILLI, Micros, SECOND};
use crate::world::World;
use jaco_entry_core::{Input, ProviderCall, RecordAction};
use jaco_kit_core::OpId;
use jaco_model::WallMs;
use jaco_model::address_records::AddressRecords;
use jaco_queries::wanted_entry_records;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

pub(super) const PROVIDER: &str = "registrar";

const NAMES: [&str; 3] = ["example.com", "*.example.com", "www.example.org"];

/// The values of `entry.names`.
pub(super) const NAME_LISTS: [&str; 3] =
    ["example.com,*.example.com", "example.com", "*.example.com,www.example.org"];

/// An address of somebody else, in TEST-NET-3.
const FOREIGN: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 9));

/// The provider's records and faults.
#[derive(Debug, Default)]
pub(crate) struct Zone {
    records: BTreeMap<String, AddressRecords>,
    /// Until then calls are slow, and half of them fail.
    pub(super) fails_until: Micros,
}

impl Zone {
    fn read(&self, name: &str) -> AddressRecords {
        self.records.get(name).cloned().unwrap_or_default()
    }

    /// Fails if the change breaks a promise, which no provider would prevent.
    fn change(&mut self, name: &str, to: &BTreeSet<IpAddr>) -> Result<(), String> {
        let records = self.records.entry(name.to_owned()).or_default();
        let old = &records.addresses;
        if is_foreign(records) {
            return Err(format!("{name} is changed although it has {records:?}"));
        }
        if to.is_empty() {
            return Err(format!("{name} becomes empty"));
        }
        if !to.is_superset(old) && !to.is_subset(old) {
            return Err(format!("{name} loses one of {old:?} before it has all of {to:?}"));
        }
        records.addresses.clone_from(to);
        Ok(())
    }
}

fn is_foreign(records: &AddressRecords) -> bool {
    records.addresses.contains(&FOREIGN) || !records.foreign.is_empty()
}

pub(super) fn call_provider(
    world: &mut World,
    incarnation: Incarnation,
    op: OpId,
    call: ProviderCall,
) {
    if call.action != RecordAction::Read {
        promises::check_has_leader(world, incarnation.host, "writes a record");
    }
    let is_slow = world.now < world.zone.fails_until;
    let delay = world.random.between(MILLI, if is_slow { 10 * SECOND } else { 300 * MILLI });
    world.after(delay, Event::ProviderCall(incarnation, op, Box::new(call)));
}

pub(crate) fn provider_call_arrives(
    world: &mut World,
    from: Incarnation,
    op: OpId,
    call: &ProviderCall,
) {
    let fails = world.now < world.zone.fails_until && world.random.chance(500);
    // A call that fails may have had its effect.
    let is_served = !fails || world.random.chance(500);
    let mut result = Err("503 Service Unavailable".to_owned());
    if is_served {
        let served = serve_provider_call(world, call);
        if !fails {
            result = served;
        }
    }
    world.trace.note(world.now, &[52, from.host.number()], || {
        format!("{}   the provider has {:?}", from.host, world.zone.records)
    });
    reply_to_entry(world, from, Input::ProviderAnswered { op, result });
}

fn serve_provider_call(world: &mut World, call: &ProviderCall) -> Result<AddressRecords, String> {
    let mut found = world.zone.read(&call.name);
    if world.plan.bug == Some(Bug::BlindRecords) {
        found.foreign.clear();
        found.addresses.remove(&FOREIGN);
    }
    let RecordAction::Change { from, to } = &call.action else {
        tally_entry(world, |tally| tally.n_foreign_reads += u64::from(is_foreign(&found)));
        return Ok(found);
    };
    if found.addresses != *from || !found.foreign.is_empty() {
        return Err("the records have changed since they were read".to_owned());
    }
    let change = world.zone.change(&call.name, to);
    world.require(change.map_err(|what| format!("invariant 298: {what}")));
    tally_entry(world, |tally| tally.n_record_changes += 1);
    Ok(world.zone.read(&call.name))
}

/// Gives a name a record of somebody else, or takes that away.
pub(super) fn toggle_foreign_record(world: &mut World) {
    let name = world.random.pick(&NAMES).unwrap_or_default();
    let records = world.zone.records.entry(name.to_owned()).or_default();
    if is_foreign(records) {
        records.addresses.remove(&FOREIGN);
        records.foreign.clear();
    } else if records.addresses.is_empty() {
        records.foreign.insert("CNAME lb.example.net".to_owned());
    } else {
        records.addresses.insert(FOREIGN);
    }
}

/// Checks that each name without a foreign record leads to the holder, and only to wanted hosts.
pub(super) fn check_names_settled(world: &World) -> Result<(), String> {
    let state = &world.ledger.newest;
    let Some(settings) = state.entry_settings() else { return Ok(()) };
    let wanted = wanted_entry_records(state, WallMs(world.true_time())).unwrap_or_default();
    let mut needed = entry_addresses(world);
    if needed.is_empty() {
        needed.extend(entry_holder(world).map(public_address));
    }
    for name in &settings.names {
        let records = world.zone.read(name);
        let is_right = records.addresses == wanted.addresses
            && needed.iter().all(|address| records.addresses.contains(address));
        if !is_right && !is_foreign(&records) {
            return Err(format!("{name} has {:?}, and not {wanted:?}", records.addresses));
        }
    }
    Ok(())
}
