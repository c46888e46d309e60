//! The part of its samples that a node sends to another. These types are a format between nodes.

use crate::block::Subjects;
use crate::record::{Name, Record, Subject};
use crate::sample::{HostSample, RouteSample, ServiceSample};
use crate::series::Series;
use crate::settings::LONG_EXCERPT_ROUTES_MAX;
use crate::{ROUTES_MAX, RouteKey, SERVICES_MAX, STEP_MS, ServiceKey, Window};
use jaco_endpoints::UsageKind;
use jaco_model::{DeploymentName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// An excerpt with more points, which are an hour and two spare steps, is a long one.
const HOUR_POINTS: u32 = 242;

/// Selects samples of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExcerptRequest {
    pub of: UsageKind,
    window: Window,
    /// Only the services and routes of these deployments.
    pub deployments: BTreeSet<DeploymentName>,
    /// The samples of a deployment's earlier revisions belong to a deleted one of the same name.
    pub first_applied_at: BTreeMap<DeploymentName, WallMs>,
    /// Only the routes of these domains, if given.
    pub domains: Option<BTreeSet<String>>,
    /// Release 0.9.0 requires this field, and ignores its value.
    minutes: u32,
}

impl ExcerptRequest {
    /// Selects all series of some deployments, each given with the time of its first revision.
    pub fn new(
        of: UsageKind,
        window: Window,
        first_applied_at: BTreeMap<DeploymentName, WallMs>,
    ) -> ExcerptRequest {
        ExcerptRequest {
            of,
            window,
            deployments: first_applied_at.keys().cloned().collect(),
            first_applied_at,
            domains: None,
            minutes: 0,
        }
    }

    /// Returns the points to send, on the clock of the node that answers.
    pub(crate) fn window_at(&self, now: WallMs) -> Window {
        self.window.on_clock(now)
    }

    fn selects(&self, subject: &Subject) -> bool {
        let first = self.first_applied_at.get(subject.name.deployment());
        let is_own = first.is_some_and(|first| subject.applied_at >= *first);
        match &subject.name {
            Name::Service(_) => is_own && self.of == UsageKind::Services,
            Name::Route(key) => {
                let has_domain = self.domains.as_ref().is_none_or(|all| all.contains(&key.domain));
                is_own && has_domain && self.of == UsageKind::Routes
            }
        }
    }
}

/// The selected samples of a node. It has no time of day, so the node's clock may be wrong.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Excerpt {
    /// The milliseconds that the samples of each step cover. A step without them is a gap.
    pub(crate) intervals: Series<u32>,
    pub(crate) host: Series<HostSample>,
    pub(crate) services: Vec<(ServiceKey, Series<ServiceSample>)>,
    pub(crate) routes: Vec<(RouteKey, Series<RouteSample>)>,
    /// True if the node has had more services or routes than it keeps or sends samples of.
    pub is_over_limit: bool,
    /// Tells release 0.9.0 that the steps are the points of the request's window, as they always are.
    has_window: bool,
    /// Release 0.9.0 requires this field, and ignores its value.
    age_ms: u64,
}

impl Excerpt {
    /// Returns the samples that are within `window`, each route's with its peaks.
    pub(crate) fn on_points(mut self, window: Window) -> Excerpt {
        for (_, series) in &mut self.routes {
            for (step, sample) in &mut series.0 {
                sample.derive_peaks(self.intervals.at(*step).unwrap_or(STEP_MS as u32));
            }
        }
        self.intervals.truncate(window.points);
        self.host.truncate(window.points);
        self.services.iter_mut().for_each(|(_, series)| series.truncate(window.points));
        self.routes.iter_mut().for_each(|(_, series)| series.truncate(window.points));
        self
    }
}

/// Builds an excerpt from records, which may come in any order.
pub(crate) struct Collector<'a> {
    request: &'a ExcerptRequest,
    window: Window,
    excerpt: Excerpt,
    /// For each subject that has had a sample, the index of its series if it is selected.
    indexes: Vec<Option<Option<usize>>>,
}

impl<'a> Collector<'a> {
    pub(crate) fn new(request: &'a ExcerptRequest, window: Window) -> Collector<'a> {
        let excerpt = Excerpt { has_window: true, ..Excerpt::default() };
        Collector { request, window, excerpt, indexes: Vec::new() }
    }

    pub(crate) fn add(&mut self, point: u32, record: &Record<usize>, subjects: &Subjects) {
        if record.interval_ms > 0 {
            self.excerpt.intervals.add(point, record.interval_ms);
        }
        self.indexes.resize(subjects.list.len(), None);
        match self.request.of {
            UsageKind::Nodes => self.excerpt.host.add(point, record.host),
            UsageKind::Services => {
                self.excerpt.is_over_limit |= record.lacks_services;
                for (key, sample) in &record.services {
                    if let Some(index) = self.index_of(*key, subjects) {
                        self.excerpt.services[index].1.add(point, *sample);
                    }
                }
            }
            UsageKind::Routes => {
                self.excerpt.is_over_limit |= record.lacks_routes;
                for (key, sample) in &record.routes {
                    if let Some(index) = self.index_of(*key, subjects) {
                        self.excerpt.routes[index].1.add(point, *sample);
                    }
                }
            }
        }
    }

    pub(crate) fn finish(mut self) -> Excerpt {
        if self.window.step_ms == STEP_MS {
            // The receiver derives them, which keeps the reply within a frame.
            let samples = self.excerpt.routes.iter_mut().flat_map(|(_, series)| &mut series.0);
            samples.for_each(|(_, sample)| sample.peaks = None);
        }
        self.excerpt
    }

    fn index_of(&mut self, key: usize, subjects: &Subjects) -> Option<usize> {
        if let Some(known) = self.indexes[key] {
            return known;
        }
        let index = self.series_for(&subjects.list[key]);
        self.indexes[key] = Some(index);
        index
    }

    /// All revisions of a service or route share one series.
    fn series_for(&mut self, subject: &Subject) -> Option<usize> {
        if !self.request.selects(subject) {
            return None;
        }
        let is_long = self.window.step_ms > STEP_MS || self.window.points > HOUR_POINTS;
        let routes_max = if is_long { LONG_EXCERPT_ROUTES_MAX } else { ROUTES_MAX };
        let index = match &subject.name {
            Name::Service(key) => find_or_add(&mut self.excerpt.services, key, SERVICES_MAX),
            Name::Route(key) => find_or_add(&mut self.excerpt.routes, key, routes_max),
        };
        self.excerpt.is_over_limit |= index.is_none();
        index
    }
}

fn find_or_add<Key: Clone + Eq, S>(
    all: &mut Vec<(Key, Series<S>)>,
    key: &Key,
    limit: usize,
) -> Option<usize> {
    let index = all.iter().position(|(known, _)| known == key);
    if index.is_some() || all.len() >= limit {
        return index;
    }
    all.push((key.clone(), Series::default()));
    Some(all.len() - 1)
}
