//! Builds the A, SRV and PTR records of a view: the names visible from one set of networks.

use crate::name::{Key, key};
use crate::tlds::is_top_level;
use crate::zone_input::{ContainerEntry, NamedPort, ServiceEntry};
use jaco_model::DeploymentName;
use jaco_model::entity::Scope;
use jaco_model::spec::{DNS_ZONE as ZONE, Protocol};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The records visible to those containers of a deployment that have the same set of networks.
#[derive(Debug)]
pub(crate) struct View {
    names: BTreeMap<Key, Records>,
    pointers: BTreeMap<Ipv4Addr, Key>,
}

/// The records of one name. A name without records still exists.
#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    /// A records.
    pub(crate) addresses: Box<[Ipv4Addr]>,
    /// SRV records.
    pub(crate) services: Box<[Target]>,
}

/// One SRV record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// Port in the container.
    pub(crate) port: u16,
    /// The replica's fully qualified name, as a key.
    pub(crate) name: Arc<[u8]>,
    pub(crate) address: Ipv4Addr,
}

impl View {
    pub(crate) fn build<'d>(
        deployment: &DeploymentName,
        scopes: &BTreeSet<&Scope>,
        uses_slots: bool,
        services: impl Iterator<Item = &'d ServiceEntry>,
        containers: impl Iterator<Item = &'d ContainerEntry>,
    ) -> View {
        let mut names =
            ViewBuilder { deployment, own: BTreeMap::new(), other_deployments: BTreeMap::new() };
        for service in services {
            names.add_service(service, scopes, uses_slots);
        }
        let mut pointers = BTreeMap::new();
        for container in containers {
            names.add_container(container, scopes, &mut pointers);
        }
        View { names: names.finish(), pointers }
    }

    /// Returns the records of a key, or `None` if the name does not exist in this view.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Records> {
        self.names.get(name)
    }

    /// Returns the PTR target of an address.
    pub(crate) fn reverse(&self, address: Ipv4Addr) -> Option<&[u8]> {
        self.pointers.get(&address).map(|name| &**name)
    }
}

/// The records of one name while the view is being built.
#[derive(Default)]
struct RecordsBuilder {
    addresses: BTreeSet<Ipv4Addr>,
    services: BTreeSet<Target>,
}

/// A view under construction. An unqualified name resolves to the view's own deployment first, and
/// otherwise to a deployment that shares a network.
struct ViewBuilder<'d> {
    deployment: &'d DeploymentName,
    own: BTreeMap<Key, RecordsBuilder>,
    other_deployments: BTreeMap<Key, RecordsBuilder>,
}

impl ViewBuilder<'_> {
    /// Creates the names of a service, which exist even if it has no replica.
    fn add_service(&mut self, service: &ServiceEntry, scopes: &BTreeSet<&Scope>, uses_slots: bool) {
        let shared = service.networks.iter().filter(|(scope, _)| scopes.contains(scope));
        let aliases: BTreeSet<&str> =
            shared.flat_map(|(_, names)| names).map(String::as_str).collect();
        for name in aliases.into_iter().chain([service.name.as_str()]) {
            self.add(name, &service.deployment, |_| {});
            for port in &service.ports {
                self.add(&srv_name(port, name), &service.deployment, |_| {});
            }
        }
        self.add(&format!("tasks.{}", service.name), &service.deployment, |_| {});
        for (scope, address) in &service.delayed_addresses {
            if !uses_slots || !scopes.contains(scope) {
                continue;
            }
            let aliases = service.networks.get(scope).into_iter().flatten();
            for name in aliases.chain([&service.name]) {
                self.add(name, &service.deployment, |records| {
                    records.addresses.insert(*address);
                });
            }
        }
    }

    fn add_container(
        &mut self,
        container: &ContainerEntry,
        scopes: &BTreeSet<&Scope>,
        pointers: &mut BTreeMap<Ipv4Addr, Key>,
    ) {
        let ContainerEntry { replica, deployment, service, .. } = container;
        // The name of a replica exists even while it has no address or does not run.
        self.add(replica, deployment, |_| {});
        let full_name = key(&format!("{replica}.{deployment}.{ZONE}"));
        for (scope, attachment) in &container.networks {
            if !scopes.contains(scope) {
                continue;
            }
            let Some(address) = attachment.address else {
                continue;
            };
            if !container.is_running {
                continue;
            }
            self.add(replica, deployment, |records| {
                records.addresses.insert(address);
            });
            self.add(&format!("tasks.{service}"), deployment, |records| {
                records.addresses.insert(address);
            });
            if !container.shares_namespace
                && let Some(name) = &full_name
            {
                pointers.insert(address, name.clone());
            }
            if !container.shares_namespace
                && let Some(slot) = attachment.slot_address
            {
                // Servers that use forward-confirmed reverse DNS need a PTR target that resolves
                // back to the slot address.
                let name = format!("{replica}.{service}.{deployment}.{ZONE}");
                if let Some(name) = key(&name) {
                    self.own.entry(name.clone()).or_default().addresses.insert(slot);
                    pointers.insert(slot, name);
                }
            }
            // Unlike replica and `tasks.` names, service names resolve only to ready replicas.
            if !container.is_ready {
                continue;
            }
            let aliases = attachment.aliases.iter().map(String::as_str);
            for name in aliases.chain([service.as_str()]) {
                self.add(name, deployment, |records| {
                    records.addresses.insert(attachment.slot_address.unwrap_or(address));
                });
                for port in &container.ports {
                    let Some(target) = &full_name else { break };
                    let target = Target { port: port.port, name: Arc::from(&**target), address };
                    self.add(&srv_name(port, name), deployment, |records| {
                        records.services.insert(target.clone());
                    });
                }
            }
        }
    }

    /// Applies `add` to every form of a name: with and without the deployment and the zone.
    fn add(&mut self, name: &str, deployment: &DeploymentName, add: impl Fn(&mut RecordsBuilder)) {
        let bare =
            if deployment == self.deployment { &mut self.own } else { &mut self.other_deployments };
        for spelling in [name.to_owned(), format!("{name}.{ZONE}")] {
            if let Some(key) = key(&spelling) {
                add(bare.entry(key).or_default());
            }
        }
        let short = (!is_top_level(deployment.as_str())).then(|| format!("{name}.{deployment}"));
        for spelling in short.into_iter().chain([format!("{name}.{deployment}.{ZONE}")]) {
            if let Some(key) = key(&spelling) {
                // A name qualified by its deployment means the same in every view.
                add(self.own.entry(key).or_default());
            }
        }
    }

    fn finish(self) -> BTreeMap<Key, Records> {
        let mut all = self.other_deployments;
        // Own names replace equal names of other deployments.
        all.extend(self.own);
        let zone = key(ZONE).unwrap_or_default();
        let mut names: BTreeMap<Key, Records> = BTreeMap::new();
        for (name, builder) in all {
            if name.ends_with(&zone) {
                add_empty_non_terminals(&name, &zone, &mut names);
            }
            let records = Records {
                addresses: builder.addresses.into_iter().collect(),
                services: builder.services.into_iter().collect(),
            };
            names.insert(name, records);
        }
        add_empty_non_terminals(&zone, &zone, &mut names);
        names
    }
}

/// Adds the empty non-terminals from `name` up to the zone apex (RFC 8020 §2).
fn add_empty_non_terminals(name: &[u8], zone: &[u8], names: &mut BTreeMap<Key, Records>) {
    let mut above = name;
    while above.len() >= zone.len() {
        if !names.contains_key(above) {
            names.insert(above.into(), Records::default());
        }
        match above.first() {
            Some(length) => above = &above[usize::from(*length) + 1..],
            None => break,
        }
    }
}

fn srv_name(port: &NamedPort, name: &str) -> String {
    let protocol = match port.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    };
    format!("_{}._{protocol}.{name}", port.name)
}
