//! CORS preflights on routes with a password (Fetch Standard, "CORS-preflight fetch").
//!
//! Browsers send a preflight without credentials, and anyone can forge one. Many services treat
//! OPTIONS like GET, so by default the proxy answers from the route's header rules and the service
//! is not involved. With `forward_preflights` the service is asked, but only its CORS headers reach
//! the client.

use super::context::RequestContext;
use crate::http::body::Body;
use crate::http::headers;
use crate::http::local_reply::LocalReply;
use crate::http::upstream::registry::RouteState;
use hyper::body::Body as _;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_REQUEST_METHOD, AUTHORIZATION, HeaderMap,
    HeaderName, ORIGIN, WWW_AUTHENTICATE,
};
use hyper::{Method, Request, Response, StatusCode, Uri};
use jaco_ingress_core::Route;
use jaco_model::spec::BasicAuth;
use std::rc::Rc;

/// The headers that a forwarded preflight keeps, besides those of CORS. Others could override the
/// method or carry a session.
const KEPT: [&str; 4] = ["host", "origin", "user-agent", "x-forwarded-for"];

impl RequestContext {
    /// Returns true for a preflight that `route` passes to its own service without a password.
    pub(super) fn forwards_preflight(&self, route: &Route, headers: &HeaderMap) -> bool {
        route.spec.options.basic_auth.as_ref().is_some_and(|auth| auth.forward_preflights)
            && self.route().is_some_and(|chosen| chosen == route)
            && self.is_preflight(headers)
    }

    fn is_preflight(&self, headers: &HeaderMap) -> bool {
        self.method == Method::OPTIONS
            && headers.contains_key(ORIGIN)
            && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
            && !headers.contains_key(AUTHORIZATION)
    }

    /// Builds the reply to a request without a valid password: 401, or 204 for a preflight if the
    /// route allows an origin. Both carry the route's CORS headers, so that scripts can read them.
    pub(super) fn unauthenticated(
        &self,
        route: &Route,
        auth: &BasicAuth,
        headers: &HeaderMap,
    ) -> LocalReply {
        let mut cors = HeaderMap::new();
        headers::apply(&mut cors, &route.spec.options.response_headers, &self.origin());
        retain_cors(&mut cors, &[]);
        let mut reply =
            if self.is_preflight(headers) && cors.contains_key(ACCESS_CONTROL_ALLOW_ORIGIN) {
                LocalReply::new(StatusCode::NO_CONTENT, "preflight").with_body("")
            } else {
                let realm = auth.realm.replace(['"', '\\'], "");
                let challenge = format!("Basic realm=\"{realm}\", charset=\"UTF-8\"");
                headers::set(&mut cors, WWW_AUTHENTICATE, &challenge);
                LocalReply::new(StatusCode::UNAUTHORIZED, "auth")
            };
        for (name, value) in &cors {
            reply = reply.with_header(name.clone(), value.clone());
        }
        reply
    }

    /// Forwards a preflight without its query, and responds with 204 and the service's CORS headers.
    pub(super) async fn forward_preflight(
        &mut self,
        route_state: &Rc<RouteState>,
        request: &mut Request<Body>,
        path: &str,
    ) -> Result<Box<Response<Body>>, LocalReply> {
        if !request.body().is_end_stream() {
            return Err(LocalReply::bad_request("bad_request"));
        }
        let mut target = request.uri().clone().into_parts();
        target.path_and_query = request.uri().path().parse().ok();
        *request.uri_mut() =
            Uri::from_parts(target).map_err(|_| LocalReply::bad_request("bad_path"))?;
        retain_cors(request.headers_mut(), &KEPT);
        let mut answer = self.forward(route_state, request, path).await?;
        let mut response = Box::new(Response::new(Body::empty()));
        *response.status_mut() = StatusCode::NO_CONTENT;
        // A browser takes the absence of CORS headers as a refusal.
        if answer.status().is_success() {
            *response.headers_mut() = std::mem::take(answer.headers_mut());
            retain_cors(response.headers_mut(), &[]);
        }
        Ok(response)
    }
}

/// Removes all headers but those of CORS and those in `also`.
fn retain_cors(headers: &mut HeaderMap, also: &[&str]) {
    let is_kept = |name: &str| name.starts_with("access-control-") || also.contains(&name);
    let others: Vec<HeaderName> =
        headers.keys().filter(|name| !is_kept(name.as_str())).cloned().collect();
    for name in others {
        headers.remove(name);
    }
}
