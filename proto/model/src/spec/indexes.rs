//! The services and the routes of a spec, with the look-ups that would otherwise search all of them.

use super::uses::UseIndex;
use super::{Condition, NetworkMode, RouteSpec, ServiceSpec};
use crate::ServiceName;
use crate::indexed::{Derived, Indexed};
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::slice;

/// The enabled services of a deployment, by name.
pub type Services = Indexed<BTreeMap<ServiceName, ServiceSpec>, ServiceIndex>;

/// The routes of a deployment.
pub type Routes = Indexed<Vec<RouteSpec>, RouteIndex>;

/// The references between services, from the side of the one that is referred to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceIndex {
    awaited: BTreeSet<ServiceName>,
    namespace_owners: BTreeSet<ServiceName>,
    sidecars: BTreeMap<ServiceName, Vec<ServiceName>>,
    /// Built on its own, because it parses all variables and few readers need it.
    uses: Derived<UseIndex>,
}

impl ServiceIndex {
    fn of(services: &BTreeMap<ServiceName, ServiceSpec>) -> ServiceIndex {
        let mut index = ServiceIndex::default();
        for (name, service) in services {
            for dependency in &service.depends_on {
                if dependency.condition == Condition::ServiceCompletedSuccessfully {
                    index.awaited.insert(dependency.service.clone());
                }
            }
            index.namespace_owners.extend(service.namespace_owners().into_iter().cloned());
            if let NetworkMode::Service(host) = &service.container.network_mode {
                index.sidecars.entry(host.clone()).or_default().push(name.clone());
            }
        }
        index
    }
}

impl Services {
    /// Returns true if another service waits for this one to complete.
    pub fn is_awaited(&self, name: &ServiceName) -> bool {
        self.index(ServiceIndex::of).awaited.contains(name)
    }

    /// Returns true if another service joins a namespace of this one.
    pub fn is_namespace_owner(&self, name: &ServiceName) -> bool {
        self.index(ServiceIndex::of).namespace_owners.contains(name)
    }

    /// Returns the services that share the network of this one.
    pub fn sidecars_of(&self, name: &ServiceName) -> impl ExactSizeIterator<Item = &ServiceSpec> {
        let sidecars = self.index(ServiceIndex::of).sidecars.get(name);
        sidecars.map_or(&[][..], Vec::as_slice).iter().map(|sidecar| &self[sidecar])
    }

    pub(super) fn uses(&self) -> &Derived<UseIndex> {
        &self.index(ServiceIndex::of).uses
    }
}

/// Positions in the list of routes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteIndex {
    by_upstream: BTreeMap<ServiceName, Vec<usize>>,
    by_domain: BTreeMap<String, Vec<usize>>,
}

impl RouteIndex {
    fn of(routes: &[RouteSpec]) -> RouteIndex {
        let mut index = RouteIndex::default();
        for (position, route) in routes.iter().enumerate() {
            let upstreams = route.upstreams().into_iter().flatten();
            for service in BTreeSet::from_iter(upstreams.map(|(service, _)| service)) {
                index.by_upstream.entry(service.clone()).or_default().push(position);
            }
            index.by_domain.entry(route.domain.clone()).or_default().push(position);
        }
        index
    }
}

impl Routes {
    /// Returns the routes that have the service among their [upstreams](RouteSpec::upstreams).
    pub fn with_upstream(&self, service: &ServiceName) -> impl Iterator<Item = &RouteSpec> {
        self.at(self.index(|routes| RouteIndex::of(routes)).by_upstream.get(service))
    }

    /// Returns the routes whose target is the service.
    pub fn to_service(&self, service: &ServiceName) -> impl Iterator<Item = &RouteSpec> {
        self.with_upstream(service).filter(move |route| route.service() == Some(service))
    }

    /// Returns the routes with exactly this domain, which may be a wildcard.
    pub fn of_domain(&self, domain: &str) -> impl Iterator<Item = &RouteSpec> + use<'_> {
        self.at(self.index(|routes| RouteIndex::of(routes)).by_domain.get(domain))
    }

    /// Returns the route with the domain and path of `other`.
    pub fn at_address_of(&self, other: &RouteSpec) -> Option<&RouteSpec> {
        self.of_domain(&other.domain).find(|route| route.path == other.path)
    }

    fn at<'a>(&'a self, positions: Option<&'a Vec<usize>>) -> impl Iterator<Item = &'a RouteSpec> {
        positions.into_iter().flatten().map(|position| &self[*position])
    }
}

impl<const N: usize> From<[(ServiceName, ServiceSpec); N]> for Services {
    fn from(services: [(ServiceName, ServiceSpec); N]) -> Services {
        BTreeMap::from(services).into()
    }
}

impl<const N: usize> From<[RouteSpec; N]> for Routes {
    fn from(routes: [RouteSpec; N]) -> Routes {
        Vec::from(routes).into()
    }
}

impl<'a> IntoIterator for &'a Services {
    type Item = (&'a ServiceName, &'a ServiceSpec);
    type IntoIter = btree_map::Iter<'a, ServiceName, ServiceSpec>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a> IntoIterator for &'a Routes {
    type Item = &'a RouteSpec;
    type IntoIter = slice::Iter<'a, RouteSpec>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
