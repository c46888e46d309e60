//! Checks that can stop a routed request: methods, HTTPS redirect, IP lists, rate limit, basic
//! auth, maintenance, redirects and body size.

use super::answer::Refusal;
use super::headers;
use super::loads::Known;
use super::pipeline::{Visit, contains, text};
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_LENGTH, HeaderMap, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::{Method, Request, StatusCode};
use jaco_ingress_core::Route;
use jaco_ingress_core::request::{Who, fields, redirected};
use jaco_model::spec::{RateKey, TlsMode};
use std::sync::PoisonError;

impl Visit {
    /// Rejects methods that the route does not allow.
    pub(super) fn check_method(&self, route: &Route) -> Result<(), Refusal> {
        let methods = &route.spec.options.methods;
        // A WebSocket handshake uses CONNECT in HTTP/2 but GET in HTTP/1.1 (RFC 8441, 4).
        let method = if self.method == Method::CONNECT { &Method::GET } else { &self.method };
        if methods.is_empty() || methods.contains(method.as_str()) {
            return Ok(());
        }
        let allowed: Vec<&str> = methods.iter().map(String::as_str).collect();
        let refusal = Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "method");
        Err(refusal.with(ALLOW, headers::value(allowed.join(", "))))
    }

    /// Redirects to HTTPS once the domain has a certificate.
    pub(super) fn secure(&self, route: &Route, request: &Request<Incoming>) -> Result<(), Refusal> {
        let (spec, options) = (&route.spec, &route.spec.options);
        if self.is_tls() || self.entry.is_https || spec.tls == TlsMode::Off {
            return Ok(());
        }
        if !self.shared().certificates.has(&spec.domain) {
            if options.tls_pending_refuse {
                return Err(Refusal::unavailable("tls_pending", 5));
            }
            return Ok(());
        }
        if options.https_redirect {
            let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
            let to = format!("https://{}{path}", self.host);
            return Err(Refusal::redirect(StatusCode::PERMANENT_REDIRECT, &to));
        }
        Ok(())
    }

    /// Checks the IP lists, the rate limit and the password. The rate limit comes before the
    /// password, so that it also limits guessing.
    pub(super) async fn admit(
        &self,
        route: &Route,
        known: &Known,
        headers: &HeaderMap,
    ) -> Result<(), Refusal> {
        let options = &route.spec.options;
        if !fields::admits(&options.ip_allow, &options.ip_deny, self.client) {
            return Err(Refusal::new(StatusCode::FORBIDDEN, "denied"));
        }
        if let Some(limit) = &options.rate_limit {
            let who = match &limit.key {
                RateKey::Ip => Who::Address(fields::client_network(self.client)),
                RateKey::Header(name) => Who::Value(text(headers, name).into()),
                RateKey::Route => Who::All,
            };
            let now = self.shared().config.clock.mono();
            let mut buckets = known.meter.buckets.lock().unwrap_or_else(PoisonError::into_inner);
            let taken = buckets.take(limit, who, now);
            drop(buckets);
            if let Err(wait) = taken {
                // Round up, so that the client does not retry too early.
                let secs = wait.as_secs() + 1;
                let refusal = Refusal::new(StatusCode::TOO_MANY_REQUESTS, "rate_limited");
                return Err(refusal.with(RETRY_AFTER, secs.into()));
            }
        }
        if let Some(auth) = &options.basic_auth
            && !self.shared().passwords.pass(auth, headers).await
        {
            let realm = auth.realm.replace(['"', '\\'], "");
            let mut refusal = Refusal::new(StatusCode::UNAUTHORIZED, "auth");
            let value = format!("Basic realm=\"{realm}\", charset=\"UTF-8\"");
            if let Ok(value) = HeaderValue::from_str(&value) {
                refusal = refusal.with(WWW_AUTHENTICATE, value);
            }
            return Err(refusal);
        }
        Ok(())
    }

    /// Replies with the maintenance page, unless the client is exempt.
    pub(super) fn maintain(&self, route: &Route) -> Result<(), Refusal> {
        let options = &route.spec.options;
        if let Some(maintenance) = &options.maintenance
            && !contains(&maintenance.allow, self.client)
        {
            let status = StatusCode::from_u16(maintenance.status);
            let status = status.unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
            let wait = maintenance.retry_after.std().as_secs();
            let refusal = Refusal::new(status, "maintenance").with(RETRY_AFTER, wait.into());
            return Err(match &maintenance.body {
                Some(body) => refusal.saying(body.clone()),
                None => refusal,
            });
        }
        Ok(())
    }

    /// Applies the route's redirect and checks `Content-Length` against the body limit.
    pub(super) fn divert(
        &self,
        route: &Route,
        request: &Request<Incoming>,
        path: &str,
    ) -> Result<(), Refusal> {
        let options = &route.spec.options;
        if let Some(redirect) = &options.redirect {
            let (here, paths) = ((self.scheme(), &*self.host), (&*route.spec.path, path));
            let to = redirected(redirect, here, paths, request.uri().query());
            let status = StatusCode::from_u16(redirect.status).unwrap_or(StatusCode::FOUND);
            return Err(Refusal::redirect(status, &to));
        }
        let length = text(request.headers(), CONTENT_LENGTH.as_str()).parse::<u64>().ok();
        if options.body_limit.zip(length).is_some_and(|(limit, length)| length > limit) {
            return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, "body_limit"));
        }
        Ok(())
    }
}
