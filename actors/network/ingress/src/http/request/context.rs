//! The state of one request, and its entry in the metrics and the access log.

use super::forward_auth::Approval;
use super::hold;
use crate::holds::RunningRequest;
use crate::http::body::Body;
use crate::http::body::expect_continue::UnsentBodyGuard;
use crate::http::body::timeout::UploadProgress;
use crate::http::downstream::connection_info::ConnectionInfo;
use crate::http::headers::{self, Entrypoint, in_networks};
use crate::http::local_reply::ReplyContext;
use crate::http::shared::{Shared, Worker};
use crate::http::telemetry::access_log::{LogEntry, text};
use crate::http::telemetry::counters::decrement;
use crate::http::telemetry::spans;
use crate::http::upstream::registry::{RouteState, UpstreamPermit, UpstreamSet};
use hyper::body::Body as _;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri, Version};
use jaco_ingress_core::request::header_values::{self, Origin};
use jaco_ingress_core::route_watch::AbandonedRequest;
use jaco_ingress_core::{Route, Table};
use jaco_model::WallMs;
use jaco_model::spec::AccessLog;
use jaco_traces::{Attribute, Span};
use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// nginx's status for a client that disconnected before the response. It is logged, never sent.
const CLIENT_CLOSED: u16 = 499;
pub(super) const CLIENT_CLOSED_REASON: &str = "client_closed";

/// The state of one request, from its head to the end of the response.
pub(crate) struct RequestContext {
    pub(super) worker: Rc<Worker>,
    pub(super) downstream: Rc<ConnectionInfo>,
    pub(super) table: Arc<Table>,
    pub(super) reply_ctx: ReplyContext,
    pub(super) client: IpAddr,
    pub(super) is_trusted: bool,
    pub(super) entrypoint: Entrypoint,
    pub(super) host: String,
    pub(super) method: Method,
    pub(super) uri: Uri,
    pub(super) version: Version,
    pub(super) began: Instant,
    /// The time in request holds. `None` unless the request has waited in one.
    pub(super) held: Cell<Option<Duration>>,
    /// See [`hold::weight_of`].
    pub(super) hold_weight: usize,
    /// Makes a planned stop wait, until the response ends or turns out to be a stream.
    pub(super) running: Option<RunningRequest>,
    pub(super) route_state: Option<Rc<RouteState>>,
    /// `None` unless an auth service has allowed the request.
    pub(super) approval: Option<Box<Approval>>,
    pub(super) attempts: Cell<u32>,
    /// The route's upstreams and the index of the one that responded.
    pub(super) served: Option<(Rc<UpstreamSet>, usize)>,
    /// Held until the response body ends.
    pub(super) upstream_guards: Option<(UpstreamPermit, Option<UnsentBodyGuard>)>,
    /// `None` for a request without a body.
    pub(super) upload: Option<Rc<UploadProgress>>,
    /// True while the client still waits for `100 Continue`.
    pub(super) expects_continue: bool,
    logged_headers: LoggedHeaders,
    /// Time until the upstream's response head.
    pub(super) upstream: Option<Duration>,
    pub(super) reason: &'static str,
    /// `None` unless the request is traced.
    pub(super) span: Option<Span>,
    has_ended: bool,
}

/// hyper drops the request's future if the client disconnects; the request is then recorded as 499.
impl Drop for RequestContext {
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }
        if self.reason.is_empty() {
            self.reason = CLIENT_CLOSED_REASON;
            self.record_abandoned();
        }
        if let Ok(status) = StatusCode::from_u16(CLIENT_CLOSED) {
            self.finish(status, false, 0);
        }
    }
}

impl RequestContext {
    pub(super) fn new(
        worker: Rc<Worker>,
        downstream: Rc<ConnectionInfo>,
        request: &Request<Body>,
    ) -> RequestContext {
        let config = &worker.shared.config;
        let trusted = &config.trusted_proxies;
        let direct = downstream.client.ip().to_canonical();
        let is_trusted = in_networks(trusted, direct);
        let mut client = direct;
        let mut given = None;
        let mut entrypoint =
            Entrypoint { is_https: downstream.tls.is_some(), port: downstream.local.port() };
        if is_trusted {
            entrypoint = entrypoint.forwarded(request.headers());
            client = headers::client(request.headers(), direct, trusted);
            given = request.headers().get(headers::X_REQUEST_ID);
        }
        let id =
            given.filter(|id| id.to_str().is_ok_and(header_values::is_valid_request_id)).cloned();
        let id = id.unwrap_or_else(|| {
            headers::value(header_values::uuid(
                config.clock.wall().0,
                worker.random(),
                worker.random(),
            ))
        });
        RequestContext {
            table: worker.shared.table.load_full(),
            reply_ctx: ReplyContext::new(request.headers(), id),
            client,
            is_trusted,
            entrypoint,
            host: String::new(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            version: request.version(),
            began: Instant::now(),
            held: Cell::new(None),
            hold_weight: hold::weight_of(request),
            running: None,
            route_state: None,
            approval: None,
            attempts: Cell::new(0),
            upstream: None,
            served: None,
            upstream_guards: None,
            upload: None,
            expects_continue: !request.body().is_end_stream()
                && request.headers().contains_key(header::EXPECT),
            logged_headers: LoggedHeaders::new(request.headers(), is_trusted),
            reason: "",
            span: None,
            has_ended: false,
            worker,
            downstream,
        }
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.worker.shared
    }

    pub(super) fn route(&self) -> Option<&Route> {
        self.route_state.as_ref().map(|route_state| &*route_state.route)
    }

    pub(super) fn is_tls(&self) -> bool {
        self.downstream.tls.is_some()
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.entrypoint.is_https { "https" } else { "http" }
    }

    pub(super) fn origin(&self) -> Origin<'_> {
        Origin {
            peer: self.downstream.client.ip().to_canonical(),
            client: self.client,
            is_trusted: self.is_trusted,
            host: &self.host,
            scheme: self.scheme(),
            port: self.entrypoint.port,
            id: self.reply_ctx.id(),
        }
    }

    /// Records the request in the metrics and the access log. Only the first call has an effect.
    pub(super) fn finish(&mut self, status: StatusCode, is_complete: bool, bytes: u64) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        drop(self.upstream_guards.take());
        drop(self.running.take());
        if !is_complete && self.reason.is_empty() {
            self.reason = self.upload.as_ref().map_or("", |upload| upload.abort_reason());
        }
        let shared = self.shared();
        let now = Instant::now();
        let took = now - self.began;
        self.downstream.state.record_request_end(shared.config.clock.mono_at(now));
        let requests = self
            .route_state
            .as_ref()
            .map_or(&shared.unrouted, |route_state| &route_state.counters.requests);
        requests.count(&self.method, status, took, self.upstream);
        if self.held.get().is_some() {
            requests.count_held();
        }
        decrement(&shared.counters.active);
        self.log(status, is_complete, bytes, took);
        if let Some(span) = self.span.take() {
            self.end_span(span, status);
        }
    }

    /// Counts a visitor who has left while a replica had yet to respond.
    #[cold]
    fn record_abandoned(&self) {
        let Some(route_state) = &self.route_state else { return };
        let awaits_replica = self.attempts.get() > 0 && self.upstream.is_none();
        let request = AbandonedRequest {
            method: self.method.as_str(),
            target: self.uri.path_and_query().map_or("/", |target| target.as_str()),
            accept: self.reply_ctx.accept(),
            has_body: self.upload.is_some(),
            waited: self.began.elapsed().saturating_sub(self.held_time()),
        };
        if awaits_replica && request.is_failure() {
            route_state.counters.visits.record_abandoned();
        }
    }

    #[cold]
    fn end_span(&self, mut span: Span, status: StatusCode) {
        span.set(Attribute::Method, self.method.as_str());
        span.set(Attribute::Address, &self.host);
        span.set(Attribute::Path, self.uri.path());
        span.set(Attribute::RequestId, self.reply_ctx.id());
        if let Some(route) = self.route() {
            span.set(Attribute::Deployment, route.deployment.as_str());
            if let Some(target) = &route.spec.target {
                span.set(Attribute::Service, target.service.as_str());
            }
        }
        spans::set_status(&mut span, status, self.reason);
    }

    fn log(&self, status: StatusCode, is_complete: bool, bytes: u64, took: Duration) {
        let spec = self.route().map(|route| &route.spec);
        let wanted = spec.and_then(|spec| spec.options.access_log);
        let is_error = status.as_u16() >= 500 || !self.reason.is_empty();
        match wanted.unwrap_or(self.shared().config.access_log) {
            AccessLog::Off => return,
            AccessLog::Errors if !is_error => return,
            AccessLog::Errors | AccessLog::All => {}
        }
        let shared = self.shared();
        if !shared.access_log.admits(shared.config.clock.mono()) {
            return;
        }
        let micros = |took: Duration| u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let target = spec.and_then(|spec| spec.target.as_ref());
        let replica =
            self.served.as_ref().and_then(|(upstreams, at)| upstreams.endpoints().get(*at));
        shared.access_log.write(&LogEntry {
            ts: WallMs(shared.config.clock.wall().0).to_string(),
            request_id: self.reply_ctx.id(),
            client: self.client.to_string(),
            trusted_chain: text(self.logged_headers.chain.as_ref()),
            host: &self.host,
            method: self.method.as_str(),
            path: self.uri.path(),
            protocol: protocol(self.version),
            tls_version: self.downstream.tls.map(|tls| tls.version),
            tls_suite: self.downstream.tls.and_then(|tls| tls.suite),
            sni: self.downstream.name.as_deref(),
            status: status.as_u16(),
            reason: self.reason,
            is_complete,
            bytes_in: self.upload.as_ref().map_or(0, |upload| upload.transferred()),
            bytes_out: bytes,
            duration_us: micros(took),
            upstream_us: self.upstream.map(micros),
            held_us: self.held.get().map(micros),
            attempts: self.attempts.get(),
            deployment: self.route().map(|route| route.deployment.to_string()),
            service: target.map(|target| target.service.to_string()),
            replica: replica.map(|endpoint| endpoint.instance.to_string()),
            node: shared.config.names.first().map_or("", String::as_str),
            user_agent: text(self.logged_headers.user_agent.as_ref()),
            referer: text(self.logged_headers.referer.as_ref()),
        });
    }
}

/// Request headers kept for the access log. The clones share their bytes with the originals.
#[derive(Debug, Default)]
struct LoggedHeaders {
    chain: Option<HeaderValue>,
    user_agent: Option<HeaderValue>,
    referer: Option<HeaderValue>,
}

impl LoggedHeaders {
    fn new(headers: &HeaderMap, is_trusted: bool) -> LoggedHeaders {
        LoggedHeaders {
            chain: if is_trusted { headers.get("x-forwarded-for").cloned() } else { None },
            user_agent: headers.get(header::USER_AGENT).cloned(),
            referer: headers.get(header::REFERER).cloned(),
        }
    }
}

fn protocol(version: Version) -> &'static str {
    match version {
        Version::HTTP_2 => "HTTP/2",
        Version::HTTP_10 => "HTTP/1.0",
        _ => "HTTP/1.1",
    }
}
