//! Sends a request upstream: picks a replica, takes a connection and retries failed attempts.

use super::connect::{Connector, TlsParams, UpstreamKey};
use super::error::AttemptError;
use super::http1::connection::UpstreamConnection;
use super::http1::{self, AttemptResponse, OutgoingRequest};
use super::pool::PoolHandle;
use super::registry::{RouteState, UpstreamPermit, UpstreamSet};
use crate::holds::Turn;
use crate::http::body::Body;
use crate::http::body::error::BodyError;
use crate::http::body::expect_continue::{ContinueGate, UnsentBodyGuard};
use crate::http::body::reclaimable::BodyHandle;
use crate::http::body::timeout::UploadProgress;
use crate::http::headers::{EncodedForwardingHeaders, needs_zero_length, set};
use crate::http::local_reply::LocalReply;
use crate::http::shared::Worker;
use crate::http::telemetry::counters::increment;
use crate::http::telemetry::spans;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use hyper::client::conn::http2;
use hyper::header::{CONTENT_LENGTH, HOST, UPGRADE};
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use jaco_ingress_core::request::{
    AttemptOutcome, EndpointState, NoReplica, Retries, Selection, choose,
};
use jaco_kit_core::Mono;
use jaco_model::spec::{HostHeader, RouteOptions};
use jaco_traces::Span;
use std::cell::Cell;
use std::error::Error as _;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The context shared by all attempts of one request.
pub(crate) struct ForwardContext<'a> {
    pub(crate) worker: &'a Rc<Worker>,
    pub(crate) route_state: &'a RouteState,
    pub(crate) upstreams: &'a Rc<UpstreamSet>,
    pub(crate) options: &'a RouteOptions,
    pub(crate) port: u16,
    pub(crate) tls: Option<Arc<TlsParams>>,
    pub(crate) is_http2: bool,
    pub(crate) affinity: u64,
    pub(crate) sticky_index: Option<usize>,
    pub(crate) upload: &'a UploadProgress,
    /// Pre-encoded forwarding headers that are not in the header map.
    pub(crate) forwarding: Option<EncodedForwardingHeaders<'a>>,
    /// The wait for `100 Continue`, if the client expects it.
    pub(crate) continue_timeout: Option<Duration>,
    pub(crate) attempts: &'a Cell<u32>,
    /// The span of a request that is traced.
    pub(crate) span: Option<&'a Span>,
    /// `None` unless the request was held.
    pub(crate) release: Option<Box<Release>>,
}

/// The privileges of a request that comes out of a hold together with many others.
pub(crate) struct Release {
    pub(crate) turn: Cell<Option<Turn>>,
    /// The end of the time that the request may wait in total.
    pub(crate) deadline: Instant,
}

impl ForwardContext<'_> {
    fn key(&self, at: usize) -> UpstreamKey {
        UpstreamKey { to: self.upstreams.address(at, self.port), tls: self.tls.clone() }
    }

    /// Lets the next released request connect.
    fn end_turn(&self) {
        if let Some(release) = &self.release {
            release.turn.set(None);
        }
    }
}

/// An upstream response, with the guards to hold until its body ends.
pub(crate) struct UpstreamResponse {
    pub(crate) response: Box<Response<Body>>,
    /// Index of the endpoint that responded.
    pub(crate) at: usize,
    pub(crate) permit: UpstreamPermit,
    /// The upstream connection after `101 Switching Protocols`.
    pub(crate) upgraded: Option<Box<UpstreamConnection>>,
    pub(crate) unsent_body: Option<UnsentBodyGuard>,
}

/// A request that can be sent again as long as its body is unread.
struct ReplayableRequest<'a> {
    head: &'a mut Request<Body>,
    /// `None` once an attempt has started reading the body.
    body: Option<Body>,
    /// True for a safe method (RFC 9110, 9.2.1) without a body or upgrade.
    is_safe: bool,
}

/// Tries replicas until one responds or the retry policy gives up.
pub(crate) async fn send(
    ctx: &ForwardContext<'_>,
    request: &mut Request<Body>,
    mut now: Instant,
) -> Result<UpstreamResponse, LocalReply> {
    if !request.body().is_end_stream() && request.body().size_hint().exact() == Some(0) {
        // A client that never ends its body must not keep the others waiting.
        ctx.end_turn();
        drain_empty(ctx, request.body_mut()).await?;
        now = Instant::now();
    }
    let is_safe = is_safe(request);
    let mut replayable =
        ReplayableRequest { body: Some(request.body_mut().take()), head: request, is_safe };
    let lb = &ctx.options.lb;
    let clock = ctx.worker.shared.config.clock;
    let budget = &ctx.route_state.counters.budget;
    let began = clock.mono_at(now);
    budget.record_request(began);
    let mut retries = Retries::new(is_safe, began);
    let mut excluded = Vec::new();
    loop {
        let (at, permit) = match try_acquire(ctx, &excluded, clock.mono_at(now))? {
            Some(found) => found,
            None => {
                let found = Box::pin(wait_for_replica(ctx, &excluded)).await?;
                now = Instant::now();
                found
            }
        };
        ctx.attempts.update(|attempts| attempts + 1);
        if ctx.attempts.get() > 1 {
            increment(&ctx.worker.shared.counters.retries);
        }
        let span = ctx.span.map(|request| {
            let replica = &ctx.upstreams.endpoints()[at];
            spans::start_attempt(request, replica, replayable.head.headers_mut())
        });
        let outcome = attempt(ctx, at, &mut replayable, now).await;
        if let Some(span) = span {
            end_span(span, &outcome);
        }
        let (tried, reason) = match outcome {
            Ok((AttemptResponse { response, upgraded }, unsent_body)) => {
                let status = response.status().as_u16();
                let tried = AttemptOutcome::Responded(status);
                let is_retried = retries.retries_status(lb, status)
                    && retries.should_retry(lb, tried, budget, clock.mono());
                if !is_retried {
                    return Ok(UpstreamResponse { response, at, permit, upgraded, unsent_body });
                }
                excluded.push(at);
                now = Instant::now();
                continue;
            }
            Err(AttemptError::Timeout) => {
                return Err(LocalReply::new(StatusCode::GATEWAY_TIMEOUT, "upstream_timeout"));
            }
            Err(AttemptError::Unsent | AttemptError::Refused) => {
                (AttemptOutcome::Unsent, "upstream_reset")
            }
            Err(AttemptError::Lost(reason)) => (AttemptOutcome::Lost, reason),
        };
        // A failed upload also fails the attempt, but the upstream is not at fault.
        if let Some(error) = ctx.upload.error() {
            return Err(body_error_reply(error));
        }
        excluded.push(at);
        now = Instant::now();
        if replayable.body.is_none() || !retries.should_retry(lb, tried, budget, clock.mono()) {
            return Err(LocalReply::new(StatusCode::BAD_GATEWAY, reason));
        }
    }
}

#[cold]
fn end_span(mut span: Span, outcome: &Result<GuardedResponse, AttemptError>) {
    match outcome {
        Ok((attempt, _)) => spans::set_status(&mut span, attempt.response.status(), ""),
        Err(AttemptError::Unsent) => span.fail("upstream_unreachable"),
        Err(AttemptError::Refused) => span.fail("upstream_refused"),
        Err(AttemptError::Lost(reason)) => span.fail(reason),
        Err(AttemptError::Timeout) => span.fail("upstream_timeout"),
    }
}

/// Reads a body of declared length zero to its end. Any error must surface before the head is sent,
/// because the upstream takes the head alone as a complete request.
async fn drain_empty(ctx: &ForwardContext<'_>, body: &mut Body) -> Result<(), LocalReply> {
    while let Some(frame) = body.frame().await {
        frame.map_err(body_error_reply)?;
    }
    *body = Body::empty();
    ctx.upload.error().map_or(Ok(()), |error| Err(body_error_reply(error)))
}

fn body_error_reply(error: BodyError) -> LocalReply {
    let status = match error {
        BodyError::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        BodyError::IdleTimeout => StatusCode::REQUEST_TIMEOUT,
        BodyError::Aborted => return LocalReply::bad_request(error.reason()),
        BodyError::Timeout => StatusCode::GATEWAY_TIMEOUT,
    };
    LocalReply::new(status, error.reason())
}

/// Waits in the queue while all replicas are at their concurrency limit, and acquires one.
async fn wait_for_replica(
    ctx: &ForwardContext<'_>,
    tried: &[usize],
) -> Result<(usize, UpstreamPermit), LocalReply> {
    let queue = &ctx.upstreams.queue;
    let overload = || LocalReply::unavailable("overload", 1);
    let waiter = match &ctx.release {
        Some(release) => queue.enter_released(release.deadline),
        None => queue.enter().ok_or_else(overload)?,
    };
    loop {
        // Register before checking, so that a permit released in between is not missed.
        let mut notified = pin!(queue.notified());
        notified.as_mut().enable();
        if let Some(found) = try_acquire(ctx, tried, ctx.worker.shared.config.clock.mono())? {
            return Ok(found);
        }
        tokio::time::timeout_at(waiter.until, notified).await.map_err(|_| overload())?;
    }
}

/// Acquires a replica without waiting. Returns `None` if all are busy.
fn try_acquire(
    ctx: &ForwardContext<'_>,
    tried: &[usize],
    now: Mono,
) -> Result<Option<(usize, UpstreamPermit)>, LocalReply> {
    loop {
        match choose_endpoint(ctx, tried, now) {
            Err(NoReplica::Missing) => return Err(LocalReply::no_upstream()),
            Err(NoReplica::Busy) => return Ok(None),
            Ok(at) => {
                // Another thread may have taken the last permit; then choose again.
                if let Some(permit) =
                    UpstreamPermit::begin(ctx.upstreams, at, ctx.options.max_concurrent)
                {
                    return Ok(Some((at, permit)));
                }
            }
        }
    }
}

fn choose_endpoint(
    ctx: &ForwardContext<'_>,
    tried: &[usize],
    now: Mono,
) -> Result<usize, NoReplica> {
    let worker = ctx.worker;
    let selection = Selection {
        lb: &ctx.options.lb,
        max_concurrent: ctx.options.max_concurrent,
        affinity: ctx.affinity,
        sticky_index: ctx.sticky_index,
        tried,
        now,
        random: worker.random(),
        turn: ctx.route_state.turn(),
    };
    choose(ctx.upstreams.endpoints(), &ctx.upstreams.loads, &selection)
}

type GuardedResponse = (AttemptResponse, Option<UnsentBodyGuard>);

async fn attempt(
    ctx: &ForwardContext<'_>,
    at: usize,
    replayable: &mut ReplayableRequest<'_>,
    mut now: Instant,
) -> Result<GuardedResponse, AttemptError> {
    let load = &ctx.upstreams.loads[at];
    let key = ctx.key(at);
    if ctx.options.host_header == HostHeader::Upstream {
        set(replayable.head.headers_mut(), HOST, &key.to.to_string());
    }
    let timeout = ctx.options.timeouts.connect.std();
    let connector = Connector { upstream_tls: &ctx.worker.shared.upstream_tls, timeout };
    let pool = &ctx.worker.pool;
    loop {
        let tried = if ctx.is_http2 {
            let pooled = pool.http2(&key, connector).await;
            let pooled = pooled.map_err(|error| connect_failed(ctx, load, &key, &error))?;
            ctx.end_turn();
            // Boxed, so that it does not enlarge the future of HTTP/1 requests.
            let sending = Box::pin(send_http2(ctx, &key, pooled.connection, replayable));
            (sending.await, pooled.is_reused)
        } else {
            let pooled = pool.http1(&key, connector, now, replayable.is_safe).await;
            let pooled = pooled.map_err(|error| connect_failed(ctx, load, &key, &error))?;
            ctx.end_turn();
            let outgoing = OutgoingRequest {
                began: if pooled.is_reused { now } else { Instant::now() },
                head: replayable.head,
                forwarding: ctx.forwarding.as_ref(),
                body: &mut replayable.body,
                upload: ctx.upload,
                response_timeout: ctx.options.timeouts.response.std(),
                continue_timeout: ctx.continue_timeout,
                pool: PoolHandle::new(pool.clone(), key.clone(), ctx.upstreams.gate.joins_burst()),
            };
            let tried = http1::send_request(pooled.connection, outgoing).await;
            (tried.map(|reply| (reply, None)), pooled.is_reused)
        };
        match tried {
            // The upstream closed a pooled connection. Taking the next one does not count as a
            // retry.
            (Err(AttemptError::Unsent), true) if replayable.body.is_some() => now = Instant::now(),
            (reply, is_reused) => {
                if !is_reused {
                    load.record_connect_success();
                }
                return reply;
            }
        }
    }
}

fn connect_failed(
    ctx: &ForwardContext<'_>,
    load: &EndpointState,
    key: &UpstreamKey,
    error: &io::Error,
) -> AttemptError {
    tracing::debug!(upstream = %key.to, %error, "cannot reach a replica");
    // A lack of descriptors on this node says nothing about the replica.
    if !jaco_kit::descriptors::is_shortage(error) {
        load.record_connect_failure(ctx.worker.shared.config.clock.mono());
    }
    AttemptError::Unsent
}

async fn send_http2(
    ctx: &ForwardContext<'_>,
    key: &UpstreamKey,
    mut sender: http2::SendRequest<Body>,
    replayable: &mut ReplayableRequest<'_>,
) -> Result<GuardedResponse, AttemptError> {
    if sender.ready().await.is_err() {
        return Err(AttemptError::Unsent);
    }
    let body = replayable.body.take().unwrap_or_else(Body::empty);
    let is_empty = body.is_end_stream();
    let (handle, reclaimable) = BodyHandle::new(body, ctx.continue_timeout);
    let body = if is_empty { Body::empty() } else { Body::reclaimable(reclaimable) };
    let mut request = Request::new(body);
    *request.method_mut() = replayable.head.method().clone();
    *request.uri_mut() = replayable.head.uri().clone();
    *request.headers_mut() = replayable.head.headers().clone();
    set_authority(&mut request, key);
    if is_empty && needs_zero_length(request.method()) {
        request.headers_mut().insert(CONTENT_LENGTH, 0.into());
    }
    let sending = sender.send_request(request);
    let timeout = ctx.options.timeouts.response.std();
    let sent = if timeout.is_zero() {
        sending.await
    } else {
        tokio::select! {
            biased;
            sent = sending => sent,
            () = ctx.upload.upstream_timeout(timeout) => return Err(AttemptError::Timeout),
        }
    };
    let error = match sent {
        Ok(response) => {
            let response = Box::new(response.map(Body::stream));
            let unsent_body = handle.gate().and_then(ContinueGate::on_response);
            return Ok((AttemptResponse { response, upgraded: None }, unsent_body));
        }
        Err(error) => error,
    };
    let is_untouched = is_empty || ctx.upload.transferred() == 0;
    let is_unrequested = ctx.continue_timeout.is_some() && !ctx.upload.is_requested();
    let is_refused = is_refused(&error) || is_unrequested;
    if replayable.is_safe || (is_untouched && (is_refused || error.is_canceled())) {
        replayable.body = handle.reclaim();
    }
    Err(match replayable.body {
        Some(_) if error.is_canceled() => AttemptError::Unsent,
        Some(_) if is_refused => AttemptError::Refused,
        _ if error.is_parse() => AttemptError::Lost("upstream_invalid"),
        _ => AttemptError::Lost("upstream_reset"),
    })
}

/// Returns true if the upstream guarantees that it did not process the request, by `REFUSED_STREAM`
/// or by the last stream id of a GOAWAY (RFC 9113, 8.7).
fn is_refused(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
    cause.is_some_and(|cause| {
        let is_reset = cause.reason() == Some(h2::Reason::REFUSED_STREAM);
        cause.is_remote() && (cause.is_go_away() || is_reset)
    })
}

/// Moves `Host` into the URI, from which HTTP/2 takes `:authority`.
fn set_authority(request: &mut Request<Body>, key: &UpstreamKey) {
    *request.version_mut() = Version::HTTP_2;
    let host = request.headers_mut().remove(HOST);
    let host = host.as_ref().and_then(|host| host.to_str().ok()).map(str::to_owned);
    let authority = host
        .or_else(|| request.uri().authority().map(|authority| authority.to_string()))
        .unwrap_or_else(|| key.to.to_string());
    let scheme = if key.tls.is_some() { "https" } else { "http" };
    let mut uri = Uri::builder().scheme(scheme).authority(authority);
    if let Some(path) = request.uri().path_and_query().cloned() {
        uri = uri.path_and_query(path);
    }
    if let Ok(uri) = uri.build() {
        *request.uri_mut() = uri;
    }
}

fn is_safe(request: &Request<Body>) -> bool {
    let safe = [Method::GET, Method::HEAD, Method::OPTIONS, Method::TRACE];
    safe.contains(request.method())
        && !request.headers().contains_key(UPGRADE)
        && request.body().is_end_stream()
}
