//! The services that a service needs to answer a request, and those that can stand in for it (ADR 0137).
//!
//! Both follow from `depends_on` and from the [hosts](super::named_hosts) that the services name. They are
//! tested with the environments of common images in the scheduler's `used_services.rs`.

use super::named_hosts::{NamedHost, hosts_in_arguments, hosts_in_variable};
use super::{DeploymentSpec, ServiceSpec};
use crate::ServiceName;
use crate::database::Database;
use crate::indexed::Derived;
use crate::name::repository;
use std::collections::{BTreeMap, BTreeSet};

/// The suffix under which each name of the cluster's DNS also exists.
pub const DNS_ZONE: &str = "jaco.internal";

static NO_SERVICES: BTreeSet<ServiceName> = BTreeSet::new();

impl DeploymentSpec {
    /// Returns the other services that a service uses, directly or through a third one: its required
    /// `depends_on`, the owners of its namespaces, and those that its environment names as a host.
    pub fn services_used_by(&self, service: &ServiceName) -> &BTreeSet<ServiceName> {
        let index = self.use_index();
        let Some(uses) = index.services.get(service) else { return &NO_SERVICES };
        uses.transitive.get(|| index.reachable_from(service))
    }

    /// Returns the other members of a service's cluster. They have the same image repository, and name
    /// one another as hosts, or are alternatives in one variable of any service.
    pub fn peers_of(&self, service: &ServiceName) -> &BTreeSet<ServiceName> {
        self.use_index().services.get(service).map_or(&NO_SERVICES, |uses| &uses.peers)
    }

    fn use_index(&self) -> &UseIndex {
        self.services.uses().get(|| UseIndex::of(self))
    }
}

/// The uses of all services of a deployment.
#[derive(Debug)]
pub(super) struct UseIndex {
    services: BTreeMap<ServiceName, Uses>,
}

#[derive(Debug, Default)]
struct Uses {
    direct: BTreeSet<ServiceName>,
    /// Built on demand, because the sets of all services together can be quadratic.
    transitive: Derived<BTreeSet<ServiceName>>,
    peers: BTreeSet<ServiceName>,
}

/// Some services of one deployment.
type Names<'a> = BTreeSet<&'a ServiceName>;

impl UseIndex {
    fn of(spec: &DeploymentSpec) -> UseIndex {
        let resolver = Resolver::of(spec);
        let mut index = UseIndex { services: BTreeMap::new() };
        let mut named: BTreeMap<&ServiceName, Names<'_>> = BTreeMap::new();
        let mut alternatives: BTreeSet<Names<'_>> = BTreeSet::new();
        for (name, service) in &spec.services {
            let container = &service.container;
            let mut hosts = Names::new();
            for (variable, value) in &container.environment {
                for group in resolver.by_purpose(service, hosts_in_variable(variable, value)) {
                    hosts.extend(group.iter().copied());
                    alternatives.insert(group);
                }
            }
            let required = service.depends_on.iter().filter(|dependency| dependency.required);
            let mut direct = service.namespace_owners();
            direct.extend(required.map(|dependency| &dependency.service));
            direct.extend(hosts.iter().copied());
            let direct = direct.into_iter().cloned().collect();
            index.services.insert(name.clone(), Uses { direct, ..Uses::default() });

            let arguments = container.entrypoint.iter().chain(&container.command).flatten();
            let in_command = resolver.by_purpose(service, hosts_in_arguments(arguments));
            hosts.extend(in_command.into_iter().flatten());
            named.insert(name, hosts);
        }
        for (name, hosts) in &named {
            for host in hosts.iter().filter(|host| named[**host].contains(*name)) {
                index.add_peer(spec, name, host);
            }
        }
        for group in &alternatives {
            for name in group {
                group.iter().for_each(|other| index.add_peer(spec, name, other));
            }
        }
        index
    }

    /// Does nothing unless the two are different services with the same image repository.
    fn add_peer(&mut self, spec: &DeploymentSpec, name: &ServiceName, peer: &ServiceName) {
        let image = repository(&spec.services[name].container.image);
        if name != peer
            && image == repository(&spec.services[peer].container.image)
            && let Some(uses) = self.services.get_mut(name)
        {
            uses.peers.insert(peer.clone());
        }
    }

    fn reachable_from(&self, service: &ServiceName) -> BTreeSet<ServiceName> {
        let mut found = BTreeSet::new();
        let mut open = vec![service];
        while let Some(next) = open.pop() {
            for used in self.services.get(next).into_iter().flat_map(|uses| &uses.direct) {
                // An optional dependency or a disabled profile may leave a name without a service.
                if used != service && self.services.contains_key(used) && found.insert(used.clone())
                {
                    open.push(used);
                }
            }
        }
        found
    }
}

/// Maps host names to the services of a deployment, as the cluster's DNS does.
struct Resolver<'a> {
    spec: &'a DeploymentSpec,
    /// By the name of a service or an alias, in lower case.
    services: BTreeMap<String, Vec<&'a ServiceSpec>>,
}

impl<'a> Resolver<'a> {
    fn of(spec: &'a DeploymentSpec) -> Resolver<'a> {
        let mut services: BTreeMap<String, Vec<&ServiceSpec>> = BTreeMap::new();
        for service in spec.services.values() {
            let aliases = service.container.networks.iter().flat_map(|network| &network.aliases);
            for name in aliases.map(String::as_str).chain([service.name.as_str()]) {
                services.entry(name.to_ascii_lowercase()).or_default().push(service);
            }
        }
        Resolver { spec, services }
    }

    /// Returns the services among the hosts of `client`, in one set for each purpose.
    fn by_purpose(&self, client: &ServiceSpec, hosts: Vec<NamedHost>) -> Vec<Names<'a>> {
        let mut groups: BTreeMap<String, Names<'a>> = BTreeMap::new();
        for NamedHost { name, purpose } in hosts {
            for &server in self.resolve(&name).into_iter().flatten() {
                if may_call(client, server) {
                    groups.entry(purpose.clone()).or_default().insert(&server.name);
                }
            }
        }
        groups.into_values().collect()
    }

    fn resolve(&self, host: &str) -> Option<&Vec<&'a ServiceSpec>> {
        let host = without_domain(host.trim_end_matches('.'), DNS_ZONE);
        let short = without_domain(host, self.spec.name.as_str());
        let names = [Some(host), Some(short), short.strip_prefix("tasks."), self.service_of(short)];
        names.into_iter().flatten().find_map(|name| self.services.get(name))
    }

    /// Returns `db` for the name of a replica, such as `shop-db-0` or `shop-db-0.db`.
    fn service_of<'h>(&self, host: &'h str) -> Option<&'h str> {
        let rest = host.strip_prefix(self.spec.name.as_str())?.strip_prefix('-')?;
        let (service, index) = rest.split('.').next()?.rsplit_once('-')?;
        index.parse::<u32>().is_ok().then_some(service)
    }
}

fn without_domain<'h>(host: &'h str, domain: &str) -> &'h str {
    host.strip_suffix(domain).and_then(|rest| rest.strip_suffix('.')).unwrap_or(host)
}

/// A known database calls only its primary or its peers. Other hosts in its variables are its clients,
/// or come from an `env_file` that it shares with them.
fn may_call(client: &ServiceSpec, server: &ServiceSpec) -> bool {
    let database = Database::of_server(&client.container);
    database.is_none() || database == Database::of_image(&server.container.image)
}
