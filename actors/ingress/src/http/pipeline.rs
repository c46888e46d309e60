//! The stages of a request, in order: validation, built-in paths (health, ACME), routing, access
//! control, forwarding.

use super::access::Line;
use super::answer::{Asked, Refusal};
use super::body::{Body, Upload};
use super::client;
use super::connection::Peer;
use super::counters::{count, uncount};
use super::driver::{Health, Shared};
use super::headers::{self, Entry};
use super::loads::{Crew, Known};
use super::worker::Worker;
use hyper::body::{Body as _, Incoming};
use hyper::ext::Protocol;
use hyper::header::{self, ALLOW, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use ipnet::IpNet;
use jaco_ingress_core::acme::reach_proof;
use jaco_ingress_core::request::fields::{self, Origin};
use jaco_ingress_core::request::framing::Wrong;
use jaco_ingress_core::request::{Found, NotFound};
use jaco_ingress_core::{Route, Table};
use jaco_kit_core::Mono;
use jaco_model::WallMs;
use jaco_model::spec::{AccessLog, TlsMode};
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const CHALLENGES: &str = "/.well-known/acme-challenge/";
/// nginx's status for a client that disconnected before the response. It is logged, never sent.
const CLIENT_CLOSED: u16 = 499;
const HEALTH: &str = "/.well-known/jaco/health";

/// The state of one request, from its head to the end of the response.
pub(super) struct Visit {
    pub(super) worker: Rc<Worker>,
    pub(super) peer: Rc<Peer>,
    pub(super) table: Arc<Table>,
    pub(super) asked: Asked,
    pub(super) client: IpAddr,
    is_trusted: bool,
    pub(super) entry: Entry,
    pub(super) host: String,
    pub(super) method: Method,
    uri: Uri,
    version: Version,
    pub(super) began: Mono,
    route: Option<Arc<Route>>,
    known: Option<Rc<Known>>,
    pub(super) attempts: u32,
    /// The route's upstreams and the index of the one that responded.
    pub(super) served: Option<(Rc<Crew>, usize)>,
    pub(super) upload: Option<Rc<Upload>>,
    /// True while the client still waits for `100 Continue`.
    pub(super) waits: bool,
    said: Said,
    /// Time until the upstream's response head.
    pub(super) upstream: Option<Duration>,
    reason: &'static str,
    has_ended: bool,
}

/// hyper drops the request's future if the client disconnects; the request is then recorded as 499.
impl Drop for Visit {
    fn drop(&mut self) {
        self.reason = if self.reason.is_empty() { "client_closed" } else { self.reason };
        if let Ok(status) = StatusCode::from_u16(CLIENT_CLOSED) {
            self.end(status, false, 0);
        }
    }
}

/// Produces the response to a request. Metrics and the access log are written when its body ends.
pub(super) async fn answer(
    worker: Rc<Worker>,
    peer: Rc<Peer>,
    request: Request<Incoming>,
) -> Response<Body> {
    let beat = peer.pulse.begin();
    count(&worker.shared.counters.requests);
    count(&worker.shared.counters.active);
    let mut visit = Visit::new(worker, peer, &request);
    let mut response = match visit.handle(request).await {
        Ok(response) => response,
        Err(refusal) => {
            visit.reason = refusal.reason;
            if refusal.status.as_u16() >= 400 {
                count(&visit.worker.shared.counters.refused);
                visit.worker.shared.rejections.count(refusal.reason);
            }
            let pages = visit.route.as_ref().map(|route| &route.spec.options.error_pages);
            let own = pages.and_then(|pages| pages.get(&refusal.status.as_u16()));
            let mut response = refusal.response(&visit.asked, own.map(String::as_str));
            // HTTP/2 forbids connection-specific headers (RFC 9113, 8.2.2).
            if visit.version >= Version::HTTP_2 {
                response.headers_mut().remove(header::CONNECTION);
            }
            response
        }
    };
    response.headers_mut().insert(headers::X_REQUEST_ID, visit.asked.id.clone());
    if visit.waits && visit.version < Version::HTTP_2 {
        // The client may or may not send the body, so the start of its next request is unknown.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    let status = response.status();
    response.map(|body| {
        body.at_end(move |is_whole, bytes| {
            drop(beat);
            visit.end(status, is_whole, bytes);
        })
    })
}

impl Visit {
    fn new(worker: Rc<Worker>, peer: Rc<Peer>, request: &Request<Incoming>) -> Visit {
        let config = &worker.shared.config;
        let trusted = &config.trusted_proxies;
        let direct = peer.client.ip().to_canonical();
        let is_trusted = contains(trusted, direct);
        let mut client = direct;
        let mut given = None;
        let mut entry = Entry { is_https: peer.tls.is_some(), port: peer.local.port() };
        if is_trusted {
            entry = entry.forwarded(request.headers());
            client = headers::client(request.headers(), direct, trusted);
            given = request.headers().get(headers::X_REQUEST_ID);
        }
        let id = given.filter(|id| id.to_str().is_ok_and(fields::is_id)).cloned();
        let id = id.unwrap_or_else(|| {
            headers::value(fields::uuid(config.clock.wall().0, worker.random(), worker.random()))
        });
        Visit {
            table: worker.shared.table.load_full(),
            asked: Asked::new(request.headers(), id),
            client,
            is_trusted,
            entry,
            host: String::new(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            version: request.version(),
            began: config.clock.mono(),
            route: None,
            known: None,
            attempts: 0,
            upstream: None,
            served: None,
            upload: None,
            waits: !request.body().is_end_stream()
                && request.headers().contains_key(header::EXPECT),
            said: Said::by(request.headers(), is_trusted),
            reason: "",
            has_ended: false,
            worker,
            peer,
        }
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.worker.shared
    }

    pub(super) fn is_tls(&self) -> bool {
        self.peer.tls.is_some()
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.entry.is_https { "https" } else { "http" }
    }

    async fn handle(&mut self, mut request: Request<Incoming>) -> Result<Response<Body>, Refusal> {
        let is_tunnel = request.extensions().get::<Protocol>().is_some();
        if self.method == Method::TRACE || (self.method == Method::CONNECT && !is_tunnel) {
            let refusal = Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "method");
            return Err(refusal.with(ALLOW, HeaderValue::from_static("GET, HEAD, POST")));
        }
        if let Some(wrong) = request.extensions().get::<Wrong>() {
            return Err(stopped(*wrong));
        }
        self.host = headers::host(&request, self.peer.local.ip())?;
        if request.uri().authority().is_none() && !request.headers().contains_key(header::HOST) {
            // The upstream request is HTTP/1.1, which requires `Host`.
            let host = headers::value(self.host.clone());
            request.headers_mut().insert(header::HOST, host);
        }
        if self.host == client::STAND_IN
            && let Some(wrong) = self.peer.pulse.wrong()
        {
            self.host.clear();
            return Err(stopped(wrong));
        }
        if let Some(refusal) = self.own_paths(&request) {
            return Err(refusal);
        }
        let uri = self.uri.clone();
        let Found { route, guards, path } = self.find(&uri)?;
        self.route = Some(route.clone());
        let known = self.known(&route);
        self.known = Some(known.clone());
        self.check_method(&route)?;
        self.secure(&route, &request)?;
        self.admit(&route, &known, request.headers()).await?;
        // The service may map the path to one of these routes, so their guards apply too.
        for other in &guards {
            self.check_method(other)?;
            self.secure(other, &request)?;
            self.admit(other, &self.known(other), request.headers()).await?;
            self.maintain(other)?;
        }
        if guards.iter().any(|other| other.keeps_password()) {
            request.headers_mut().remove(header::AUTHORIZATION);
        }
        self.maintain(&route)?;
        self.divert(&route, &request, &path)?;
        self.forward(&known, &route, request, &path).await
    }

    fn known(&self, route: &Arc<Route>) -> Rc<Known> {
        self.worker.routes.get(route, &self.shared().loads, || self.worker.random())
    }

    /// Serves the health endpoint, the reachability probe and ACME HTTP-01 challenges.
    fn own_paths(&self, request: &Request<Incoming>) -> Option<Refusal> {
        let path = request.uri().path();
        let names = &self.shared().config.names;
        if path == HEALTH && (names.contains(&self.host) || fields::is_address(&self.host)) {
            let (status, text) = match self.shared().health() {
                Health::Ready => (StatusCode::OK, "ready"),
                Health::Starting => (StatusCode::SERVICE_UNAVAILABLE, "starting"),
                Health::Draining => (StatusCode::SERVICE_UNAVAILABLE, "draining"),
            };
            return Some(Refusal::new(status, "health").saying(text));
        }
        if let Some(proof) = reach_proof(self.table.ticket_secret.as_ref(), path) {
            return Some(Refusal::new(StatusCode::OK, "reach").saying(proof));
        }
        let token = path.strip_prefix(CHALLENGES)?;
        let key = (self.host.clone(), token.to_owned());
        match self.table.tokens.get(&key) {
            // Also served over TLS, because a proxy in front may have redirected the ACME CA there.
            Some(answer) => Some(Refusal::new(StatusCode::OK, "challenge").saying(answer)),
            None if self.is_tls() => None,
            None => {
                let site = self.table.site(&self.host)?;
                let route = site.routes.get("").filter(|route| route.spec.options.acme_passthrough);
                let passes = route.is_some_and(|route| route.spec.tls != TlsMode::Auto);
                (!passes).then(|| Refusal::new(StatusCode::NOT_FOUND, "no_challenge"))
            }
        }
    }

    fn find<'a>(&self, uri: &'a Uri) -> Result<Found<'a>, Refusal> {
        let none = || Refusal::new(StatusCode::NOT_FOUND, "no_route");
        let misdirected = || Refusal::new(StatusCode::MISDIRECTED_REQUEST, "misdirected");
        let site = self.table.site(&self.host);
        if let Some(name) = self.peer.certificate_name()
            && !self.is_trusted
        {
            // Connection coalescing is allowed between hosts with the same owner and certificate.
            let site = site.ok_or_else(misdirected)?;
            let served = if name == self.host { Some(site) } else { self.table.site(name) };
            let served = served.ok_or_else(misdirected)?;
            let is_covered = site.certificate == served.certificate && site.owner == served.owner;
            if !is_covered || site.certificate.is_none() {
                return Err(misdirected());
            }
        }
        let fallback = || self.table.http_fallback(self.peer.local.ip()).filter(|_| !self.is_tls());
        let site = site.or_else(fallback).ok_or_else(none)?;
        site.find(uri.path()).map_err(|fault| match fault {
            NotFound::NoRoute => none(),
            NotFound::BadPath => Refusal::bad("bad_path"),
        })
    }

    pub(super) fn origin(&self) -> Origin<'_> {
        Origin {
            peer: self.peer.client.ip().to_canonical(),
            client: self.client,
            is_trusted: self.is_trusted,
            host: &self.host,
            scheme: self.scheme(),
            port: self.entry.port,
            id: self.asked.id(),
        }
    }

    /// Records the request in the metrics and the access log. Only the first call has an effect.
    fn end(&mut self, status: StatusCode, is_whole: bool, bytes: u64) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        if !is_whole && self.reason.is_empty() {
            self.reason = self.upload.as_ref().map_or("", |upload| upload.given_up());
        }
        let shared = self.shared();
        let now = shared.config.clock.mono();
        let took = now.since(self.began);
        self.peer.pulse.is_over(now);
        let requests = self.known.as_ref().map_or(&shared.strangers, |known| &known.meter.requests);
        requests.count(&self.method, status, took, self.upstream);
        uncount(&shared.counters.active);
        self.log(status, is_whole, bytes, took);
    }

    fn log(&self, status: StatusCode, is_whole: bool, bytes: u64, took: Duration) {
        let spec = self.route.as_ref().map(|route| &route.spec);
        let wanted = spec.and_then(|spec| spec.options.access_log);
        let is_error = status.as_u16() >= 500 || !self.reason.is_empty();
        match wanted.unwrap_or(self.shared().config.access_log) {
            AccessLog::Off => return,
            AccessLog::Errors if !is_error => return,
            AccessLog::Errors | AccessLog::All => {}
        }
        let shared = self.shared();
        if !shared.access.admits(shared.config.clock.mono()) {
            return;
        }
        let micros = |took: Duration| u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let target = spec.and_then(|spec| spec.target.as_ref());
        let replica = self.served.as_ref().and_then(|(crew, at)| crew.endpoints().get(*at));
        shared.access.write(&Line {
            ts: WallMs(shared.config.clock.wall().0).to_string(),
            request_id: self.asked.id(),
            client: self.client.to_string(),
            trusted_chain: self.said.chain.as_ref(),
            host: &self.host,
            method: self.method.as_str(),
            path: self.uri.path(),
            protocol: protocol(self.version),
            tls_version: self.peer.tls.map(|tls| tls.version),
            tls_suite: self.peer.tls.and_then(|tls| tls.suite),
            sni: self.peer.name.as_deref(),
            status: status.as_u16(),
            reason: self.reason,
            is_whole,
            bytes_in: self.upload.as_ref().map_or(0, |upload| upload.passed()),
            bytes_out: bytes,
            duration_us: micros(took),
            upstream_us: self.upstream.map(micros),
            attempts: self.attempts,
            deployment: self.route.as_ref().map(|route| route.deployment.to_string()),
            service: target.map(|target| target.service.to_string()),
            replica: replica.map(|endpoint| endpoint.instance.to_string()),
            node: shared.config.names.first().map_or("", String::as_str),
            user_agent: self.said.user_agent.as_ref(),
            referer: self.said.referer.as_ref(),
        });
    }
}

/// Request headers kept for the access log. The clones share their bytes with the originals.
#[derive(Debug, Default)]
struct Said {
    chain: Option<HeaderValue>,
    user_agent: Option<HeaderValue>,
    referer: Option<HeaderValue>,
}

impl Said {
    fn by(headers: &HeaderMap, is_trusted: bool) -> Said {
        Said {
            chain: is_trusted.then(|| headers.get("x-forwarded-for").cloned()).flatten(),
            user_agent: headers.get(header::USER_AGENT).cloned(),
            referer: headers.get(header::REFERER).cloned(),
        }
    }
}

fn protocol(version: Version) -> &'static str {
    match version {
        Version::HTTP_2 => "HTTP/2",
        Version::HTTP_10 => "HTTP/1.0",
        _ => "HTTP/1.1",
    }
}

fn stopped(wrong: Wrong) -> Refusal {
    let close = HeaderValue::from_static("close");
    match wrong {
        Wrong::Malformed => Refusal::bad("malformed"),
        Wrong::LongTarget => {
            Refusal::new(StatusCode::URI_TOO_LONG, "long_target").with(header::CONNECTION, close)
        }
        Wrong::LongHeader => {
            let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
            Refusal::new(status, "long_header").with(header::CONNECTION, close)
        }
        Wrong::Late => Refusal::new(StatusCode::REQUEST_TIMEOUT, "client_timeout")
            .with(header::CONNECTION, close),
    }
}

/// Returns true if `address` is in one of the networks.
pub(super) fn contains(nets: &[IpNet], address: IpAddr) -> bool {
    nets.iter().any(|net| net.contains(&address))
}

/// Returns the value of a header, or an empty string if it is absent or not ASCII.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("")
}
