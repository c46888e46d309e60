//! A host of the tests: its kernel's addresses, its daemon's core, and its faults.

use jaco_entry_core::{Binding, EntryCore, HostNetwork, Input, Interface, Mac, Settings};
use jaco_kit_core::Mono;
use jaco_model::request_hold::AddressUse;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

/// The index of each host's only interface.
pub(crate) const INTERFACE: u32 = 2;

/// A host's connection to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    Whole,
    Lost,
    /// It is lost, but the node has not noticed.
    Silent,
}

pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) mac: Mac,
    pub(crate) settings: Settings,
    /// `None` while no daemon runs.
    pub(crate) core: Option<EntryCore>,
    pub(crate) inbox: VecDeque<Input>,
    pub(crate) listened: Vec<Binding>,
    /// The entry's addresses, each with the end of its lifetime.
    pub(crate) assigned: BTreeMap<IpAddr, Mono>,
    pub(crate) own_addresses: Vec<String>,
    pub(crate) contact: Contact,
    pub(crate) is_frozen: bool,
    pub(crate) has_carrier: bool,
    pub(crate) has_default_route: bool,
    /// It has carrier, but no other host gets its packets.
    pub(crate) is_split: bool,
    pub(crate) can_ask: bool,
    /// It is set at first, so that only the tests of the uplink see a split host give way.
    pub(crate) loses_pings: bool,
    pub(crate) command_result: Option<Result<(), String>>,
    /// The proxy's reply to a quiesce; `None` if it never comes.
    pub(crate) usage: Option<AddressUse>,
}

impl Host {
    pub(crate) fn new(number: u8) -> Host {
        Host {
            name: format!("n{number}"),
            mac: Mac([2, 0, 0, 0, 0, number]),
            settings: Settings { offers_http: true, ..Settings::default() },
            core: None,
            inbox: VecDeque::new(),
            listened: Vec::new(),
            assigned: BTreeMap::new(),
            own_addresses: vec![format!("192.168.1.1{number}/24"), format!("fd00::1{number}/64")],
            contact: Contact::Whole,
            is_frozen: false,
            has_carrier: true,
            has_default_route: true,
            is_split: false,
            can_ask: true,
            loses_pings: true,
            command_result: Some(Ok(())),
            usage: Some(AddressUse::Idle),
        }
    }

    pub(crate) fn is_on_link(&self) -> bool {
        self.has_carrier && !self.is_split
    }

    pub(crate) fn tell(&mut self, input: Input) {
        if self.core.is_some() {
            self.inbox.push_back(input);
        }
    }

    pub(crate) fn report_network(&mut self) {
        let interface = Interface {
            index: INTERFACE,
            name: "eth0".to_owned(),
            mac: Some(self.mac),
            has_carrier: self.has_carrier,
            has_default_route: self.has_default_route,
            gateway: self.has_default_route.then_some([192, 168, 1, 1].into()),
            addresses: self.own_addresses.iter().map(|own| own.parse().unwrap()).collect(),
            assigned: self.assigned.keys().copied().collect(),
        };
        let network = HostNetwork { interfaces: vec![interface], sources: Vec::new() };
        self.tell(Input::HostChanged(network));
    }
}
