//! Counts and logs HTTP/2 requests and connections that are rejected before they reach the request
//! pipeline.

use super::access::Line;
use super::connection::Peer;
use super::counters::count;
use super::worker::Worker;
use hyper::StatusCode;
use jaco_ingress_core::ParserRefusal;
use jaco_model::WallMs;
use jaco_model::spec::AccessLog;
use std::error::Error;

/// Records a request that the parser rejected.
pub(super) fn refused(worker: &Worker, peer: &Peer, refusal: ParserRefusal) {
    let (status, reason) = match refusal {
        ParserRefusal::Malformed => (StatusCode::BAD_REQUEST, "malformed"),
        ParserRefusal::LongHeader => (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "long_header"),
        ParserRefusal::TooMany => (StatusCode::SERVICE_UNAVAILABLE, "overload"),
    };
    write(worker, peer, status, reason);
}

/// Records a connection that was closed for a frame flood.
pub(super) fn flooded(worker: &Worker, peer: &Peer) {
    write(worker, peer, StatusCode::TOO_MANY_REQUESTS, "flood");
}

/// Records a connection error if the client's frames caused it.
pub(super) fn ended(worker: &Worker, peer: &Peer, error: &hyper::Error) {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
    match cause.filter(|cause| cause.is_library()).and_then(h2::Error::reason) {
        Some(h2::Reason::ENHANCE_YOUR_CALM) => flooded(worker, peer),
        Some(_) => refused(worker, peer, ParserRefusal::Malformed),
        None => {}
    }
}

fn write(worker: &Worker, peer: &Peer, status: StatusCode, reason: &'static str) {
    let shared = &worker.shared;
    let config = &shared.config;
    count(&shared.counters.refused);
    shared.rejections.count(reason);
    if config.access_log == AccessLog::Off || !shared.access.admits(config.clock.mono()) {
        return;
    }
    shared.access.write(&Line {
        ts: WallMs(config.clock.wall().0).to_string(),
        request_id: "",
        client: peer.client.ip().to_canonical().to_string(),
        trusted_chain: None,
        host: "",
        method: "",
        path: "",
        protocol: "HTTP/2",
        tls_version: peer.tls.map(|tls| tls.version),
        tls_suite: peer.tls.and_then(|tls| tls.suite),
        sni: peer.name.as_deref(),
        status: status.as_u16(),
        reason,
        is_whole: false,
        bytes_in: 0,
        bytes_out: 0,
        duration_us: 0,
        upstream_us: None,
        attempts: 0,
        deployment: None,
        service: None,
        replica: None,
        node: config.names.first().map_or("", String::as_str),
        user_agent: None,
        referer: None,
    });
}
