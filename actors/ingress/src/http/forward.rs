//! Rewrites a request for its upstream, and the upstream's response for the client.

use super::answer::Refusal;
use super::body::Body;
use super::body_timeout::{BodyTimeout, Kind, Upload};
use super::driver::Phase;
use super::exchange::{self, Answered, Errand};
use super::headers::Said;
use super::loads::{Crew, Known};
use super::pipeline::Visit;
use super::secure::Tls;
use super::tunnel;
use super::upgrade::Upgrade;
use super::{expect, gzip, headers};
use crate::hold::hold_while;
use hyper::body::{Body as _, Incoming};
use hyper::header::{
    self, ACCEPT_ENCODING, AUTHORIZATION, CONTENT_LENGTH, COOKIE, HeaderMap, HeaderValue,
    SET_COOKIE,
};
use hyper::{Request, Response, StatusCode, Uri, Version};
use jaco_ingress_core::Route;
use jaco_ingress_core::request::compress::takes_gzip;
use jaco_ingress_core::request::fields::host_of;
use jaco_ingress_core::request::{sticky, stripped};
use jaco_kit_core::mix::fnv;
use jaco_model::spec::{
    HeaderRules, HostHeader, LbPolicy, RouteOptions, RouteTarget, UpstreamProtocol,
};
use std::borrow::Cow;
use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use tokio::time::Instant;

/// Values from the request that affect its response.
#[derive(Clone, Copy)]
struct Ask {
    /// Index of the replica named by the sticky cookie.
    wanted: Option<usize>,
    takes_gzip: bool,
    deadline: Option<Instant>,
}

impl Visit {
    /// Proxies the request to a replica of the route's service.
    pub(super) async fn forward(
        &mut self,
        known: &Known,
        route: &Route,
        mut request: Request<Incoming>,
        path: &str,
    ) -> Result<Response<Body>, Refusal> {
        let options = &route.spec.options;
        let no_route = || Refusal::new(StatusCode::NOT_FOUND, "no_route");
        let target = route.spec.target.as_ref().ok_or_else(no_route)?;
        let crew = self.crew(known).await.ok_or_else(Refusal::no_upstream)?;
        let is_http2 = match target.protocol {
            UpstreamProtocol::H2c | UpstreamProtocol::Grpc => true,
            // gRPC needs HTTP/2 even if the route does not declare it.
            UpstreamProtocol::Http | UpstreamProtocol::Https => self.asked.is_grpc,
        };
        self.asked.is_grpc |= target.protocol == UpstreamProtocol::Grpc;
        // Read the client's headers before they are rewritten.
        let affinity = self.affinity(&options.lb.policy, request.headers());
        let ask = self.ask(options, &crew, request.headers());
        let (upgrade, said) = self.prepare(route, &mut request, path, is_http2)?;
        let upload = Rc::new(Upload::default());
        self.upload = Some(upload.clone());
        let has_body = upgrade.is_none() && !request.body().is_end_stream();
        let waits = expect::of(&mut request, has_body)?;
        let thinks = expect::patience(self.shared().config.replica_thinks, is_http2);
        let request = match has_body {
            true => self.held_to(options, request, &upload),
            false => request.map(|_| Body::own("")),
        };
        let errand = Errand {
            worker: &self.worker,
            known,
            crew: &crew,
            options,
            port: target.port,
            tls: self.tls(route, target),
            is_http2,
            affinity,
            wanted: ask.wanted,
            upload,
            thinks: waits.then_some(thinks),
            said,
            attempts: Cell::new(0),
        };
        let clock = self.shared().config.clock;
        let sent = clock.mono();
        let answering = exchange::run(&errand, request, sent);
        let outcome = match ask.deadline {
            None => answering.await,
            Some(deadline) => {
                let late = |_| Err(Refusal::new(StatusCode::GATEWAY_TIMEOUT, "upstream_timeout"));
                tokio::time::timeout_at(deadline, answering).await.unwrap_or_else(late)
            }
        };
        self.attempts = errand.attempts.get();
        self.waits = waits && !errand.upload.is_asked();
        let answered = outcome?;
        self.upstream = Some(clock.mono().since(sent));
        self.served = Some((crew.clone(), answered.at));
        self.relay(route, answered, upgrade, &crew, ask)
    }

    /// Returns the route's upstreams, first waiting if the only replica is being replaced.
    async fn crew(&self, known: &Known) -> Option<Rc<Crew>> {
        let crew = known.crew(&self.table, self.shared())?;
        if !crew.awaits_successor() {
            return Some(crew);
        }
        // The request's own table never changes, so poll the current one.
        let newest = || known.crew(&self.shared().table.load(), self.shared());
        hold_while(|| newest().is_some_and(|crew| crew.awaits_successor())).await;
        newest()
    }

    /// Applies the route's size limit and timeouts to the request body.
    fn held_to(
        &self,
        options: &RouteOptions,
        request: Request<Incoming>,
        upload: &Rc<Upload>,
    ) -> Request<Body> {
        let is_stream = self.asked.is_grpc || Kind::of(request.headers()) != Kind::Document;
        let grace = self.shared().config.slow_body;
        let timeout = BodyTimeout::of_request(&options.timeouts, is_stream, grace, upload.clone());
        request.map(|body| {
            let body = Body::stream(body).at_most(options.body_limit).in_time(timeout);
            body.reports_to(upload.clone())
        })
    }

    fn ask(&self, options: &RouteOptions, crew: &Crew, headers: &HeaderMap) -> Ask {
        let encodings = || {
            let values = headers.get_all(ACCEPT_ENCODING).iter();
            values.filter_map(|value| value.to_str().ok())
        };
        Ask {
            wanted: wanted(options, crew, headers),
            takes_gzip: options.compress && takes_gzip(encodings()),
            deadline: self.deadline(options),
        }
    }

    /// Returns the deadline of the whole request. It does not apply to upgraded connections.
    fn deadline(&self, options: &RouteOptions) -> Option<Instant> {
        let longest = Some(options.timeouts.request.std()).filter(|longest| !longest.is_zero())?;
        let passed = self.shared().config.clock.mono().since(self.began);
        Some(Instant::now() + longest.saturating_sub(passed))
    }

    /// Returns the TLS parameters of an HTTPS upstream. The server name is the route's literal
    /// `Host`, or else the requested host.
    fn tls(&self, route: &Route, target: &RouteTarget) -> Option<Arc<Tls>> {
        if target.protocol != UpstreamProtocol::Https {
            return None;
        }
        let name = match &route.spec.options.host_header {
            HostHeader::Literal(host) => host_of(host).map_or_else(String::new, Cow::into_owned),
            _ => self.host.clone(),
        };
        Some(Arc::new(Tls { name, is_checked: target.verify }))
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
    fn prepare(
        &self,
        route: &Route,
        request: &mut Request<Incoming>,
        path: &str,
        is_http2: bool,
    ) -> Result<(Option<Upgrade>, Option<Said>), Refusal> {
        let options = &route.spec.options;
        // This reads hop-by-hop headers, so it must run before they are stripped.
        let upgrade = Upgrade::take(request, is_http2)?;
        let fields = request.headers_mut();
        headers::strip_hop(fields);
        // The length is regenerated from the parsed body.
        fields.remove(CONTENT_LENGTH);
        if let Some(te) = fields.remove(header::TE)
            && te.to_str().is_ok_and(|te| te.contains("trailers"))
        {
            fields.insert(header::TE, HeaderValue::from_static("trailers"));
        }
        headers::join_cookies(fields);
        if route.keeps_password() {
            fields.remove(AUTHORIZATION);
        }
        let authority = request.uri().authority().map(|authority| authority.to_string());
        let fields = request.headers_mut();
        match (&options.host_header, authority) {
            (HostHeader::Literal(host), _) => headers::set(fields, header::HOST, host),
            (_, Some(authority)) => headers::set(fields, header::HOST, &authority),
            _ => {}
        }
        let origin = self.origin();
        // Header rules and the HTTP/2 client need all headers in the map.
        let is_apart = !is_http2 && options.request_headers == HeaderRules::default();
        let said = headers::forwarded(fields, &origin, &self.asked.id, &self.peer.told, is_apart);
        let prefix = &route.spec.path;
        let whole = request.uri().path_and_query();
        let target = if options.strip_path && !prefix.is_empty() {
            let target = stripped(prefix, path, request.uri().query());
            headers::set(request.headers_mut(), headers::X_FORWARDED_PREFIX, prefix);
            target.parse::<Uri>().map_err(|_| Refusal::bad("bad_path"))?
        } else {
            whole.map_or_else(|| Uri::from_static("/"), |whole| whole.clone().into())
        };
        headers::apply(request.headers_mut(), &options.request_headers, &origin);
        if let Some(upgrade) = &upgrade {
            upgrade.ask(request.headers_mut());
        }
        *request.uri_mut() = target;
        Ok((upgrade, said))
    }

    /// Rewrites the upstream response for the client, and starts the tunnel after an upgrade.
    fn relay(
        &self,
        route: &Route,
        answered: Answered,
        upgrade: Option<Upgrade>,
        crew: &Crew,
        ask: Ask,
    ) -> Result<Response<Body>, Refusal> {
        let Answered { mut response, at, running, switched, unasked } = answered;
        let options = &route.spec.options;
        let is_switch = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let kind = Kind::of(response.headers());
        headers::strip_hop(response.headers_mut());
        // The upstream's alternative services do not apply to the proxy's address.
        response.headers_mut().remove(header::ALT_SVC);
        headers::apply(response.headers_mut(), &options.response_headers, &self.origin());
        if let Some(seconds) = options.hsts.filter(|_| self.entry.is_https) {
            let name = header::STRICT_TRANSPORT_SECURITY;
            headers::set(response.headers_mut(), name, &format!("max-age={seconds}"));
        }
        if let Some(own) = &options.sticky
            && ask.wanted != Some(at)
            && let Some(mark) = crew.marks.get(at)
            && let Ok(cookie) =
                HeaderValue::from_str(&sticky::cookie(own, mark, self.entry.is_https))
        {
            response.headers_mut().append(SET_COOKIE, cookie);
        }
        let is_compressed =
            options.compress && !is_switch && gzip::agree(&mut response, ask.takes_gzip);
        *response.version_mut() = Version::HTTP_11;
        if is_switch {
            let invalid = || Refusal::new(StatusCode::BAD_GATEWAY, "upstream_invalid");
            let (upgrade, replica) = upgrade.zip(switched).ok_or_else(invalid)?;
            upgrade.agree(&mut response);
            self.peer.pulse.becomes_tunnel();
            let terms = tunnel::Terms {
                idle: options.timeouts.stream_idle.std(),
                is_websocket: upgrade.is_websocket(),
                phase: self.worker.phase.clone(),
                is_retired: crew.retirement(at, self.worker.shared.clone()),
            };
            let beat = self.peer.pulse.begin();
            tokio::task::spawn_local(async move {
                if let Err(error) = tunnel::run(upgrade.client, replica, terms).await {
                    tracing::debug!(%error, "a tunnel broke");
                }
                drop((running, beat));
            });
            return Ok(response.map(|_| Body::own("")));
        }
        // Event streams never finish, so they are ended at shutdown and the client reconnects.
        let phase = (kind == Kind::Events).then(|| self.worker.phase.clone());
        let timeouts = &options.timeouts;
        let idle = if kind == Kind::Document { timeouts.read } else { timeouts.stream_idle };
        let upload = self.upload.as_ref().filter(|upload| upload.answer()).cloned();
        let timeout = BodyTimeout::of_answer(idle.std(), upload);
        Ok(response.map(|body| {
            let body = if is_compressed { Body::compressed(body) } else { body };
            let body = body.in_time(timeout).until(ask.deadline);
            body.ends_with(phase.map(Phase::stopping)).at_end(move |_, _| drop((running, unasked)))
        }))
    }
}

/// Returns the index of the replica named by the sticky cookie.
fn wanted(options: &RouteOptions, crew: &Crew, headers: &HeaderMap) -> Option<usize> {
    let sticky = options.sticky.as_ref()?;
    let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let value = sticky::value_of(sticky, cookies)?;
    crew.marks.iter().position(|mark| mark == value)
}
