//! Lets a request wait while its service is held (ADR 0137), and then chooses its upstreams.
//!
//! The body stays unread, and no timeout of the route runs meanwhile.

use super::context::{CLIENT_CLOSED_REASON, RequestContext};
use crate::holds::{Place, RunningRequest};
use crate::http::body::Body;
use crate::http::downstream::http2::STREAM_WINDOW;
use crate::http::local_reply::LocalReply;
use crate::http::upstream::registry::{RouteState, UpstreamSet};
use crate::http::upstream::retry::Release;
use hyper::body::Body as _;
use hyper::{Method, Request, StatusCode, Version};
use jaco_ingress_core::request::RouteMatch;
use jaco_ingress_core::{Route, Table};
use jaco_model::request_hold::MAX_HOLD;
use jaco_model::spec::ForwardAuth;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The buffered bytes of a body that count as one more place in the queue.
const BYTES_PER_PLACE: u64 = 32 << 10;

/// The service that a request is about to be sent to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recipient {
    Service,
    AuthService,
}

/// A request that has passed the gate of a service.
pub(super) struct Admission {
    /// After a hold, that of the newest table.
    pub(super) route_state: Rc<RouteState>,
    pub(super) upstreams: Rc<UpstreamSet>,
    /// `None` if it has passed during a hold. A stop cannot wait for those, because more may follow.
    pub(super) running: Option<RunningRequest>,
    pub(super) release: Option<Box<Release>>,
}

/// Returns the places that a request takes in the queue. An unread body stays in the socket with
/// HTTP/1, but in the proxy's memory with HTTP/2.
pub(super) fn weight_of(request: &Request<Body>) -> usize {
    if request.version() < Version::HTTP_2 {
        return 1;
    }
    let buffered = if request.method() == Method::CONNECT {
        // The data of a tunnel do not pass through the body.
        None
    } else if request.body().is_end_stream() {
        Some(0)
    } else {
        request.body().size_hint().upper()
    };
    let buffered = buffered.unwrap_or(u64::MAX).min(STREAM_WINDOW.into());
    1 + (buffered / BYTES_PER_PLACE) as usize
}

impl RequestContext {
    /// Returns when the request may be sent, or `None` if the table lacks the route's service.
    pub(super) async fn admit(
        &self,
        route_state: &Rc<RouteState>,
        recipient: Recipient,
    ) -> Result<Option<Admission>, LocalReply> {
        if let Some(admission) = self.admit_at_once(route_state) {
            return Ok(Some(admission));
        }
        // Boxed, so that it does not enlarge the future of other requests.
        Box::pin(self.admit_by_newest_table(&route_state.route, recipient)).await
    }

    /// Returns the time that the request has spent in holds.
    pub(super) fn held_time(&self) -> Duration {
        self.held.get().unwrap_or_default()
    }

    fn admit_at_once(&self, route_state: &Rc<RouteState>) -> Option<Admission> {
        if self.held.get().is_some() {
            return None;
        }
        let shared = self.shared();
        let upstreams = route_state.upstreams(&self.table, shared)?;
        let running = Some(upstreams.gate.pass(shared.config.clock.mono_at(self.began))?);
        if !self.is_newest(&self.table) {
            return None;
        }
        Some(Admission { route_state: route_state.clone(), upstreams, running, release: None })
    }

    async fn admit_by_newest_table(
        &self,
        route: &Arc<Route>,
        recipient: Recipient,
    ) -> Result<Option<Admission>, LocalReply> {
        let shared = self.shared();
        let mut release = None;
        loop {
            let table = shared.table.load_full();
            let route_state = self.route_state(&match (self.held.get(), recipient) {
                (None, _) => route.clone(),
                (Some(_), Recipient::Service) => self.newest_route(&route.spec.domain, &table)?,
                (Some(_), Recipient::AuthService) => newest_auth_route(route, &table).clone(),
            });
            let mut upstreams = route_state.upstreams(&table, shared);
            if upstreams.is_none() && self.held.get().is_none() {
                // The route has just got another service, and the former one still drains.
                upstreams = route_state.upstreams(&self.table, shared);
            }
            let Some(upstreams) = upstreams else { return Ok(None) };
            let running = upstreams.gate.pass(shared.config.clock.mono());
            if !self.is_newest(&table) {
                continue;
            }
            let gate = upstreams.gate.clone();
            if running.is_none()
                && self.may_wait(&table)
                && let Some(place) = shared.holds.enter(&gate, self.hold_weight)
            {
                // A turn must not be kept through a further hold, nor a table.
                drop((release, table));
                release = Some(self.wait(place).await?);
                continue;
            }
            return Ok(Some(Admission { route_state, upstreams, running, release }));
        }
    }

    /// Returns the request's route in `table`. The request has passed only the checks of its own table,
    /// so it is refused if the newest one has others for its path, or gives it to another deployment.
    fn newest_route(&self, domain: &str, table: &Table) -> Result<Arc<Route>, LocalReply> {
        let no_route = || LocalReply::new(StatusCode::NOT_FOUND, "no_route");
        let passed = self.match_in(&self.table, domain).ok_or_else(no_route)?;
        let newest = self.match_in(table, domain).ok_or_else(no_route)?;
        let is_passed =
            |guard: &Arc<Route>| passed.guards.iter().any(|former| implies_access(former, guard));
        let may_pass = implies_access(&passed.route, &newest.route)
            && newest.guards.iter().all(is_passed)
            && newest.route.spec.target.is_some()
            && newest.route.spec.options.redirect.is_none();
        if may_pass { Ok(newest.route) } else { Err(LocalReply::unavailable("route_changed", 1)) }
    }

    fn match_in(&self, table: &Table, domain: &str) -> Option<RouteMatch<'_>> {
        table.virtual_hosts.get(domain)?.find(self.uri.path()).ok()
    }

    /// An open gate vouches only for the table that was current both before and after it was passed.
    fn is_newest(&self, table: &Arc<Table>) -> bool {
        Arc::ptr_eq(table, &self.shared().table.load())
    }

    fn may_wait(&self, table: &Table) -> bool {
        self.held_time() < MAX_HOLD
            && table.cluster_clients.is_visitor(self.client, self.downstream.local.ip())
    }

    async fn wait(&self, place: Place<'_>) -> Result<Box<Release>, LocalReply> {
        let timer = HoldTimer { held: &self.held, since: Instant::now() };
        let deadline = timer.since + MAX_HOLD.saturating_sub(self.held_time());
        let (outcome, turn) = place.wait(deadline).await;
        drop(timer);
        if self.downstream.has_client_closed() {
            return Err(LocalReply::bad_request(CLIENT_CLOSED_REASON));
        }
        place.leave(outcome);
        Ok(Box::new(Release { turn: Cell::new(turn), deadline }))
    }
}

/// Adds its lifetime to the held time of a request, also if the client leaves.
struct HoldTimer<'a> {
    held: &'a Cell<Option<Duration>>,
    since: Instant,
}

impl Drop for HoldTimer<'_> {
    fn drop(&mut self) {
        self.held.set(Some(self.held.get().unwrap_or_default() + self.since.elapsed()));
    }
}

/// Returns true if `newest` admits each request that `passed` has admitted. A rate limit is left out,
/// because it bounds the arrival of requests and not who may send them.
fn implies_access(passed: &Route, newest: &Route) -> bool {
    let old = &passed.spec.options;
    let new = &newest.spec.options;
    let is_exempt_from_maintenance = new.maintenance.as_ref().is_none_or(|new| {
        old.maintenance.as_ref().is_some_and(|old| is_subset(&old.allow, &new.allow))
    });
    newest.deployment == passed.deployment
        && (new.methods.is_empty() || new.methods == old.methods)
        && (new.ip_allow.is_empty() || new.ip_allow == old.ip_allow)
        && is_subset(&new.ip_deny, &old.ip_deny)
        && (new.basic_auth.is_none() || new.basic_auth == old.basic_auth)
        && is_same_question(old.forward_auth.as_deref(), new.forward_auth.as_deref())
        && is_subset(&new.vouched_headers, &old.vouched_headers)
        && is_exempt_from_maintenance
}

/// Ignores the timeout. A removal counts as a change, because the request carries the answer's headers.
fn is_same_question(old: Option<&ForwardAuth>, new: Option<&ForwardAuth>) -> bool {
    match (old, new) {
        (Some(old), Some(new)) => *old == ForwardAuth { timeout: old.timeout, ..new.clone() },
        (None, None) => true,
        (Some(_), None) | (None, Some(_)) => false,
    }
}

fn is_subset<T: PartialEq>(some: &[T], all: &[T]) -> bool {
    some.iter().all(|item| all.contains(item))
}

/// Returns the route to the same auth service in `table`, which may have another port.
fn newest_auth_route<'a>(route: &'a Arc<Route>, table: &'a Table) -> &'a Arc<Route> {
    let guard = table.route(&route.spec.domain, &route.spec.path);
    let newest = guard.and_then(|guard| guard.auth_route.as_ref());
    newest.filter(|newest| newest.has_service_of(route)).unwrap_or(route)
}
