//! The way from a route to its handler: check access, decode, handle, encode.
//!
//! [`Api`] is not among actix's application data. Only [`dispatch`] holds it, and passes it on
//! after the access check, with its states reduced to what the caller may read.

use crate::access::authenticate::{authenticate, token_ended};
use crate::access::authorize::{check_class, check_subject, confine_error};
use crate::access::caller::Caller;
use crate::jobs::sessions::read_first_line;
use crate::observe::metrics::Timing;
use crate::server::context::{Api, Handle};
use crate::server::hangup::ClientWatch;
use crate::server::request::{RequestContext, read_body};
use crate::server::response::{ApiResult, Respond};
use actix_web::web::{self, Payload, ServiceConfig};
use actix_web::{HttpRequest, HttpResponse};
use futures_util::future::{FutureExt, LocalBoxFuture};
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

/// The part of a request that differs by endpoint. The rest is not generic, to keep the binary small.
type Dispatch =
    fn(Arc<Api>, Request, RequestContext, HttpRequest) -> LocalBoxFuture<'static, Response>;
type Response = ApiResult<HttpResponse>;

impl<E: Handle> Visit<E> for Router<'_> {
    fn visit(&mut self) {
        self.add(E::ROUTE, dispatch::<E>);
    }
}

impl Router<'_> {
    fn add(&mut self, route: Route, dispatch: Dispatch) {
        let method = match route.method {
            Method::Get => web::get(),
            Method::Post => web::post(),
            Method::Delete => web::delete(),
        };
        let api = self.api.clone();
        let caller = self.caller.clone();
        let handler = move |http: HttpRequest, payload| {
            let api = api.clone();
            let caller = caller.clone();
            let timing = Timing::start(route);
            async move {
                let (request, context) = accept(route, caller, &http, payload).await?;
                api.check_floor(route)?;
                let api = Arc::new(api.for_caller(context.caller.rights.clone()));
                if route.is_slow {
                    return dispatch_watched(dispatch, api, request, context, http).await;
                }
                dispatch(api, request, context, http).await
            }
            .inspect(move |response| timing.record(response))
        };
        self.config.route(route.path, method.to(handler));
    }
}

fn dispatch<E: Handle>(
    api: Arc<Api>,
    request: Request,
    context: RequestContext,
    http: HttpRequest,
) -> LocalBoxFuture<'static, Response> {
    Box::pin(async move {
        let call = E::decode(request)?;
        let rights = context.caller.rights.clone();
        check_subject(&context.caller, E::ROUTE.access, call.subject(), &api.states)?;
        let output =
            call.handle(api, context).await.map_err(|error| confine_error(&rights, error))?;
        Ok(E::Reply::respond(output, E::ROUTE, &http))
    })
}

/// Watches for the client to leave. A preview is then dropped. Any other handler goes on, unless it
/// asks [`RequestContext::client`].
async fn dispatch_watched(
    dispatch: Dispatch,
    api: Arc<Api>,
    request: Request,
    context: RequestContext,
    http: HttpRequest,
) -> Response {
    let (client, watching) = ClientWatch::of(&http);
    let is_preview = request.route.is_preview;
    let response =
        dispatch(api, request, RequestContext { client: client.clone(), ..context }, http);
    let response =
        async { if is_preview { client.unless_gone(response).await? } else { response.await } };
    tokio::select! {
        biased;
        response = response => response,
        never = watching => never,
    }
}

/// Finds the caller and checks the endpoint's class, then reads the request.
async fn accept(
    route: Route,
    caller: Caller,
    http: &HttpRequest,
    payload: Payload,
) -> Result<(Request, RequestContext), Fault> {
    let caller = match authenticate(route, http).await? {
        Some(caller) => caller,
        None => http.conn_data::<Caller>().cloned().unwrap_or(caller).with_client_user(http),
    };
    check_class(&caller, route)?;
    let context = RequestContext::of(caller, route, http)?;
    let read = async {
        if route.is_session {
            read_first_line(payload, http).await
        } else {
            read_body(payload, BODY_MAX).await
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
