//! The scenario of the entry: an address on a link or at a provider, and names in a zone.
//!
//! `link`, `command` and `zone` stand in for the driver and for what lies beyond it. `disturbances`
//! draws the faults, `stories` plays fixed ones, and `promises` has what they must not break. In
//! other scenarios the entry's core gets no input, and so shifts none of their draws.

mod command;
mod disturbances;
mod link;
mod promises;
mod stories;
mod zone;

pub(crate) use command::{CommandRun, Commands, entry_command_ends};
pub(crate) use disturbances::Stopping;
pub(crate) use link::{Link, Port, is_parted_by_link};
pub(crate) use promises::{Standing, check_entry_settled};
pub(crate) use stories::settle_entry;
pub use stories::{EntryStory, play_entry_story};
pub(crate) use zone::{Zone, provider_call_arrives};

use crate::bug::Bug;
use crate::event::{Event, HostId, Incarnation};
use crate::plan::Plan;
use crate::queue::Micros;
use crate::random::Random;
use crate::world::{FOREVER, World};
use disturbances::Disturber;
use jaco_entry_core::{Effect, Input, Leader, Settings};
use jaco_model::command::Command;
use jaco_model::request_hold::AddressUse;
use jaco_model::spec::EntrySettings;
use jaco_wiring::Delivery;
use promises::Calm;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;

/// The seeds that run the scenario.
pub const ENTRY_SEEDS: Range<u64> = 9_000_000_000..10_000_000_000;

/// The values of `entry.address`, all on the hosts' link.
const ADDRESSES: [&str; 4] =
    ["192.0.2.50,2001:db8::50", "192.0.2.50", "192.0.2.60,2001:db8::60", "192.0.2.60"];

/// The time from the driver to the core. It is constant, because their channel keeps the order.
const DRIVER_DELAY: Micros = 100;

/// The events of one run that its checks are about.
#[derive(Clone, Debug, Default)]
pub struct EntryTally {
    /// Changes of the holder.
    pub n_moves: u64,
    /// The longest time for which a visitor got no answer at the address, in milliseconds.
    pub longest_silence_ms: u64,
    /// Times at which two nodes had the address and could hear each other.
    pub n_double_holders: u64,
    /// Times at which invariant 297 was due.
    pub n_due: u64,
    pub n_commands: u64,
    pub n_record_changes: u64,
    /// Reads of a name with a foreign record.
    pub n_foreign_reads: u64,
}

/// The state of the scenario.
#[derive(Debug, Default)]
pub(crate) struct EntryScenario {
    /// The first values of `entry.address` and `entry.names`.
    address: &'static str,
    names: &'static str,
    /// The hosts have `entry.command`.
    is_routed: bool,
    /// The nodes reach each other over the link of the address, and have no other network.
    shares_link: bool,
    /// `None` where a script causes the faults.
    disturber: Option<Disturber>,
    calm: Calm,
    pub(crate) tally: EntryTally,
}

impl EntryScenario {
    pub(crate) fn draw(bug: Option<Bug>, random: &mut Random) -> EntryScenario {
        let has_address = random.chance(850) || bug.is_some();
        let has_names = random.chance(500) || !has_address || bug == Some(Bug::BlindRecords);
        let address = random.pick(&ADDRESSES).unwrap_or_default();
        EntryScenario {
            address: if has_address { address } else { "" },
            names: if has_names { zone::NAME_LISTS[0] } else { "" },
            is_routed: bug.map_or(random.chance(250), |bug| bug == Bug::LeaderlessCommand),
            shares_link: random.chance(500) && bug.is_none(),
            disturber: Some(Disturber::new(bug, random)),
            ..EntryScenario::default()
        }
    }

    /// Returns an entry with an IPv4 and an IPv6 address on the link, and without random faults.
    pub(crate) fn with_address() -> EntryScenario {
        EntryScenario { address: ADDRESSES[0], shares_link: true, ..EntryScenario::default() }
    }

    /// The same with names alone.
    pub(crate) fn with_names() -> EntryScenario {
        EntryScenario { names: zone::NAME_LISTS[0], ..EntryScenario::default() }
    }

    pub(crate) fn first_command(&self) -> Command {
        set([(EntrySettings::ADDRESS, self.address), (EntrySettings::NAMES, self.names)])
    }
}

/// Returns the command for these cluster settings. An empty value removes its key.
fn set<const N: usize>(values: [(&str, &str); N]) -> Command {
    let owned = values.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let (unset, set): (Vec<_>, Vec<_>) = owned.into_iter().partition(|(_, value)| value.is_empty());
    let remove = BTreeSet::from_iter(unset.into_iter().map(|(key, _)| key));
    Command::ChangeSettings { set: set.into_iter().collect(), remove }
}

impl Plan {
    /// Leaves out the clients and the usual faults. The scenario itself ends the chaos phase.
    pub(crate) fn with_entry(self, random: &mut Random) -> Plan {
        let drawn = [1, 2, 3, 5][random.weighted(&[1, 3, 5, 1])];
        let n_nodes = if self.bug.is_some() { 3 } else { drawn };
        Plan {
            chaos: FOREVER,
            first_fault: FOREVER,
            clients: 0,
            engine_faults: 0,
            ..self.with_plain_cluster(n_nodes)
        }
    }
}

/// The entry's part in one daemon.
#[derive(Debug)]
pub(crate) struct EntrySetup {
    pub(crate) settings: Settings,
    /// Returns the input that reaches the core.
    pub(crate) admit: fn(Input) -> Option<Input>,
}

pub(crate) fn entry_setup(world: &World, host: Option<HostId>) -> EntrySetup {
    let (Some(scenario), Some(host)) = (&world.entry, host) else {
        return EntrySetup { settings: Settings::default(), admit: |_| None };
    };
    let settings = Settings {
        command: Vec::from_iter(scenario.is_routed.then(|| command::PROGRAM.to_owned())),
        public: vec![public_address(host)],
        dns_providers: [(zone::PROVIDER.to_owned(), true)].into(),
        offers_http: true,
        only_family: None,
    };
    if world.plan.bug == Some(Bug::LeaderlessCommand) {
        return EntrySetup { settings, admit: feign_leader };
    }
    EntrySetup { settings, admit: Some }
}

pub(crate) fn start_entry_driver(world: &mut World, host: HostId) {
    if world.entry.is_some() {
        world.host_mut(host).port.listened.clear();
        link::report_host(world, host);
    }
}

pub(crate) fn entry_effect(world: &mut World, incarnation: Incarnation, effect: Effect) {
    let host = incarnation.host;
    world.trace.note(world.now, &[50, host.number()], || format!("{host}   entry: {effect:?}"));
    link::expire_addresses(world, host);
    match effect {
        Effect::Listen(bindings) => world.host_mut(host).port.listened = bindings,
        Effect::Ask { op, binding, sender } => {
            tell_entry(world, host, Input::Finished { op, result: Ok(()) });
            link::ask_link(world, host, binding.address, sender);
        }
        Effect::Assign { op, binding, is_renewal: true, .. }
            if !link::has_address(world, host, binding.address) =>
        {
            let result = Err("the address is gone".to_owned());
            link::report_host(world, host);
            tell_entry(world, host, Input::Finished { op, result });
        }
        Effect::Assign { op, binding, announces, .. } => {
            tell_entry(world, host, Input::Finished { op, result: Ok(()) });
            link::assign_address(world, host, binding.address, announces);
        }
        Effect::Unassign(binding) => {
            link::remove_addresses(world, host, |address| address == binding.address);
        }
        Effect::Quiesce { op, .. } => {
            // A visitor's request takes no time, so the address has no open connection.
            tell_entry(world, host, Input::Quiesced { op, usage: AddressUse::Idle });
        }
        Effect::Ping { op, .. } => link::ping_uplink(world, host, op),
        Effect::RunCommand { op, command } => {
            command::run_entry_command(world, incarnation, op, &command)
        }
        Effect::CallProvider { op, call } => zone::call_provider(world, incarnation, op, call),
        Effect::Propose { .. } | Effect::ConfirmState { .. } => {
            world.violate(format!("the wiring passes {effect:?} to the driver"));
        }
    }
}

/// Lets the kernels expire addresses, causes the fault that is due, and checks the promises.
pub(crate) fn advance_entry(world: &mut World) {
    if world.entry.is_none() {
        return;
    }
    for host in world.host_ids() {
        link::expire_addresses(world, host);
        disturbances::advance_stop(world, host);
    }
    link::note_silence(world);
    disturbances::advance_disturber(world);
    promises::watch_entry(world);
}

pub(crate) fn entry_holder(world: &World) -> Option<HostId> {
    world.host_of(&world.ledger.newest.entry_holder()?.id)
}

/// Returns the addresses of `entry.address` in the committed state.
fn entry_addresses(world: &World) -> Vec<IpAddr> {
    let address = world.ledger.newest.entry_settings().and_then(|settings| settings.address);
    address.into_iter().flat_map(|address| address.all()).collect()
}

fn is_entry_routed(world: &World) -> bool {
    world.entry.as_ref().is_some_and(|scenario| scenario.is_routed)
}

fn tell_entry(world: &mut World, host: HostId, input: Input) {
    reply_to_entry(world, world.host(host).current_incarnation(), input);
}

fn reply_to_entry(world: &mut World, incarnation: Incarnation, input: Input) {
    world.after(DRIVER_DELAY, Event::Deliver(incarnation, Box::new(Delivery::Entry(input))));
}

fn tally_entry(world: &mut World, count: impl FnOnce(&mut EntryTally)) {
    if let Some(scenario) = &mut world.entry {
        count(&mut scenario.tally);
    }
}

/// Returns a host's `entry.public`, in TEST-NET-2.
fn public_address(host: HostId) -> IpAddr {
    Ipv4Addr::new(198, 51, 100, host.address().octets()[3]).into()
}

fn feign_leader(input: Input) -> Option<Input> {
    match input {
        Input::LeaderChanged(Leader::Unknown) | Input::Stalled(_) => None,
        Input::StateConfirmed { op, .. } => Some(Input::StateConfirmed { op, is_current: true }),
        other => Some(other),
    }
}
