//! Drives a [`RouteWatch`] with the proxy's table and counters, and sends its probes.

use super::lifecycle::{Health, Phase};
use super::shared::Shared;
use super::upstream::probe;
use jaco_ingress_core::Route;
use jaco_ingress_core::route_watch::{Probe, ROUND, RouteWatch, Visits};
use jaco_kit::task;
use jaco_model::entity::{FailingRoutes, RouteCause};
use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::watch::Sender;

/// Finds the routes that fail in one proxy. Clones share their findings.
#[derive(Clone)]
pub struct RouteWatcher {
    shared: Arc<Shared>,
    /// A receiver would hold up the stop of the proxy, which waits for all of them.
    phase: Arc<Sender<Phase>>,
    watch: Rc<RefCell<RouteWatch>>,
}

impl RouteWatcher {
    pub(super) fn new(shared: Arc<Shared>, phase: Arc<Sender<Phase>>) -> RouteWatcher {
        RouteWatcher { shared, phase, watch: Rc::default() }
    }

    /// Runs until it is dropped. A proxy that is retired or stops sends no probes.
    pub async fn run(self, is_listening: impl Fn() -> bool) {
        loop {
            tokio::time::sleep(ROUND).await;
            if self.shared.health() == Health::Starting || !self.phase.borrow().is_serving() {
                continue;
            }
            self.watch.borrow_mut().set_listening(is_listening());
            self.watch.borrow_mut().set_hold_ends(self.shared.holds.ends());
            let table = self.shared.table.load_full();
            let now = self.shared.config.clock.mono();
            let probes =
                self.watch.borrow_mut().round(now, &table, |route| self.take_visits(route));
            for probe in probes {
                task::spawn_local(task::isolated("route-probe", self.clone().perform(probe)));
            }
        }
    }

    /// Returns the requests of a route since the last call.
    pub fn take_visits(&self, route: &Route) -> Visits {
        self.shared.registry.take_visits(route)
    }

    async fn perform(self, probe: Probe) {
        // The check needs each result, and a panic says nothing against the replica.
        let result = task::attempt(self.send(&probe)).await.unwrap_or(Ok(()));
        self.watch.borrow_mut().probed(self.shared.config.clock.mono(), &probe, result);
    }

    /// Sends one probe.
    ///
    /// # Errors
    /// Fails if the replica accepts no connection, or does not respond to the request.
    pub async fn send(&self, probe: &Probe) -> Result<(), RouteCause> {
        probe::send(&self.shared.upstream_tls, probe).await
    }

    /// See [`RouteWatch::failing`].
    pub fn failing(&self) -> Option<FailingRoutes> {
        self.watch.borrow().failing()
    }
}

impl fmt::Debug for RouteWatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RouteWatcher").finish_non_exhaustive()
    }
}
