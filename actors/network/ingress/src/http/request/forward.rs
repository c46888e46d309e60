//! Rewrites a request for its upstream, and the upstream's response for the client.

use super::context::RequestContext;
use super::hold::{Admission, Recipient};
use super::tunnel::{self, TunnelOptions};
use super::upgrade::Upgrade;
use crate::http::body::Body;
use crate::http::body::expect_continue;
use crate::http::body::gzip;
use crate::http::body::timeout::{BodyKind, BodyTimeout, UploadProgress};
use crate::http::headers::{self, EncodedForwardingHeaders, ForwardingTemplate};
use crate::http::lifecycle::Phase;
use crate::http::local_reply::LocalReply;
use crate::http::upstream::connect::TlsParams;
use crate::http::upstream::registry::{RouteState, UpstreamSet};
use crate::http::upstream::retry::{self, ForwardContext, UpstreamResponse};
use hyper::body::Body as _;
use hyper::header::{
    self, ACCEPT_ENCODING, AUTHORIZATION, COOKIE, HeaderMap, HeaderValue, SET_COOKIE,
};
use hyper::{Request, Response, StatusCode, Uri, Version};
use jaco_ingress_core::Route;
use jaco_ingress_core::request::compress::accepts_gzip;
use jaco_ingress_core::request::header_values::host_of;
use jaco_ingress_core::request::sticky::{self, Pinned};
use jaco_ingress_core::request::stripped;
use jaco_kit::task;
use jaco_kit_core::hash::fnv;
use jaco_model::spec::{HostHeader, LbPolicy, RouteOptions, RouteTarget, UpstreamProtocol};
use std::borrow::Cow;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use tokio::time::Instant;

/// Values from the request that affect its response.
#[derive(Clone, Copy)]
struct ResponseOptions {
    pinned: Option<Pinned>,
    accepts_gzip: bool,
    deadline: Option<Instant>,
}

impl RequestContext {
    /// Proxies the request to a replica of the route's service.
    pub(crate) async fn forward(
        &mut self,
        route_state: &Rc<RouteState>,
        request: &mut Request<Body>,
        path: &str,
    ) -> Result<Box<Response<Body>>, LocalReply> {
        let admission = self.admit(route_state, Recipient::Service).await?;
        let Admission { route_state, upstreams, running, release } =
            admission.ok_or_else(LocalReply::no_upstream)?;
        self.running = running;
        let route = &*route_state.route;
        let options = &route.spec.options;
        let target = route.spec.target.as_ref().ok_or_else(LocalReply::no_upstream)?;
        let is_http2 = match target.protocol {
            UpstreamProtocol::H2c | UpstreamProtocol::Grpc => true,
            // gRPC needs HTTP/2 even if the route does not declare it.
            UpstreamProtocol::Http | UpstreamProtocol::Https => self.reply_ctx.is_grpc,
        };
        self.reply_ctx.is_grpc |= target.protocol == UpstreamProtocol::Grpc;
        // Read the client's headers before they are rewritten.
        let affinity = self.affinity(&options.lb.policy, request.headers());
        let response_options = self.response_options(options, &upstreams, request.headers());
        let (upgrade, template) = self.rewrite_request(route, request, path, is_http2)?;
        let has_body = upgrade.is_none() && !request.body().is_end_stream();
        let expects_continue = expect_continue::is_expected(request, has_body)?;
        let continue_timeout =
            expect_continue::timeout(self.shared().config.continue_timeout, is_http2);
        self.upload = has_body.then(Rc::default);
        let no_upload = UploadProgress::default();
        *request.body_mut() = match &self.upload {
            Some(upload) => self.limit_body(options, request, upload),
            None => Body::empty(),
        };
        let host = self.host.as_str();
        let id = &self.reply_ctx.id;
        let forward_ctx = ForwardContext {
            worker: &self.worker,
            route_state: &route_state,
            upstreams: &upstreams,
            options,
            port: target.port,
            tls: self.tls(route, target),
            is_http2,
            affinity,
            sticky_index: response_options.pinned.map(|pinned| pinned.index),
            upload: self.upload.as_deref().unwrap_or(&no_upload),
            continue_timeout: expects_continue.then_some(continue_timeout),
            forwarding: template.map(|template| EncodedForwardingHeaders { template, host, id }),
            attempts: &self.attempts,
            span: self.span.as_ref(),
            release,
        };
        let sent = Instant::now();
        let outcome = match response_options.deadline {
            None => retry::send(&forward_ctx, request, sent).await,
            Some(deadline) => {
                let late =
                    |_| Err(LocalReply::new(StatusCode::GATEWAY_TIMEOUT, "upstream_timeout"));
                let sending = retry::send(&forward_ctx, request, sent);
                // Boxed, so that it does not enlarge the future of other requests.
                Box::pin(tokio::time::timeout_at(deadline, sending)).await.unwrap_or_else(late)
            }
        };
        self.expects_continue = expects_continue && !forward_ctx.upload.is_requested();
        drop(forward_ctx);
        let upstream_response = outcome?;
        self.upstream = Some(sent.elapsed());
        self.served = Some((upstreams.clone(), upstream_response.at));
        self.rewrite_response(route, upstream_response, upgrade, &upstreams, response_options)
    }

    /// Takes the request's body, and applies the route's size limit and timeouts to it.
    fn limit_body(
        &self,
        options: &RouteOptions,
        request: &mut Request<Body>,
        upload: &Rc<UploadProgress>,
    ) -> Body {
        let is_stream =
            self.reply_ctx.is_grpc || BodyKind::of(request.headers()) != BodyKind::Document;
        let grace = self.shared().config.min_rate_grace;
        let timeout = BodyTimeout::for_request(&options.timeouts, is_stream, grace, upload.clone());
        // Some frameworks merge trailers into the headers.
        let drops_trailers = self.approval.is_some() || !options.vouched_headers.is_empty();
        let body = request.body_mut().take().with_limit(options.body_limit).with_timeout(timeout);
        body.with_progress(upload.clone()).without_trailers_if(drops_trailers)
    }

    fn response_options(
        &self,
        options: &RouteOptions,
        upstreams: &UpstreamSet,
        headers: &HeaderMap,
    ) -> ResponseOptions {
        ResponseOptions {
            pinned: options.sticky.as_ref().and_then(|settings| {
                let cookies = headers::text_values(headers, COOKIE);
                sticky::pinned(settings, cookies, &upstreams.cookie_values)
            }),
            accepts_gzip: options.compress
                && accepts_gzip(headers::text_values(headers, ACCEPT_ENCODING)),
            deadline: self.deadline(options),
        }
    }

    /// Returns the deadline of the whole request. It does not apply to upgraded connections, and
    /// held time does not count.
    fn deadline(&self, options: &RouteOptions) -> Option<Instant> {
        let timeout = Some(options.timeouts.request.std()).filter(|timeout| !timeout.is_zero())?;
        Some(self.began + self.held_time() + timeout)
    }

    /// Returns the TLS parameters of an HTTPS upstream. The server name is the route's literal
    /// `Host`, or else the requested host.
    fn tls(&self, route: &Route, target: &RouteTarget) -> Option<Arc<TlsParams>> {
        if target.protocol != UpstreamProtocol::Https {
            return None;
        }
        let name = match &route.spec.options.host_header {
            HostHeader::Literal(host) => host_of(host).map_or_else(String::new, Cow::into_owned),
            _ => self.host.clone(),
        };
        Some(Arc::new(TlsParams { name, verify: target.verify }))
    }

    /// Returns the hash key for hashing policies. A missing header falls back to the client
    /// address.
    fn affinity(&self, policy: &LbPolicy, headers: &HeaderMap) -> u64 {
        let by_address = || match self.client {
            IpAddr::V4(address) => fnv(address.octets(), 0),
            IpAddr::V6(address) => fnv(address.octets(), 0),
        };
        match policy {
            LbPolicy::LeastRequests | LbPolicy::Random | LbPolicy::RoundRobin => 0,
            LbPolicy::IpHash => by_address(),
            LbPolicy::HeaderHash(name) => match headers.get(name) {
                Some(value) => fnv(value.as_bytes().iter().copied(), 0),
                None => by_address(),
            },
        }
    }

    /// Rewrites the headers and the target for the upstream.
    fn rewrite_request(
        &self,
        route: &Route,
        request: &mut Request<Body>,
        path: &str,
        is_http2: bool,
    ) -> Result<(Option<Upgrade>, Option<ForwardingTemplate>), LocalReply> {
        let options = &route.spec.options;
        // This reads hop-by-hop headers, so it must run before they are stripped.
        let upgrade = Upgrade::take(request, is_http2)?;
        let fields = request.headers_mut();
        // The length is regenerated from the parsed body.
        headers::strip_hop_by_hop(fields, &["content-length"]);
        if let Some(te) = fields.remove(header::TE)
            && te.to_str().is_ok_and(|te| te.contains("trailers"))
        {
            fields.insert(header::TE, HeaderValue::from_static("trailers"));
        }
        headers::join_cookies(fields);
        if route.strips_credentials() {
            fields.remove(AUTHORIZATION);
        }
        match (&options.host_header, self.uri.authority()) {
            (HostHeader::Literal(host), _) => headers::set(fields, header::HOST, host),
            (_, Some(authority)) => headers::set(fields, header::HOST, authority.as_str()),
            _ => {}
        }
        let origin = self.origin();
        // Header rules and the HTTP/2 client need all headers in the map.
        let may_pre_encode = !is_http2 && !headers::has_rules(&options.request_headers);
        let template = headers::forwarded(
            fields,
            &origin,
            &self.reply_ctx.id,
            &self.downstream.forwarding_cache,
            may_pre_encode,
        );
        let prefix = &route.spec.path;
        let whole = request.uri().path_and_query();
        let target = if options.strip_path && !prefix.is_empty() {
            let target = stripped(prefix, path, request.uri().query());
            headers::set(request.headers_mut(), headers::X_FORWARDED_PREFIX, prefix);
            target.parse::<Uri>().map_err(|_| LocalReply::bad_request("bad_path"))?
        } else {
            whole.map_or_else(|| Uri::from_static("/"), |whole| whole.clone().into())
        };
        // After the hop-by-hop headers are gone, so that `Connection` cannot remove these.
        for (name, value) in self.approval.iter().flat_map(|approval| &approval.headers) {
            request.headers_mut().append(name, value.clone());
        }
        headers::apply(request.headers_mut(), &options.request_headers, &origin);
        if let Some(upgrade) = &upgrade {
            upgrade.add_request_headers(request.headers_mut());
        }
        *request.uri_mut() = target;
        Ok((upgrade, template))
    }

    /// Rewrites the upstream response for the client, and starts the tunnel after an upgrade.
    fn rewrite_response(
        &mut self,
        route: &Route,
        upstream_response: UpstreamResponse,
        upgrade: Option<Upgrade>,
        upstreams: &Rc<UpstreamSet>,
        response_options: ResponseOptions,
    ) -> Result<Box<Response<Body>>, LocalReply> {
        let UpstreamResponse { mut response, at, permit, upgraded, unsent_body } =
            upstream_response;
        let options = &route.spec.options;
        let is_switch = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let kind = BodyKind::of(response.headers());
        if is_switch || kind != BodyKind::Document {
            self.running = None;
        }
        // The upstream's alternative services do not apply to the proxy's address.
        headers::strip_hop_by_hop(response.headers_mut(), &["alt-svc"]);
        if headers::has_rules(&options.response_headers) {
            headers::apply(response.headers_mut(), &options.response_headers, &self.origin());
        }
        if self.entrypoint.is_https
            && let Some(seconds) = options.hsts
        {
            let name = header::STRICT_TRANSPORT_SECURITY;
            headers::set(response.headers_mut(), name, &format!("max-age={seconds}"));
        }
        if let Some(settings) = &options.sticky
            && response_options.pinned != Some(Pinned { index: at, has_route_name: true })
            && let Some(mark) = upstreams.cookie_values.get(at)
            && let Ok(cookie) =
                HeaderValue::from_str(&sticky::cookie(settings, mark, self.entrypoint.is_https))
        {
            response.headers_mut().append(SET_COOKIE, cookie);
        }
        let is_compressed = options.compress
            && !is_switch
            && gzip::negotiate(&mut response, response_options.accepts_gzip);
        *response.version_mut() = Version::HTTP_11;
        if is_switch {
            let invalid = || LocalReply::new(StatusCode::BAD_GATEWAY, "upstream_invalid");
            let (upgrade, replica) = upgrade.zip(upgraded).ok_or_else(invalid)?;
            upgrade.accept(&mut response);
            self.downstream.state.set_tunnel();
            let upstreams = upstreams.clone();
            let shared = self.worker.shared.clone();
            let tunnel_options = TunnelOptions {
                idle: options.timeouts.stream_idle.std(),
                is_websocket: upgrade.is_websocket(),
                phase: self.worker.phase.clone(),
                is_retired: Box::new(move || upstreams.is_retired(at, &shared.table.load())),
            };
            let active_request = self.downstream.state.start_request();
            tokio::task::spawn_local(task::isolated("http-tunnel", async move {
                if let Err(error) = tunnel::run(upgrade.client, *replica, tunnel_options).await {
                    tracing::debug!(%error, "tunnel failed");
                }
                drop((permit, active_request));
            }));
            return Ok(response);
        }
        self.upstream_guards = Some((permit, unsent_body));
        // Event streams never finish, so they are ended at shutdown and the client reconnects.
        let phase = (kind == BodyKind::Events).then(|| self.worker.phase.clone());
        let timeouts = &options.timeouts;
        let idle = if kind == BodyKind::Document { timeouts.read } else { timeouts.stream_idle };
        let upload = self.upload.as_ref().filter(|upload| upload.start_response()).cloned();
        let timeout = BodyTimeout::for_response(idle.std(), upload);
        let body = response.body_mut().take();
        let body = if is_compressed { Body::compressed(body) } else { body };
        let body = body.with_timeout(timeout).until(response_options.deadline);
        *response.body_mut() = body.with_stop_signal(phase.map(Phase::ending_streams));
        Ok(response)
    }
}
