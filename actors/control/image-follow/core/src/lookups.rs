//! [`Lookups`]: shares look-ups among deployments, and keeps to the limits of registries.
//!
//! Each registry gets one request at a time, so that a 429 is the last one, and a registry that hangs
//! delays no other.

use crate::settings::{HUB_INTERVAL, RATE_LIMIT_DELAY, RATE_LIMIT_FIRST_DELAY, RETRY_MIN};
use crate::watch::{Query, Watch, registry_of};
use crate::{Effect, FoundTag, TagLookup};
use jaco_kit_core::{OpId, OpIds};
use jaco_model::command::{TagChange, TagStep};
use jaco_model::error::PullReason;
use jaco_model::image::HUB;
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, WallMs};
use jaco_state::State;
use jaco_views::TagChecks;
use std::collections::BTreeMap;

/// A deployment, and a canonical reference that it follows.
type TagKey = (DeploymentName, String);

/// The look-ups of one leader.
#[derive(Debug, Default)]
pub(crate) struct Lookups {
    watches: BTreeMap<TagKey, Watch>,
    running: BTreeMap<OpId, Running>,
    /// The registries that have answered 429, each with the time until which it is not asked.
    limited: BTreeMap<String, WallMs>,
    /// The newest result for each tag, until the core takes it.
    pub(crate) results: BTreeMap<TagKey, TagChange>,
}

/// A look-up in progress.
#[derive(Debug)]
struct Running {
    registry: String,
    /// The tags that get its result, each with its version at the start.
    served: Vec<(TagKey, u64)>,
}

impl Lookups {
    /// Takes the followed tags from a new state.
    pub(crate) fn update(&mut self, state: &State) {
        let mut earlier = std::mem::take(&mut self.watches);
        for image in state.image_follows.keys().flat_map(|name| state.followed_images(name)) {
            if let Some(until) = image.tag.limited_until {
                let known =
                    self.limited.entry(registry_of(image.reference).to_owned()).or_default();
                *known = until.max(*known);
            }
            if image.pause.is_none() {
                let key = (image.deployment().clone(), image.reference.to_owned());
                let watch = Watch::new(state, &image, earlier.remove(&key));
                self.watches.insert(key, watch);
            }
        }
    }

    /// Starts the look-ups that are due. Those of a limited registry fail without a request.
    pub(crate) fn start_due(&mut self, now: WallMs, ops: &mut OpIds) -> Vec<Effect> {
        self.adjust_to_clock(now);
        let mut effects = Vec::new();
        while let Some((time, query)) = self.next_due()
            && time <= now
        {
            let query = query.clone();
            let (lookup, running) = self.begin(&query, now);
            if let Some(until) = self.limited.get(&running.registry) {
                let result = rate_limited(&running.registry, *until);
                self.share(running, |_| result.clone());
            } else {
                let op = ops.next_id();
                self.running.insert(op, running);
                effects.push(Effect::LookUp { op, lookup });
            }
        }
        if !effects.is_empty() {
            effects.push(Effect::PublishChecks(self.checks()));
        }
        effects
    }

    fn checks(&self) -> TagChecks {
        let mut checks = TagChecks::new();
        for ((deployment, reference), watch) in &self.watches {
            checks
                .entry(deployment.clone())
                .or_default()
                .insert(reference.clone(), watch.checked_at());
        }
        checks
    }

    fn adjust_to_clock(&mut self, now: WallMs) {
        self.watches.values_mut().for_each(|watch| watch.adjust_to_clock(now));
        self.limited.retain(|_, until| *until > now);
        for until in self.limited.values_mut() {
            *until = now.after(RATE_LIMIT_DELAY).min(*until);
        }
    }

    /// Returns the earliest look-up at a registry that has none in progress.
    pub(crate) fn next_due(&self) -> Option<(WallMs, &Query)> {
        let mut hub_allows_at = BTreeMap::<&Query, WallMs>::new();
        for watch in self.watches.values() {
            if registry_of(&watch.query.reference) == HUB && !watch.has_new_outage() {
                let time = hub_allows_at.entry(&watch.query).or_default();
                *time = watch.checked_at().after(HUB_INTERVAL).max(*time);
            }
        }
        let idle = self.watches.values().filter(|watch| {
            let registry = registry_of(&watch.query.reference);
            self.running.values().all(|running| running.registry != registry)
        });
        let due = idle.filter_map(|watch| {
            if watch.is_requested() {
                return Some((WallMs(0), &watch.query));
            }
            let allowed_at = hub_allows_at.get(&watch.query).copied().unwrap_or_default();
            Some((watch.wanted_at()?.max(allowed_at), &watch.query))
        });
        due.min()
    }

    /// Selects the watches that a due look-up serves. One whose time has not come is left out, because
    /// its schedule is also the time for its updates.
    fn begin(&mut self, query: &Query, now: WallMs) -> (TagLookup, Running) {
        let mut served = Vec::new();
        let mut confined = None;
        for (key, watch) in self.watches.iter_mut().filter(|(_, watch)| watch.query == *query) {
            let is_due = watch.wanted_at().is_some_and(|time| time <= now);
            if is_due || watch.is_requested() || watch.tag.outage.is_some() {
                watch.mark_asked(now);
                served.push((key.clone(), watch.tag.version));
                if watch.tag.is_confined {
                    confined = Some(key.0.clone());
                }
            }
        }
        let ((first, _), _) = served.first().expect("a watch has made the query due");
        let lookup = TagLookup {
            is_confined: confined.is_some(),
            deployment: confined.unwrap_or_else(|| first.clone()),
            reference: query.reference.clone(),
            platform: query.platform.clone(),
            served: served.iter().map(|((deployment, _), _)| deployment.clone()).collect(),
        };
        (lookup, Running { registry: registry_of(&query.reference).to_owned(), served })
    }

    pub(crate) fn finish(&mut self, op: OpId, result: Result<FoundTag, Fault>, now: WallMs) {
        let Some(running) = self.running.remove(&op) else { return };
        let result = match result {
            Ok(found) => {
                return self.share(running, |deployment| {
                    TagStep::found(found.head_for(deployment).to_owned(), found.layouts.clone())
                });
            }
            Err(fault) if fault.pull_reason() == Some(PullReason::RateLimited) => {
                let until = now.after(rate_limit_delay(&fault, self.limited_for(&running, now)));
                self.limited.insert(running.registry.clone(), until);
                rate_limited(&running.registry, until)
            }
            Err(fault) => TagStep::failed(&fault, None),
        };
        self.share(running, |_| result.clone());
    }

    /// Returns the time for which the tags of a look-up have been failing, if a 429 came last.
    fn limited_for(&self, running: &Running, now: WallMs) -> Millis {
        let watches = running.served.iter().filter_map(|(key, _)| self.watches.get(key));
        let limited = watches.filter(|watch| watch.tag.limited_until.is_some());
        let outages = limited.filter_map(|watch| watch.tag.outage.as_ref());
        let since = outages.map(|outage| outage.since).min().unwrap_or(now);
        Millis(now.0.saturating_sub(since.0))
    }

    fn share(&mut self, running: Running, result_for: impl Fn(&DeploymentName) -> TagStep) {
        for (key, version) in running.served {
            let (deployment, reference) = key.clone();
            let step = result_for(&deployment);
            let change = TagChange { deployment, reference, version, step };
            self.results.insert(key, change);
        }
    }
}

/// Returns the delay that a 429 asks for, within limits. GHCR asks for a millisecond or less.
/// If it names none, waiting for as long as the limit has `lasted` doubles the delay.
fn rate_limit_delay(fault: &Fault, lasted: Millis) -> Millis {
    let asked = fault.retry_after_ms();
    asked.map_or(lasted.max(RATE_LIMIT_FIRST_DELAY), Millis).clamp(RETRY_MIN, RATE_LIMIT_DELAY)
}

fn rate_limited(registry: &str, until: WallMs) -> TagStep {
    let message = format!("{registry} has had too many requests, and is not asked before {until}");
    let fault = Fault::new(ErrorCode::ImagePullFailed, message)
        .with_pull_reason(PullReason::RateLimited)
        .with("next", "set a rarer schedule in follow_image, or log in with `jaco registry login`");
    TagStep::failed(&fault, Some(until))
}
