//! Forward authentication: asks an auth service whether a request may pass (ADR 0057).
//!
//! | the auth service | the request |
//! |---|---|
//! | responds with 2xx | passes, with the headers in `copy_headers` |
//! | responds otherwise | gets that response |
//! | is absent, fails or is late | gets 503, 502 or 504 |

use super::context::RequestContext;
use super::hold::{Admission, Recipient};
use crate::http::body::Body;
use crate::http::body::timeout::{BodyTimeout, UploadProgress};
use crate::http::headers;
use crate::http::local_reply::LocalReply;
use crate::http::upstream::retry::{self, ForwardContext};
use http_body_util::BodyExt;
use hyper::header::{
    ALT_SVC, HOST, HeaderMap, HeaderName, HeaderValue, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION,
    SET_COOKIE,
};
use hyper::http::uri::Authority;
use hyper::{Method, Request, Response, StatusCode, Version};
use jaco_ingress_core::Route;
use jaco_ingress_core::request::forward_auth::{is_listed, is_sent, readings};
use jaco_ingress_core::request::header_values::{Origin, port_of, verified_chain};
use jaco_model::spec::{ForwardAuth, PortSpec};
use std::cell::Cell;
use std::sync::Arc;

const X_FORWARDED_METHOD: HeaderName = HeaderName::from_static("x-forwarded-method");
const X_FORWARDED_URI: HeaderName = HeaderName::from_static("x-forwarded-uri");

/// Bytes of an approval's body that are read so that its connection can be reused.
const DRAINED_MAX: u64 = 64 << 10;

/// The parts of the auth services' approvals that outlive them.
#[derive(Debug, Default)]
pub(super) struct Approval {
    /// For the request to the service.
    pub(super) headers: HeaderMap,
    /// `Set-Cookie` values for the client, such as a renewed session.
    pub(super) cookies: Vec<HeaderValue>,
}

/// Removes the headers that match `patterns`.
pub(super) fn remove_listed(headers: &mut HeaderMap, patterns: &[String]) {
    let listed = headers.keys().filter(|name| is_listed(patterns, name.as_str()));
    for name in listed.cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}

impl RequestContext {
    /// Asks the auth services of `route` and of its `guards`. Returns the first refusal.
    pub(super) async fn check_forward_auth(
        &mut self,
        route: &Arc<Route>,
        guards: &[Arc<Route>],
        headers: &mut HeaderMap,
    ) -> Result<Option<Response<Body>>, LocalReply> {
        let paths = readings(self.uri.path()).ok_or_else(|| LocalReply::bad_request("bad_path"))?;
        let mut replaced = Vec::new();
        for guard in std::iter::once(route).chain(guards) {
            let Some(auth) = guard.spec.options.forward_auth.as_deref() else { continue };
            // Another service must not see the identity or the tokens that are meant for this one.
            let copied = if route.has_service_of(guard) { &auth.copy_headers[..] } else { &[] };
            replaced.extend_from_slice(copied);
            for path in &paths {
                // Outside the timeout, for which held time does not count.
                let admission = self.admit_to_auth_service(guard).await?;
                let asking = self.ask(admission, self.auth_request(auth, path, headers)?);
                let late = |_| Err(LocalReply::new(StatusCode::GATEWAY_TIMEOUT, "auth_timeout"));
                let response = tokio::time::timeout(auth.timeout.std(), asking).await;
                let response = response.unwrap_or_else(late)?;
                if !response.status().is_success() {
                    return self.refusal(auth, response).map(Some);
                }
                self.approve(copied, response.headers());
            }
        }
        remove_listed(headers, &replaced);
        Ok(None)
    }

    async fn admit_to_auth_service(&self, guard: &Route) -> Result<Admission, LocalReply> {
        let route_state = self.route_state(guard.auth_route.as_ref().ok_or_else(absent)?);
        let admission = self.admit(&route_state, Recipient::AuthService).await?;
        admission.filter(|admitted| !admitted.upstreams.endpoints().is_empty()).ok_or_else(absent)
    }

    /// Builds the request to the auth service: a GET without a body that describes the client's.
    fn auth_request(
        &self,
        auth: &ForwardAuth,
        path: &str,
        client: &HeaderMap,
    ) -> Result<Request<Body>, LocalReply> {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = auth.path.parse().map_err(|_| failed())?;
        let mut received = client.clone();
        strip_hop_by_hop_except(&mut received, PROXY_AUTHORIZATION);
        let fields = request.headers_mut();
        for (name, value) in &received {
            if is_sent(auth, name.as_str()) {
                fields.append(name, value.clone());
            }
        }
        headers::join_cookies(fields);
        let cache = &self.downstream.forwarding_cache;
        let authority = self.authority(client);
        let origin = Origin { host: &authority, ..self.origin() };
        headers::forwarded(fields, &origin, &self.reply_ctx.id, cache, false);
        // Authelia and others take the first entry for the client.
        let trusted = &self.shared().config.trusted_proxies;
        let chain = verified_chain(headers::forwarded_for(client), origin.peer, trusted);
        headers::set(fields, headers::X_FORWARDED_FOR, &chain);
        headers::set(fields, HOST, &authority);
        // A WebSocket handshake uses CONNECT in HTTP/2 but GET in HTTP/1.1 (RFC 8441, 4).
        let method = if self.method == Method::CONNECT { "GET" } else { self.method.as_str() };
        headers::set(fields, X_FORWARDED_METHOD, method);
        let uri =
            self.uri.query().map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"));
        let uri = HeaderValue::try_from(uri).map_err(|_| LocalReply::bad_request("bad_path"))?;
        fields.insert(X_FORWARDED_URI, uri);
        Ok(request)
    }

    /// Returns the requested host with its port, from which an auth service builds the address to
    /// return to. The scheme's own port is left out, so that it cannot evade a rule for the host.
    fn authority(&self, client: &HeaderMap) -> String {
        let in_target = self.uri.authority().map(Authority::as_str);
        let requested = in_target.unwrap_or_else(|| headers::header_str(client, HOST.as_str()));
        let default = if self.entrypoint.is_https { PortSpec::HTTPS } else { PortSpec::HTTP };
        match port_of(requested) {
            Some(port) if port != default => format!("{}:{port}", self.host),
            Some(_) | None => self.host.clone(),
        }
    }

    /// Sends `request` to a replica of the auth service, with the pool and the retries of any route.
    async fn ask(
        &self,
        admission: Admission,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, LocalReply> {
        let Admission { route_state, upstreams, running: _running, release } = admission;
        let forward_ctx = ForwardContext {
            worker: &self.worker,
            route_state: &route_state,
            upstreams: &upstreams,
            options: &route_state.route.spec.options,
            port: route_state.route.spec.target.as_ref().ok_or_else(absent)?.port,
            tls: None,
            is_http2: false,
            affinity: 0,
            sticky_index: None,
            upload: &UploadProgress::default(),
            continue_timeout: None,
            forwarding: None,
            attempts: &Cell::new(0),
            span: self.span.as_ref(),
            release,
        };
        let now = tokio::time::Instant::now();
        let sent = retry::send(&forward_ctx, &mut request, now).await.map_err(|_| failed())?;
        if !sent.response.status().is_success() {
            return Ok(*sent.response);
        }
        let (head, body) = sent.response.into_parts();
        let mut body = body.with_limit(Some(DRAINED_MAX));
        while let Some(Ok(_)) = body.frame().await {}
        Ok(Response::from_parts(head, Body::empty()))
    }

    /// Keeps the cookies of an approval, and those `copied` headers that no earlier one has set.
    fn approve(&mut self, copied: &[String], response: &HeaderMap) {
        let approval = self.approval.get_or_insert_default();
        approval.cookies.extend(response.get_all(SET_COOKIE).iter().cloned());
        for name in response.keys().filter(|name| is_listed(copied, name.as_str())) {
            if !approval.headers.contains_key(name) {
                for value in response.get_all(name) {
                    approval.headers.append(name, value.clone());
                }
            }
        }
    }

    /// Prepares a response other than 2xx for the client.
    fn refusal(
        &mut self,
        auth: &ForwardAuth,
        mut response: Response<Body>,
    ) -> Result<Response<Body>, LocalReply> {
        let status = response.status();
        if status.is_informational() {
            return Err(failed());
        }
        if self.reply_ctx.is_grpc {
            // A gRPC client cannot follow a redirect to a login page.
            let status = if status.is_redirection() { StatusCode::UNAUTHORIZED } else { status };
            return Err(LocalReply::new(status, "forward_auth"));
        }
        self.reason = "forward_auth";
        strip_hop_by_hop_except(response.headers_mut(), PROXY_AUTHENTICATE);
        response.headers_mut().remove(ALT_SVC);
        *response.version_mut() = Version::HTTP_11;
        let timeout = BodyTimeout::for_response(auth.timeout.std(), None);
        // The auth service has responded to a GET, so there may be a body.
        let is_head = self.method == Method::HEAD;
        Ok(response.map(|body| if is_head { Body::empty() } else { body.with_timeout(timeout) }))
    }
}

/// Keeps a header of proxy authentication (RFC 9110, 11.7), which the auth service performs.
fn strip_hop_by_hop_except(fields: &mut HeaderMap, kept: HeaderName) {
    let value = fields.remove(&kept);
    headers::strip_hop_by_hop(fields, &[]);
    if let Some(value) = value {
        fields.insert(kept, value);
    }
}

fn absent() -> LocalReply {
    LocalReply::unavailable("auth_unavailable", 5)
}

fn failed() -> LocalReply {
    LocalReply::new(StatusCode::BAD_GATEWAY, "auth_failed")
}
