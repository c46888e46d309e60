//! The stages of a request, in order: validation, built-in paths (health, ACME), routing, access
//! control, forwarding.

use super::context::{CLIENT_CLOSED_REASON, RequestContext};
use super::forward_auth::remove_listed;
use crate::http::body::Body;
use crate::http::downstream::connection_info::ConnectionInfo;
use crate::http::downstream::connection_state::PLACEHOLDER_HOST;
use crate::http::headers;
use crate::http::lifecycle::Health;
use crate::http::local_reply::LocalReply;
use crate::http::shared::Worker;
use crate::http::telemetry::counters::increment;
use crate::http::telemetry::spans;
use crate::http::upstream::registry::RouteState;
use hyper::body::Body as _;
use hyper::ext::Protocol;
use hyper::header::{self, ALLOW, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use jaco_ingress_core::request::framing::FramingError;
use jaco_ingress_core::request::header_values;
use jaco_ingress_core::request::{MatchError, RouteMatch};
use jaco_ingress_core::{Readiness, Route};
use jaco_model::spec::TlsMode;
use jaco_queries::reach_proof;
use std::rc::Rc;
use std::sync::Arc;

const ACME_CHALLENGE_PREFIX: &str = "/.well-known/acme-challenge/";
const HEALTH_PATH: &str = "/.well-known/jaco/health";

/// Produces the response to a request. Metrics and the access log are written when its body ends.
pub(crate) async fn respond(
    worker: Rc<Worker>,
    downstream: Rc<ConnectionInfo>,
    request: &mut Request<Body>,
) -> Box<Response<Body>> {
    let active_request = downstream.state.start_request();
    increment(&worker.shared.counters.requests);
    increment(&worker.shared.counters.active);
    // Boxed, because it is large and moves into the response body.
    let mut ctx = Box::new(RequestContext::new(worker, downstream, request));
    ctx.span = spans::start_request(request.headers_mut());
    let mut response = match ctx.handle(request).await {
        Ok(response) => response,
        Err(reply) if reply.reason == CLIENT_CLOSED_REASON && ctx.upload.is_none() => {
            // It has left during a hold. Dropping the context records that, as when hyper notices it.
            return Box::new(reply.into_response(&ctx.reply_ctx, None));
        }
        Err(reply) => {
            ctx.reason = reply.reason;
            if reply.status.as_u16() >= 400 {
                increment(&ctx.worker.shared.counters.refused);
                ctx.worker.shared.rejections.count(reply.reason);
                if let Some(route_state) = &ctx.route_state {
                    route_state.counters.visits.record_local_reply(reply.reason);
                }
            }
            let pages = ctx.route().map(|route| &route.spec.options.error_pages);
            let error_page = pages.and_then(|pages| pages.get(&reply.status.as_u16()));
            let mut response = reply.into_response(&ctx.reply_ctx, error_page.map(String::as_str));
            // HTTP/2 forbids connection-specific headers (RFC 9113, 8.2.2).
            if ctx.version >= Version::HTTP_2 {
                response.headers_mut().remove(header::CONNECTION);
                if ctx.method == Method::HEAD {
                    remove_content(&mut response);
                }
            }
            Box::new(response)
        }
    };
    let mut id = ctx.reply_ctx.id.clone();
    // Keep unique ids out of the HPACK table, where they would evict reusable entries and slow down
    // lookups.
    id.set_sensitive(true);
    response.headers_mut().insert(headers::X_REQUEST_ID, id);
    if let Some(approval) = ctx.approval.take() {
        for cookie in approval.cookies {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
    }
    if ctx.expects_continue && ctx.version < Version::HTTP_2 {
        // The client may or may not send the body, so the start of its next request is unknown.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    let status = response.status();
    response.body_mut().on_end(move |is_complete, bytes| {
        drop(active_request);
        ctx.finish(status, is_complete, bytes);
    });
    response
}

/// A response to `HEAD` has no content (RFC 9110, 9.3.2), but hyper omits it only in HTTP/1.
fn remove_content(response: &mut Response<Body>) {
    let content = response.body_mut().take();
    if let Some(length) = content.size_hint().exact() {
        response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    }
}

impl RequestContext {
    async fn handle(
        &mut self,
        request: &mut Request<Body>,
    ) -> Result<Box<Response<Body>>, LocalReply> {
        if self.worker.phase().refuses_requests() {
            return Err(LocalReply::unavailable("retired", 1));
        }
        let is_tunnel = request.extensions().get::<Protocol>().is_some();
        if self.method == Method::TRACE || (self.method == Method::CONNECT && !is_tunnel) {
            let reply = LocalReply::new(StatusCode::METHOD_NOT_ALLOWED, "method");
            return Err(reply.with_header(ALLOW, HeaderValue::from_static("GET, HEAD, POST")));
        }
        if let Some(framing_error) = request.extensions().get::<FramingError>() {
            return Err(framing_error_reply(*framing_error));
        }
        self.host = headers::host(request, self.downstream.local.ip())?;
        if self.version == Version::HTTP_10
            && request.uri().authority().is_none()
            && !request.headers().contains_key(header::HOST)
        {
            // The upstream request is HTTP/1.1, which requires `Host`.
            let host = headers::value(self.host.clone());
            request.headers_mut().insert(header::HOST, host);
        }
        if self.host == PLACEHOLDER_HOST
            && let Some(framing_error) = self.downstream.state.framing_error()
        {
            self.host.clear();
            return Err(framing_error_reply(framing_error));
        }
        if let Some(reply) = self.serve_builtin_path(request) {
            return Err(reply);
        }
        let uri = self.uri.clone();
        let RouteMatch { route, guards, path } = self.find_route(&uri)?;
        let route_state = self.route_state(&route);
        self.route_state = Some(route_state.clone());
        if !route.spec.options.vouched_headers.is_empty() {
            remove_listed(request.headers_mut(), &route.spec.options.vouched_headers);
        }
        self.check_method(&route)?;
        self.check_https(&route, request)?;
        // Decided on the headers that `check_access` sees, which asks for no password in this case.
        let is_preflight = self.forwards_preflight(&route, request.headers());
        self.check_access(&route, &route_state, request.headers()).await?;
        // The service may map the path to one of these routes, so their guards apply too.
        for other in &guards {
            self.check_method(other)?;
            self.check_https(other, request)?;
            self.check_access(other, &self.route_state(other), request.headers()).await?;
            self.check_maintenance(other)?;
        }
        let asks = |route: &Arc<Route>| route.spec.options.forward_auth.is_some();
        if (asks(&route) || guards.iter().any(asks))
            // Boxed, so that it does not enlarge the future of other requests.
            && let Some(refusal) =
                Box::pin(self.check_forward_auth(&route, &guards, request.headers_mut())).await?
        {
            return Ok(Box::new(refusal));
        }
        if guards.iter().any(|other| other.strips_credentials()) {
            request.headers_mut().remove(header::AUTHORIZATION);
        }
        self.check_maintenance(&route)?;
        self.check_redirect_and_size(&route, request, &path)?;
        if route.spec.target.is_none() {
            return Err(LocalReply::new(StatusCode::NOT_FOUND, "no_route"));
        }
        if is_preflight {
            return Box::pin(self.forward_preflight(&route_state, request, &path)).await;
        }
        self.forward(&route_state, request, &path).await
    }

    pub(super) fn route_state(&self, route: &Arc<Route>) -> Rc<RouteState> {
        self.worker.routes.get(route, &self.shared().registry, || self.worker.random())
    }

    /// Serves the health endpoint, the reachability probe and ACME HTTP-01 challenges.
    fn serve_builtin_path(&self, request: &Request<Body>) -> Option<LocalReply> {
        let path = request.uri().path();
        let names = &self.shared().config.names;
        if path == HEALTH_PATH
            && (names.contains(&self.host) || header_values::is_address(&self.host))
        {
            let (status, text) = match self.shared().health() {
                Health::Ready => match self.table.readiness {
                    Readiness::Ready => (StatusCode::OK, "ready"),
                    Readiness::Alone => (StatusCode::OK, "alone"),
                    Readiness::CutOff => (StatusCode::SERVICE_UNAVAILABLE, "cut off"),
                    Readiness::Avoided => (StatusCode::SERVICE_UNAVAILABLE, "avoided"),
                },
                Health::Starting => (StatusCode::SERVICE_UNAVAILABLE, "starting"),
                Health::Draining => (StatusCode::SERVICE_UNAVAILABLE, "draining"),
            };
            return Some(LocalReply::new(status, "health").with_body(text));
        }
        if let Some(proof) = reach_proof(self.table.ticket_secret.as_ref(), path) {
            return Some(LocalReply::new(StatusCode::OK, "reach").with_body(proof));
        }
        let token = path.strip_prefix(ACME_CHALLENGE_PREFIX)?;
        let key = (self.host.clone(), token.to_owned());
        match self.table.tokens.get(&key) {
            // Also served over TLS, because a proxy in front may have redirected the ACME CA there.
            Some(key_authorization) => {
                Some(LocalReply::new(StatusCode::OK, "challenge").with_body(key_authorization))
            }
            None if self.is_tls() => None,
            None => {
                let vhost = self.table.virtual_host(&self.host)?;
                let route =
                    vhost.routes.get("").filter(|route| route.spec.options.acme_passthrough);
                let passes = route.is_some_and(|route| route.spec.tls != TlsMode::Auto);
                (!passes).then(|| LocalReply::new(StatusCode::NOT_FOUND, "no_challenge"))
            }
        }
    }

    fn find_route<'a>(&self, uri: &'a Uri) -> Result<RouteMatch<'a>, LocalReply> {
        let none = || LocalReply::new(StatusCode::NOT_FOUND, "no_route");
        let misdirected = || LocalReply::new(StatusCode::MISDIRECTED_REQUEST, "misdirected");
        let vhost = self.table.virtual_host(&self.host);
        if let Some(name) = self.downstream.certificate_name()
            && !self.is_trusted
        {
            // Connection coalescing is allowed between hosts with the same owner and certificate.
            let vhost = vhost.ok_or_else(misdirected)?;
            let served =
                if name == self.host { Some(vhost) } else { self.table.virtual_host(name) };
            let served = served.ok_or_else(misdirected)?;
            let is_covered = vhost.certificate == served.certificate && vhost.owner == served.owner;
            if !is_covered || vhost.certificate.is_none() {
                return Err(misdirected());
            }
        }
        let fallback = || {
            if self.is_tls() { None } else { self.table.http_fallback(self.downstream.local.ip()) }
        };
        let vhost = vhost.or_else(fallback).ok_or_else(none)?;
        vhost.find(uri.path()).map_err(|error| match error {
            MatchError::NoRoute => none(),
            MatchError::BadPath => LocalReply::bad_request("bad_path"),
        })
    }
}

fn framing_error_reply(framing_error: FramingError) -> LocalReply {
    let (status, reason) = match framing_error {
        FramingError::Malformed => (StatusCode::BAD_REQUEST, "malformed"),
        FramingError::LongTarget => (StatusCode::URI_TOO_LONG, "long_target"),
        FramingError::LongHeader => (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "long_header"),
        FramingError::Timeout => (StatusCode::REQUEST_TIMEOUT, "client_timeout"),
    };
    LocalReply::new(status, reason)
        .with_header(header::CONNECTION, HeaderValue::from_static("close"))
}
