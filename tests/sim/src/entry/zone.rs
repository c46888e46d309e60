//! The DNS provider of `entry.names`, and the part of invariant 298 that is about its records.
//!
//! A call takes effect when it arrives, even if its daemon has ended or leads no longer.

use super::public_address;
use crate::bug::Bug;
use crate::event::{Event, Incarnation};
use crate::queue::{MILLI, Micros, SECOND};
use crate::world::World;
use jaco_entry_core::{Input, ProviderCall, RecordAction};
use jaco_kit_core::OpId;
use jaco_model::WallMs;
use jaco_model::address_records::AddressRecords;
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

impl World {
    pub(super) fn call_provider(&mut self, incarnation: Incarnation, op: OpId, call: ProviderCall) {
        if call.action != RecordAction::Read {
            self.check_has_leader(incarnation.host, "writes a record");
        }
        let is_slow = self.now < self.zone.fails_until;
        let delay = self.random.between(MILLI, if is_slow { 10 * SECOND } else { 300 * MILLI });
        self.after(delay, Event::ProviderCall(incarnation, op, Box::new(call)));
    }

    pub(crate) fn provider_call_arrives(
        &mut self,
        from: Incarnation,
        op: OpId,
        call: &ProviderCall,
    ) {
        let fails = self.now < self.zone.fails_until && self.random.chance(500);
        // A call that fails may have had its effect.
        let is_served = !fails || self.random.chance(500);
        let mut result = Err("503 Service Unavailable".to_owned());
        if is_served {
            let served = self.serve_provider_call(call);
            if !fails {
                result = served;
            }
        }
        self.trace.note(self.now, &[52, from.host.number()], || {
            format!("{}   the provider has {:?}", from.host, self.zone.records)
        });
        self.reply_to_entry(from, Input::ProviderAnswered { op, result });
    }

    fn serve_provider_call(&mut self, call: &ProviderCall) -> Result<AddressRecords, String> {
        let mut found = self.zone.read(&call.name);
        if self.plan.bug == Some(Bug::BlindRecords) {
            found.foreign.clear();
            found.addresses.remove(&FOREIGN);
        }
        let RecordAction::Change { from, to } = &call.action else {
            self.tally_entry(|tally| tally.n_foreign_reads += u64::from(is_foreign(&found)));
            return Ok(found);
        };
        if found.addresses != *from || !found.foreign.is_empty() {
            return Err("the records have changed since they were read".to_owned());
        }
        let change = self.zone.change(&call.name, to);
        self.require(change.map_err(|what| format!("invariant 298: {what}")));
        self.tally_entry(|tally| tally.n_record_changes += 1);
        Ok(self.zone.read(&call.name))
    }

    /// Gives a name a record of somebody else, or takes that away.
    pub(super) fn toggle_foreign_record(&mut self) {
        let name = self.random.pick(&NAMES).unwrap_or_default();
        let records = self.zone.records.entry(name.to_owned()).or_default();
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
    pub(super) fn check_names_settled(&self) -> Result<(), String> {
        let state = &self.ledger.newest;
        let Some(settings) = state.entry_settings() else { return Ok(()) };
        let wanted = state.wanted_entry_records(WallMs(self.true_time())).unwrap_or_default();
        let mut needed = self.entry_addresses();
        if needed.is_empty() {
            needed.extend(self.entry_holder().map(public_address));
        }
        for name in &settings.names {
            let records = self.zone.read(name);
            let is_right = records.addresses == wanted.addresses
                && needed.iter().all(|address| records.addresses.contains(address));
            if !is_right && !is_foreign(&records) {
                return Err(format!("{name} has {:?}, and not {wanted:?}", records.addresses));
            }
        }
        Ok(())
    }
}
