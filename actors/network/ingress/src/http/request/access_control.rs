//! Checks that can stop a routed request: methods, HTTPS redirect, IP lists, rate limit, basic
//! auth, maintenance, redirects and body size.

use super::context::RequestContext;
use crate::http::body::Body;
use crate::http::headers::{self, header_str, in_networks};
use crate::http::local_reply::LocalReply;
use crate::http::upstream::registry::RouteState;
use hyper::header::{ACCEPT, ALLOW, CONTENT_LENGTH, HeaderMap, RETRY_AFTER};
use hyper::{Method, Request, StatusCode};
use jaco_ingress_core::Route;
use jaco_ingress_core::request::{BucketKey, header_values, redirect_location};
use jaco_model::spec::{RateKey, TlsMode};
use std::sync::PoisonError;

impl RequestContext {
    /// Rejects methods that the route does not allow.
    pub(crate) fn check_method(&self, route: &Route) -> Result<(), LocalReply> {
        let methods = &route.spec.options.methods;
        // A WebSocket handshake uses CONNECT in HTTP/2 but GET in HTTP/1.1 (RFC 8441, 4).
        let method = if self.method == Method::CONNECT { &Method::GET } else { &self.method };
        if methods.is_empty() || methods.contains(method.as_str()) {
            return Ok(());
        }
        let allowed: Vec<&str> = methods.iter().map(String::as_str).collect();
        let reply = LocalReply::new(StatusCode::METHOD_NOT_ALLOWED, "method");
        Err(reply.with_header(ALLOW, headers::value(allowed.join(", "))))
    }

    /// Redirects to HTTPS once the domain has a certificate.
    pub(crate) fn check_https(
        &self,
        route: &Route,
        request: &Request<Body>,
    ) -> Result<(), LocalReply> {
        let spec = &route.spec;
        let options = &route.spec.options;
        if self.is_tls() || self.entrypoint.is_https || spec.tls == TlsMode::Off {
            return Ok(());
        }
        if !self.shared().certificates.has(&spec.domain) {
            if options.tls_pending_refuse {
                return Err(LocalReply::unavailable("tls_pending", 5));
            }
            return Ok(());
        }
        if options.https_redirect {
            let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
            let to = format!("https://{}{path}", self.host);
            return Err(LocalReply::redirect(StatusCode::PERMANENT_REDIRECT, &to));
        }
        Ok(())
    }

    /// Checks the IP lists, the rate limit and the password. The rate limit comes before the
    /// password, so that it also limits guessing.
    pub(crate) async fn check_access(
        &self,
        route: &Route,
        route_state: &RouteState,
        headers: &HeaderMap,
    ) -> Result<(), LocalReply> {
        let options = &route.spec.options;
        if !header_values::is_ip_allowed(&options.ip_allow, &options.ip_deny, self.client) {
            return Err(LocalReply::new(StatusCode::FORBIDDEN, "denied"));
        }
        if let Some(limit) = &options.rate_limit {
            let key = match &limit.key {
                RateKey::Ip => BucketKey::Address(header_values::client_network(self.client)),
                RateKey::Header(name) => BucketKey::Value(header_str(headers, name).into()),
                RateKey::Route => BucketKey::All,
            };
            let now = self.shared().config.clock.mono();
            let mut rate_limiter =
                route_state.counters.rate_limiter.lock().unwrap_or_else(PoisonError::into_inner);
            let taken = rate_limiter.take(limit, key, now);
            drop(rate_limiter);
            if let Err(wait) = taken {
                // Round up, so that the client does not retry too early.
                let secs = wait.as_secs() + 1;
                let reply = LocalReply::new(StatusCode::TOO_MANY_REQUESTS, "rate_limited");
                return Err(reply.with_header(RETRY_AFTER, secs.into()));
            }
        }
        if let Some(auth) = &options.basic_auth
            && !self.forwards_preflight(route, headers)
            && !Box::pin(self.shared().authenticator.verify(auth, headers)).await
        {
            return Err(self.unauthenticated(route, auth, headers));
        }
        Ok(())
    }

    /// Replies with the maintenance page, unless the client is exempt.
    pub(crate) fn check_maintenance(&self, route: &Route) -> Result<(), LocalReply> {
        let options = &route.spec.options;
        if let Some(maintenance) = &options.maintenance
            && !in_networks(&maintenance.allow, self.client)
        {
            let status = StatusCode::from_u16(maintenance.status);
            let status = status.unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
            let wait = maintenance.retry_after.std().as_secs();
            let reply =
                LocalReply::new(status, "maintenance").with_header(RETRY_AFTER, wait.into());
            return Err(match &maintenance.body {
                Some(body) => reply.with_body(body.clone()),
                None => reply,
            });
        }
        Ok(())
    }

    /// Applies the route's redirects and checks `Content-Length` against the body limit.
    pub(crate) fn check_redirect_and_size(
        &self,
        route: &Route,
        request: &Request<Body>,
        path: &str,
    ) -> Result<(), LocalReply> {
        let options = &route.spec.options;
        if let Some(redirect) = &options.redirect {
            let here = (self.scheme(), &*self.host);
            let paths = (&*route.spec.path, path);
            let to = redirect_location(redirect, here, paths, request.uri().query());
            let status = StatusCode::from_u16(redirect.status).unwrap_or(StatusCode::FOUND);
            return Err(LocalReply::redirect(status, &to));
        }
        if options.strip_path
            && self.method == Method::GET
            && let accept = header_str(request.headers(), ACCEPT.as_str())
            && let Some(to) = self.table.directory_location(route, path, accept)
        {
            let query = request.uri().query().map(|query| format!("?{query}"));
            // Temporary, because a cached redirect would apply to scripts too.
            return Err(LocalReply::redirect(
                StatusCode::FOUND,
                &(to + &query.unwrap_or_default()),
            ));
        }
        if let Some(limit) = options.body_limit
            && let Some(length) = request.headers().get(CONTENT_LENGTH)
            && let Some(length) = length.to_str().ok().and_then(|text| text.parse::<u64>().ok())
            && length > limit
        {
            return Err(LocalReply::new(StatusCode::PAYLOAD_TOO_LARGE, "body_limit"));
        }
        Ok(())
    }
}
