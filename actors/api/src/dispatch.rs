//! The way from a route to its handler: check access, decode, handle, encode.
//!
//! [`Api`] is not among actix's application data. Only [`dispatch`] holds it, and passes it on
//! after the access check.

use crate::context::{Api, Handle};
use crate::request::{RequestContext, read_body};
use crate::response::{ApiResult, Respond};
use actix_web::web::{self, Payload, ServiceConfig};
use actix_web::{HttpRequest, HttpResponse};
use jaco_endpoints::{Method, Request, Role, Route, Visit};
use jaco_model::{ErrorCode, Fault};
use std::sync::Arc;

/// Maximum size of a request body, in bytes.
pub(crate) const BODY_MAX: usize = 16 * 1024 * 1024;

/// Adds a route for each endpoint that it visits.
pub(crate) struct Router<'a> {
    pub(crate) config: &'a mut ServiceConfig,
    pub(crate) api: Arc<Api>,
    /// The role of all callers on this socket.
    pub(crate) role: Role,
}

impl<E: Handle> Visit<E> for Router<'_> {
    fn visit(&mut self) {
        let method = match E::ROUTE.method {
            Method::Get => web::get(),
            Method::Post => web::post(),
            Method::Delete => web::delete(),
        };
        let (api, role) = (self.api.clone(), self.role);
        let handler = move |http, payload| dispatch::<E>(api.clone(), role, http, payload);
        self.config.route(E::ROUTE.path, method.to(handler));
    }
}

async fn dispatch<E: Handle>(
    api: Arc<Api>,
    role: Role,
    http: HttpRequest,
    payload: Payload,
) -> ApiResult<HttpResponse> {
    let (request, context) = accept(E::ROUTE, role, &http, payload).await?;
    let output = E::decode(request)?.handle(api, context).await?;
    Ok(E::Reply::respond(output, E::ROUTE, &http))
}

/// Enforces the access rule, then reads the request. It is not generic, to keep the binary small.
async fn accept(
    route: Route,
    role: Role,
    http: &HttpRequest,
    payload: Payload,
) -> Result<(Request, RequestContext), Fault> {
    if !role.may_call(route.access) {
        let message = format!("this caller may not call {} {}", route.method.as_str(), route.path);
        return Err(Fault::new(ErrorCode::Forbidden, message));
    }
    let context = RequestContext::of(route, http)?;
    let body = match route.method {
        Method::Post => read_body(payload, BODY_MAX).await?,
        Method::Get | Method::Delete => Vec::new(),
    };
    // Loading fails only if the path has no parameter.
    let parameter = http.match_info().load().unwrap_or_default();
    Ok((Request { route, parameter, query: http.query_string().to_owned(), body }, context))
}
