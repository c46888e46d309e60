//! The dashboard under its domain: the page, the log-in, and the API's reads for a browser.
//!
//! The ingress is the only intended client, but nothing here relies on that. A read needs the
//! cookie of a [`Login`], and sees what the token behind it may see.

mod login;

pub(crate) use login::{Login, Visitor};

use crate::access::authenticate::Authenticator;
use crate::access::caller::Caller;
use crate::server::cluster_handle::Cluster;
use crate::server::context::Api;
use crate::server::dispatch::Router;
use crate::server::http_server::{Error, serve_tcp};
use crate::server::response::{ApiError, ApiResult, unknown_endpoint};
use crate::server::tls_connection::{AUTHENTICATED_MAX, Connections, PENDING_MAX};
use actix_web::body::BoxBody;
use actix_web::dev::{Server, ServiceRequest, ServiceResponse};
use actix_web::http::Method;
use actix_web::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use actix_web::middleware::{Next, from_fn};
use actix_web::web::{self, ServiceConfig};
use actix_web::{HttpMessage, HttpRequest, HttpResponse, ResponseError};
use jaco_dashboard::{
    FILE_CACHING, MARKER, Provenance, REPLY_CACHING, SECURITY_HEADERS, check_host, file, is_read,
    not_a_read,
};
use jaco_endpoints::visit_all;
use jaco_model::{ErrorCode, Fault};
use std::net::{Ipv4Addr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;

/// The values that all requests share. The server has one thread.
struct Site {
    cluster: Cluster,
    authenticator: Rc<Authenticator>,
    /// The ingress pools its connections, so each request counts as a connection of its client.
    requests: Rc<Connections>,
}

/// Serves the dashboard on a socket that is already bound.
pub fn serve_dashboard(cluster: Cluster, listener: TcpListener) -> Result<Server, Error> {
    let routes = move |config: &mut ServiceConfig| add_routes(config, cluster.clone());
    // Above the limits on requests, so that those decide unless open files are short.
    serve_tcp(listener, PENDING_MAX + 2 * AUTHENTICATED_MAX, Arc::new(routes))
}

pub(crate) fn add_routes(config: &mut ServiceConfig, cluster: Cluster) {
    let authenticator = Authenticator::start(cluster.clone());
    let api = Arc::new(Api::new(cluster.clone()));
    let caller = Caller::anonymous(&[]);
    config.app_data(authenticator.clone());
    let site = Rc::new(Site { cluster, authenticator, requests: Rc::default() });
    let reads = web::scope("")
        .configure(|config| visit_all(&mut Router { config, api, caller }))
        .default_service(web::to(unknown_endpoint));
    config.service(reads.wrap(from_fn(move |request, next| site.clone().serve(request, next))));
}

impl Site {
    /// Answers a request within the limits of the TLS port.
    async fn serve(
        self: Rc<Self>,
        request: ServiceRequest,
        api: Next<BoxBody>,
    ) -> actix_web::Result<ServiceResponse> {
        // The ingress sets this header, whatever the client sends.
        let client = text(request.headers(), "x-real-ip").and_then(|address| address.parse().ok());
        let connection = self.requests.admit(client.unwrap_or(Ipv4Addr::LOCALHOST.into()));
        request.extensions_mut().insert(connection.clone());
        tokio::select! {
            response = self.respond(request, api) => response,
            () = connection.expired() => Err(too_many().into()),
        }
    }

    async fn respond(
        &self,
        mut request: ServiceRequest,
        api: Next<BoxBody>,
    ) -> actix_web::Result<ServiceResponse> {
        let mut response = match self.answer(&mut request).await.transpose() {
            Some(own) => request.into_response(own.unwrap_or_else(|error| error.error_response())),
            None => api.call(request).await?,
        };
        let headers = response.headers_mut();
        for (name, value) in SECURITY_HEADERS {
            headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        if !headers.contains_key(header::CACHE_CONTROL) {
            headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(REPLY_CACHING));
        }
        Ok(response)
    }

    /// Returns the response, or `None` for a read, which the API authenticates and answers.
    async fn answer(&self, request: &mut ServiceRequest) -> ApiResult<Option<HttpResponse>> {
        let (http, payload) = request.parts_mut();
        let origin = self.origin(http.headers())?;
        let method = http.method().as_str();
        let path = http.path();
        let headers = http.headers();
        if let Some(response) = page(http) {
            return Ok(Some(response));
        }
        let provenance = Provenance {
            marker: text(headers, MARKER),
            origin: text(headers, "origin"),
            fetch_site: text(headers, "sec-fetch-site"),
        };
        provenance.check(&origin)?;
        match (method, path) {
            ("GET", "/login") => Ok(Some(login::reply(None))),
            ("POST", "/login") => login::log_in(self, http, payload).await.map(Some),
            ("POST", "/logout") => Ok(Some(login::log_out())),
            _ if is_read(method, path) => {
                http.extensions_mut().insert(Visitor::of(headers));
                Ok(None)
            }
            _ => Err(not_a_read(method, path).into()),
        }
    }

    /// Returns the page's origin, if the request is for the dashboard's domain.
    fn origin(&self, headers: &HeaderMap) -> Result<String, Fault> {
        let state = self.cluster.states.unfiltered();
        let host = text(headers, "host");
        // The ingress can listen on any port.
        let name = host.and_then(|host| host.split(':').next());
        check_host(name, state.dashboard_domain().as_slice())?;
        Ok(format!("https://{}", host.unwrap_or_default().trim_end_matches(":443")))
    }
}

/// Returns the file of the page that a request asks for. The files hold nothing about the cluster.
fn page(http: &HttpRequest) -> Option<HttpResponse> {
    if !matches!(*http.method(), Method::GET | Method::HEAD) {
        return None;
    }
    let file = file(http.path())?;
    let is_cached = file.is_cached(text(http.headers(), "if-none-match"));
    let mut response = if is_cached { HttpResponse::NotModified() } else { HttpResponse::Ok() };
    response.insert_header((header::ETAG, file.etag));
    response.insert_header((header::CACHE_CONTROL, FILE_CACHING));
    if is_cached {
        return Some(response.finish());
    }
    Some(response.content_type(file.media_type).body(file.bytes))
}

/// Returns the value of a header. One that is not text counts as empty, and not as absent.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn too_many() -> ApiError {
    let message = "this request showed no valid token in time, or its address has too many such";
    Fault::new(ErrorCode::TooManyRequests, message).with_retry_after_seconds(1).into()
}
