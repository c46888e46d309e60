//! The part of its samples that a node sends to another. These types are a format between nodes.
//!
//! Releases before 0.9 lack the fields that have a default, and keep one hour.

use crate::block::Subjects;
use crate::record::{Name, Record, Subject};
use crate::sample::{HostSample, RouteSample, Sample, ServiceSample};
use crate::series::Series;
use crate::settings::LONG_EXCERPT_ROUTES_MAX;
use crate::{ROUTES_MAX, RouteKey, SERVICES_MAX, STEP_MS, ServiceKey, Window};
use jaco_endpoints::UsageKind;
use jaco_model::{DeploymentName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The time that releases before 0.9 keep.
const HOUR_MINUTES: u32 = 60;

/// The steps by which the view of such a release may lag.
const SPARE_STEPS: u32 = 2;

const HOUR_POINTS: u32 = 240 + SPARE_STEPS;

/// Selects samples of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExcerptRequest {
    pub of: UsageKind,
    /// The last minutes, for a release that knows no `window`.
    minutes: u32,
    #[serde(default)]
    window: Option<Window>,
    /// Only the services and routes of these deployments.
    pub deployments: BTreeSet<DeploymentName>,
    /// The samples of a deployment's earlier revisions belong to a deleted one of the same name.
    #[serde(default)]
    pub first_applied_at: BTreeMap<DeploymentName, WallMs>,
    /// Only the routes of these domains, if given.
    pub domains: Option<BTreeSet<String>>,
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
            minutes: (window.minutes_back() + 1).min(HOUR_MINUTES),
            window: Some(window),
            deployments: first_applied_at.keys().cloned().collect(),
            first_applied_at,
            domains: None,
        }
    }

    /// Returns the points to send, on the clock of the node that answers.
    pub(crate) fn window_at(&self, now: WallMs) -> Window {
        match self.window {
            Some(window) => window.on_clock(now),
            None => Window {
                asked_at: now,
                end: WallMs(now.0 / STEP_MS * STEP_MS),
                step_ms: STEP_MS,
                points: self.minutes.min(HOUR_MINUTES) * 4 + SPARE_STEPS,
            },
        }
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
    /// True if the steps are the points of the request's window. Otherwise each lasts [`STEP_MS`].
    #[serde(default)]
    pub(crate) has_window: bool,
    /// The time since step 0, without a window.
    pub(crate) age_ms: u64,
    /// The milliseconds that the samples of each step cover. A step without them is a gap.
    pub(crate) intervals: Series<u32>,
    pub(crate) host: Series<HostSample>,
    pub(crate) services: Vec<(ServiceKey, Series<ServiceSample>)>,
    pub(crate) routes: Vec<(RouteKey, Series<RouteSample>)>,
    /// True if the node has had more services or routes than it keeps or sends samples of.
    pub is_over_limit: bool,
}

impl Excerpt {
    /// Returns true if the node runs a release that keeps less than the window shows.
    pub fn is_too_short_for(&self, window: Window) -> bool {
        !self.has_window && window.minutes_back() > HOUR_MINUTES
    }

    /// Returns the same samples by the points of `window`, each route's with its peaks.
    pub(crate) fn on_points(mut self, window: Window) -> Excerpt {
        for (_, series) in &mut self.routes {
            for (step, sample) in &mut series.0 {
                sample.derive_peaks(self.intervals.at(*step).unwrap_or(STEP_MS as u32));
            }
        }
        let point_of = |step: u32| {
            if self.has_window {
                return (step < window.points).then_some(step);
            }
            let age_ms = self.age_ms.checked_sub(u64::from(step) * STEP_MS)?;
            window.point_at(window.asked_at.0.checked_sub(age_ms)?)
        };
        renumber(&mut self.intervals, point_of);
        renumber(&mut self.host, point_of);
        self.services.iter_mut().for_each(|(_, series)| renumber(series, point_of));
        self.routes.iter_mut().for_each(|(_, series)| renumber(series, point_of));
        self
    }
}

fn renumber<S: Sample>(series: &mut Series<S>, point_of: impl Fn(u32) -> Option<u32>) {
    for (step, sample) in std::mem::take(series).iter() {
        if let Some(point) = point_of(step) {
            series.add(point, sample);
        }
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
        let excerpt = Excerpt {
            has_window: request.window.is_some(),
            age_ms: window.asked_at.0.saturating_sub(window.start_ms() + window.step_ms),
            ..Excerpt::default()
        };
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
