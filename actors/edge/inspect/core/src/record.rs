//! [`Record`]: all samples of one step of a node, as they are stored.

use crate::sample::{self, HostSample, RouteSample, Sample, ServiceSample, narrow};
use crate::{ROUTES_MAX, Reading, RouteKey, SERVICES_MAX, ServiceKey};
use jaco_model::{DeploymentName, WallMs};
use std::collections::BTreeMap;

/// The owner of a series.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subject {
    pub(crate) name: Name,
    /// The cluster time of the deployment's revision. It tells a deployment from a deleted one of
    /// the same name, whatever this host's clock showed, and even if the host missed the deletion.
    pub(crate) applied_at: WallMs,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Name {
    Service(ServiceKey),
    Route(RouteKey),
}

impl Name {
    pub(crate) fn deployment(&self) -> &DeploymentName {
        match self {
            Name::Service(key) => &key.deployment,
            Name::Route(key) => &key.deployment,
        }
    }
}

/// The samples of one step. A reader gets numbers as keys, so that it compares no names.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Record<Key = Subject> {
    /// The end of the step, on the host's wall clock.
    pub(crate) end_ms: u64,
    /// The time that the samples of services and routes cover; 0 for a daemon's first reading.
    pub(crate) interval_ms: u32,
    pub(crate) host: HostSample,
    pub(crate) services: Vec<(Key, ServiceSample)>,
    pub(crate) routes: Vec<(Key, RouteSample)>,
    pub(crate) lacks_services: bool,
    pub(crate) lacks_routes: bool,
}

impl Record {
    pub(crate) fn of(end_ms: u64, earlier: Option<&Reading>, now: &Reading) -> Record {
        let mut record = Record {
            end_ms,
            interval_ms: 0,
            host: sample::of_host(earlier, now),
            services: Vec::new(),
            routes: Vec::new(),
            lacks_services: false,
            lacks_routes: false,
        };
        if let Some(earlier) = earlier {
            record.interval_ms = narrow(now.at_ms.saturating_sub(earlier.at_ms));
            record.services = by_subject(sample::of_services(earlier, now), Name::Service, now);
            record.routes = by_subject(sample::of_routes(earlier, now), Name::Route, now);
            record.truncate(SERVICES_MAX, ROUTES_MAX);
        }
        record
    }

    /// Adds a further record of the same step.
    pub(crate) fn absorb(&mut self, other: Record) {
        self.interval_ms.absorb(other.interval_ms);
        self.host.absorb(other.host);
        absorb_all(&mut self.services, other.services);
        absorb_all(&mut self.routes, other.routes);
        self.lacks_services |= other.lacks_services;
        self.lacks_routes |= other.lacks_routes;
        self.truncate(SERVICES_MAX, ROUTES_MAX);
    }

    pub(crate) fn truncate(&mut self, services: usize, routes: usize) {
        self.lacks_services |= self.services.len() > services;
        self.lacks_routes |= self.routes.len() > routes;
        self.services.truncate(services);
        self.routes.truncate(routes);
    }
}

impl<Key> Record<Key> {
    pub(crate) fn with_keys<Other>(&self, mut other: impl FnMut(&Key) -> Other) -> Record<Other> {
        Record {
            end_ms: self.end_ms,
            interval_ms: self.interval_ms,
            host: self.host,
            services: self.services.iter().map(|(key, sample)| (other(key), *sample)).collect(),
            routes: self.routes.iter().map(|(key, sample)| (other(key), *sample)).collect(),
            lacks_services: self.lacks_services,
            lacks_routes: self.lacks_routes,
        }
    }
}

/// Leaves out the samples of deployments that no longer exist.
fn by_subject<Key, S>(
    samples: BTreeMap<Key, S>,
    name: impl Fn(Key) -> Name,
    reading: &Reading,
) -> Vec<(Subject, S)> {
    let with_subject = |(key, sample)| {
        let name = name(key);
        let applied_at = *reading.applied_at.get(name.deployment())?;
        Some((Subject { name, applied_at }, sample))
    };
    samples.into_iter().filter_map(with_subject).collect()
}

/// Both lists are sorted by their subjects.
fn absorb_all<S: Sample>(own: &mut Vec<(Subject, S)>, others: Vec<(Subject, S)>) {
    for (subject, sample) in others {
        match own.binary_search_by(|(known, _)| known.cmp(&subject)) {
            Ok(index) => own[index].1.absorb(sample),
            Err(index) => own.insert(index, (subject, sample)),
        }
    }
}
