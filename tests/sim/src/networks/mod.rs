//! The scenario of a site on networks that fail in part.
//!
//! `script` draws and causes the faults, `underlay` decides where packets arrive, and `own_address`
//! stands in for the membership driver. `site` is the deployment, `visitors` use it, and `promises`
//! has the invariants. `planned_work` restarts the services before the first fault. In other
//! scenarios, no address changes and no visitor comes.

pub(crate) mod own_address;
mod planned_work;
mod promises;
mod script;
pub(crate) mod site;
pub(crate) mod underlay;
pub(crate) mod visitors;

pub(crate) use planned_work::check_planned_stops;
pub(crate) use promises::check_networks_settled;

use crate::bug::Bug;
use crate::event::HostId;
use crate::host::Host;
use crate::plan::{NetworkConditions, Plan};
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use crate::world::{FOREVER, World};
use planned_work::PlannedWork;
use promises::Outage;
use script::Script;
use site::Site;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The seeds that run the scenario. Eight in a row have each kind of fault.
pub const NETWORK_SEEDS: Range<u64> = 12_000_000_000..13_000_000_000;

const VISIT_EVERY: Micros = SECOND;

/// The events of one run that its checks are about.
#[derive(Clone, Debug, Default)]
pub struct NetworkTally {
    /// Visits at which invariant 320 was due.
    pub n_due: u64,
    /// Restarts of a daemon on another address.
    pub n_adoptions: u64,
    /// Checks of invariant 380 at which a proxy held its visitors.
    pub n_held: u64,
}

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Networks {
    n_hosts: usize,
    /// The hosts with a second address.
    on_vpn: BTreeSet<HostId>,
    /// A router lets those hosts connect to the LAN through the VPN.
    has_subnet_router: bool,
    /// Hostnames resolve to the addresses on the LAN.
    has_names: bool,
    /// The proxies do not count the visits, and so depend on their probes.
    is_quiet: bool,
    pub(crate) site: Site,
    work: PlannedWork,
    script: Script,
    next_visit: Micros,
    /// The hosts whose last visitor has failed.
    outages: BTreeMap<HostId, Outage>,
    pub(crate) tally: NetworkTally,
}

impl Networks {
    pub(crate) fn draw(seed: u64, bug: Option<Bug>, random: &mut Random) -> Networks {
        let has_bug = bug.is_some_and(Bug::is_of_networks);
        let n_hosts = if has_bug { 3 } else { 1 + random.weighted(&[2, 3, 8, 2, 1]) };
        let hosts = Vec::from_iter((0..n_hosts).map(HostId));
        let vpn_per_mille = if has_bug { 1_000 } else { 500 * random.between(0, 2) };
        let has_names = !has_bug && random.chance(300);
        let script = Script::exposing(bug, &hosts)
            .unwrap_or_else(|| Script::draw(seed, &hosts, has_names, random));
        Networks {
            n_hosts,
            on_vpn: script::some_of(&hosts, vpn_per_mille, random),
            has_subnet_router: random.chance(500),
            has_names,
            is_quiet: random.chance(300),
            site: Site::draw(random),
            work: if has_bug { PlannedWork::default() } else { PlannedWork::draw(random) },
            script,
            next_visit: 0,
            outages: BTreeMap::new(),
            tally: NetworkTally::default(),
        }
    }

    /// Gives the hosts on the VPN their second address.
    pub(crate) fn connect_vpn(&self, hosts: &mut [Host]) {
        for host in &self.on_vpn {
            hosts[host.0].addresses.join_vpn();
        }
    }
}

impl Plan {
    /// Leaves out the clients and the usual faults. The scenario itself ends the chaos phase.
    pub(crate) fn with_networks(self, scenario: Option<&Networks>) -> Plan {
        let Some(scenario) = scenario else { return self };
        Plan {
            chaos: FOREVER,
            first_fault: FOREVER,
            network: NetworkConditions::healthy(),
            clients: 0,
            engine_faults: 0,
            ..self.with_plain_cluster(scenario.n_hosts)
        }
    }
}

/// Begins and ends the faults that are due, sends the visitors, and checks the promises.
pub(crate) fn advance_networks(world: &mut World) {
    let Some(scenario) = &mut world.networks else { return };
    if world.now >= scenario.next_visit {
        scenario.next_visit = world.now + VISIT_EVERY;
        promises::watch_site(world);
    }
    check_planned_stops(world);
    script::advance_script(world);
    own_address::check_addresses(world);
}
