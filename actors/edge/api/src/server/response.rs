//! Turns the result of a handler into a response.

use crate::server::stream::{Downloading, LineStream, Watched, download, ndjson};
use actix_web::http::StatusCode;
use actix_web::web::Bytes;
use actix_web::{HttpRequest, HttpResponse, HttpResponseBuilder, ResponseError};
use jaco_endpoints::Route;
use jaco_endpoints::reply::{Download, Json, JsonOrLines, Lines, Raw};
use jaco_endpoints::view::ErrorBody;
use jaco_model::{ErrorCode, Fault, WallMs};
use serde::Serialize;
use std::fmt;

pub(crate) use jaco_endpoints::{invalid_field, not_found};

/// An error response: the first fault, plus the full list if a manifest has several.
#[derive(Debug)]
pub(crate) struct ApiError {
    body: ErrorBody,
}

impl ApiError {
    /// Rejects a manifest. `faults` must not be empty.
    pub(crate) fn from_faults(faults: Vec<Fault>) -> ApiError {
        let unclear =
            || Fault::new(ErrorCode::Internal, "the manifest was rejected without a reason");
        let error = faults.first().cloned().unwrap_or_else(unclear);
        let errors = if faults.len() > 1 { faults } else { Vec::new() };
        ApiError { body: ErrorBody { error, errors } }
    }

    pub(crate) fn first_fault(&self) -> &Fault {
        &self.body.error
    }

    pub(crate) fn faults_mut(&mut self) -> impl Iterator<Item = &mut Fault> {
        [&mut self.body.error].into_iter().chain(&mut self.body.errors)
    }
}

impl From<Fault> for ApiError {
    fn from(error: Fault) -> ApiError {
        ApiError { body: ErrorBody { error, errors: Vec::new() } }
    }
}

impl From<jaco_content::Error> for ApiError {
    fn from(error: jaco_content::Error) -> ApiError {
        Fault::from(error).into()
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.body.error.fmt(f)
    }
}

impl std::error::Error for ApiError {}

impl ResponseError for ApiError {
    fn status_code(&self) -> StatusCode {
        let status = self.body.error.code.http_status();
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    fn error_response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status_code());
        if let Some(seconds) = self.body.error.retry_after_seconds() {
            response.insert_header(("Retry-After", seconds));
        }
        if self.status_code() == StatusCode::UNAUTHORIZED {
            response.insert_header(("WWW-Authenticate", "Bearer")).force_close();
        }
        response.json(&self.body)
    }
}

pub(crate) type ApiResult<T> = Result<T, ApiError>;

/// The server's side of a kind of reply.
pub(crate) trait Respond {
    /// The value that a handler returns.
    type Output;

    fn respond(output: Self::Output, route: Route, http: &HttpRequest) -> HttpResponse;
}

impl<T: Serialize> Respond for Json<T> {
    type Output = T;

    fn respond(value: T, route: Route, _: &HttpRequest) -> HttpResponse {
        success(route).json(value)
    }
}

impl Respond for Raw {
    type Output = Bytes;

    fn respond(bytes: Bytes, route: Route, _: &HttpRequest) -> HttpResponse {
        success(route).content_type(route.media_type).body(bytes)
    }
}

impl<L: Serialize + 'static> Respond for Lines<L> {
    type Output = LineStream<L>;

    fn respond(lines: LineStream<L>, _: Route, http: &HttpRequest) -> HttpResponse {
        ndjson(lines, http)
    }
}

impl<T: Serialize, L: Serialize + 'static> Respond for JsonOrLines<T, L> {
    type Output = Watched<T, L>;

    fn respond(output: Watched<T, L>, route: Route, http: &HttpRequest) -> HttpResponse {
        match output {
            Watched::Once(value) => success(route).json(value),
            Watched::Stream(lines) => ndjson(lines, http),
            Watched::Encoded(lines) => crate::server::stream::respond(lines, http),
        }
    }
}

impl<D: Serialize> Respond for Download<D> {
    type Output = Downloading<D>;

    fn respond(output: Downloading<D>, route: Route, http: &HttpRequest) -> HttpResponse {
        download(output, route.media_type, http)
    }
}

fn success(route: Route) -> HttpResponseBuilder {
    HttpResponse::build(StatusCode::from_u16(route.status).unwrap_or(StatusCode::OK))
}

/// The error for a reply that does not match the command, which is a bug.
pub(crate) fn unexpected_reply() -> ApiError {
    Fault::new(ErrorCode::Internal, "unexpected reply from the state machine").into()
}

/// Fallback for an unknown path or method.
pub(crate) async fn unknown_endpoint(request: HttpRequest) -> ApiResult<HttpResponse> {
    let message = format!("there is no endpoint {} {}", request.method(), request.path());
    Err(Fault::new(ErrorCode::NotFound, message).about_endpoint().into())
}

/// Formats a time as RFC 3339.
pub(crate) fn rfc3339(at: WallMs) -> String {
    at.to_string()
}
