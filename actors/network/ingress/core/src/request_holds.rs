//! Decides until when the requests to each service are held (ADR 0137).
//!
//! A *stop* is the absence of one service, which a [`Quiesce`] or the table reports. It holds the
//! services that need the stopped one, for [`MAX_HOLD`] from its first report at the longest.
//!
//! | event | effect |
//! |---|---|
//! | a call that holds | replaces the instance's last call, and lasts for [`QUIESCE_LASTS`] |
//! | a call that does not hold | removes the instance's last call |
//! | the table shows the stop | takes over from the calls |
//! | neither a call nor the table has the stop | forgets it, so the next one gets the whole time |

use crate::table::Table;
use jaco_kit_core::Mono;
use jaco_model::request_hold::{MAX_HOLD, QUIESCE_LASTS, Quiesce};
use jaco_model::{InstanceId, ServiceName};
use jaco_state::ServiceKey;
use std::collections::{BTreeMap, BTreeSet};

/// The request holds of one proxy.
#[derive(Debug, Default)]
pub struct RequestHolds {
    /// The last call for each instance, and the time at which it lapses.
    calls: BTreeMap<InstanceId, (Quiesce, Mono)>,
    /// The services of the table that await others.
    awaited: BTreeMap<ServiceKey, BTreeSet<ServiceName>>,
    /// The time of the first report of each stop.
    stops: BTreeMap<ServiceKey, Mono>,
}

/// One reason to hold the requests to a service.
struct Cause {
    held: ServiceKey,
    stopped: ServiceKey,
    /// `None` for a cause in the table.
    lapses_at: Option<Mono>,
}

impl RequestHolds {
    pub fn quiesce(&mut self, now: Mono, call: &Quiesce) {
        self.update(now);
        if call.holds {
            self.calls.insert(call.instance.clone(), (call.clone(), now.plus(QUIESCE_LASTS)));
        } else {
            self.calls.remove(&call.instance);
        }
        self.update(now);
    }

    pub fn serve(&mut self, now: Mono, table: &Table) {
        self.update(now);
        let awaiting = table.services.iter().filter(|(_, service)| !service.awaited.is_empty());
        self.awaited =
            awaiting.map(|(key, service)| (key.clone(), service.awaited.clone())).collect();
        self.update(now);
    }

    /// Returns the end of each service's hold, unless a call or a table comes before. An end in the
    /// past is that of a hold that has expired.
    pub fn ends(&self) -> BTreeMap<ServiceKey, Mono> {
        let mut ends: BTreeMap<ServiceKey, Mono> = BTreeMap::new();
        for Cause { held, stopped, lapses_at } in self.causes() {
            let Some(since) = self.stops.get(&stopped) else { continue };
            let expires_at = since.plus(MAX_HOLD);
            let end = lapses_at.map_or(expires_at, |lapses_at| lapses_at.min(expires_at));
            let latest = ends.entry(held).or_insert(end);
            *latest = end.max(*latest);
        }
        ends
    }

    /// Drops what has lapsed or been taken over, and keeps the stops that still have a cause.
    fn update(&mut self, now: Mono) {
        self.calls.retain(|_, (call, lapses_at)| {
            call.affected.retain(|service| {
                let awaited = self.awaited.get(&(call.deployment.clone(), service.clone()));
                awaited.is_none_or(|awaited| !awaited.contains(&call.service))
            });
            now < *lapses_at && !call.affected.is_empty()
        });
        let mut stops = BTreeMap::new();
        for Cause { stopped, .. } in self.causes() {
            let since = self.stops.get(&stopped).copied().unwrap_or(now);
            stops.insert(stopped, since);
        }
        self.stops = stops;
    }

    fn causes(&self) -> Vec<Cause> {
        let mut causes = Vec::new();
        for (call, lapses_at) in self.calls.values() {
            causes.extend(call.affected.iter().map(|service| Cause {
                held: (call.deployment.clone(), service.clone()),
                stopped: (call.deployment.clone(), call.service.clone()),
                lapses_at: Some(*lapses_at),
            }));
        }
        for (held, awaited) in &self.awaited {
            causes.extend(awaited.iter().map(|service| Cause {
                held: held.clone(),
                stopped: (held.0.clone(), service.clone()),
                lapses_at: None,
            }));
        }
        causes
    }
}
