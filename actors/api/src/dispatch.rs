//! The way from a route to its handler: check access, decode, handle, encode.
//!
//! [`Api`] is not among actix's application data. Only [`dispatch`] holds it, and passes it on
//! after the access check, with its states reduced to what the caller may read.

use crate::authenticate::{authenticate, token_ended};
use crate::authorize::{check_class, check_subject, confine_error};
use crate::caller::Caller;
use crate::context::{Api, Handle};
use crate::request::{RequestContext, read_body};
use crate::response::{ApiResult, Respond};
use crate::sessions::read_first_line;
use actix_web::web::{self, Payload, ServiceConfig};
use actix_web::{HttpRequest, HttpResponse};
use jaco_endpoints::{Method, Request, Route, Visit};
use jaco_model::Fault;
use std::sync::Arc;

/// Maximum size of a request body, in bytes.
pub(crate) const BODY_MAX: usize = 16 * 1024 * 1024;

/// Adds a route for each endpoint that it visits.
pub(crate) struct Router<'a> {
    pub(crate) config: &'a mut ServiceConfig,
    pub(crate) api: Arc<Api>,
    /// The caller on connections that do not identify one.
    pub(crate) caller: Caller,
}

impl<E: Handle> Visit<E> for Router<'_> {
    fn visit(&mut self) {
        let method = match E::ROUTE.method {
            Method::Get => web::get(),
            Method::Post => web::post(),
            Method::Delete => web::delete(),
        };
        let (api, caller) = (self.api.clone(), self.caller.clone());
        let handler =
            move |http, payload| dispatch::<E>(api.clone(), caller.clone(), http, payload);
        self.config.route(E::ROUTE.path, method.to(handler));
    }
}

async fn dispatch<E: Handle>(
    api: Arc<Api>,
    caller: Caller,
    http: HttpRequest,
    payload: Payload,
) -> ApiResult<HttpResponse> {
    let (request, context) = accept(E::ROUTE, caller, &http, payload).await?;
    let (call, rights) = (E::decode(request)?, context.caller.rights.clone());
    let api = Arc::new(api.for_caller(rights.clone()));
    check_subject(&context.caller, E::ROUTE.access, call.subject(), &api.states)?;
    let output = call.handle(api, context).await.map_err(|it| confine_error(&rights, it))?;
    Ok(E::Reply::respond(output, E::ROUTE, &http))
}

/// Finds the caller and checks the endpoint's class, then reads the request. It is not generic, to
/// keep the binary small.
async fn accept(
    route: Route,
    caller: Caller,
    http: &HttpRequest,
    payload: Payload,
) -> Result<(Request, RequestContext), Fault> {
    let caller = match authenticate(route, http).await? {
        Some(caller) => caller,
        None => http.conn_data::<Caller>().cloned().unwrap_or(caller),
    };
    check_class(&caller, route)?;
    let context = RequestContext::of(caller, route, http)?;
    let read = async {
        match route.is_session {
            true => read_first_line(payload, http).await,
            false => read_body(payload, BODY_MAX).await,
        }
    };
    let body = match route.method {
        // A body that is held back must not carry a request past the end of its token.
        Method::Post => tokio::select! {
            biased;
            fault = token_ended(http) => return Err(fault),
            body = read => body?,
        },
        Method::Get | Method::Delete => Vec::new(),
    };
    // Loading fails only if the path has no parameter.
    let parameter = http.match_info().load().unwrap_or_default();
    Ok((Request { route, parameter, query: http.query_string().to_owned(), body }, context))
}
