//! Counts and logs HTTP/2 requests and connections that are rejected before they reach the request
//! pipeline.

use super::connection_info::ConnectionInfo;
use crate::http::shared::Worker;
use crate::http::telemetry::access_log::LogEntry;
use crate::http::telemetry::counters::increment;
use hyper::StatusCode;
use jaco_ingress_core::ParserRejection;
use jaco_model::WallMs;
use jaco_model::spec::AccessLog;
use std::error::Error;

/// Records a request that the parser rejected.
pub(crate) fn record_rejection(worker: &Worker, info: &ConnectionInfo, rejection: ParserRejection) {
    let (status, reason) = match rejection {
        ParserRejection::Malformed => (StatusCode::BAD_REQUEST, "malformed"),
        ParserRejection::LongHeader => (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "long_header"),
        ParserRejection::TooMany => (StatusCode::SERVICE_UNAVAILABLE, "overload"),
    };
    write(worker, info, status, reason);
}

/// Records a connection that was closed for a frame flood.
pub(crate) fn record_flood(worker: &Worker, info: &ConnectionInfo) {
    write(worker, info, StatusCode::TOO_MANY_REQUESTS, "flood");
}

/// Records a connection error if the client's frames caused it.
pub(crate) fn record_error(worker: &Worker, info: &ConnectionInfo, error: &hyper::Error) {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
    match cause.filter(|cause| cause.is_library()).and_then(h2::Error::reason) {
        Some(h2::Reason::ENHANCE_YOUR_CALM) => record_flood(worker, info),
        Some(_) => record_rejection(worker, info, ParserRejection::Malformed),
        None => {}
    }
}

fn write(worker: &Worker, info: &ConnectionInfo, status: StatusCode, reason: &'static str) {
    let shared = &worker.shared;
    let config = &shared.config;
    increment(&shared.counters.refused);
    shared.rejections.count(reason);
    if config.access_log == AccessLog::Off || !shared.access_log.admits(config.clock.mono()) {
        return;
    }
    shared.access_log.write(&LogEntry {
        ts: WallMs(config.clock.wall().0).to_string(),
        client: info.client.ip().to_canonical().to_string(),
        protocol: "HTTP/2",
        tls_version: info.tls.map(|tls| tls.version),
        tls_suite: info.tls.and_then(|tls| tls.suite),
        sni: info.name.as_deref(),
        status: status.as_u16(),
        reason,
        node: config.names.first().map_or("", String::as_str),
        ..LogEntry::default()
    });
}
