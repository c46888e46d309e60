//! Fixtures: a proxy on loopback, routing tables and upstream services.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use jaco_ingress::{Config, DriverHandle};
use jaco_ingress_core::{
    Endpoint, ListenKey, ListenKind, Route, ServedCertificate, Service, Table, VirtualHost,
};
use jaco_kit::Clock;
use jaco_model::spec::{RouteSpec, RouteTarget, TlsMode, UpstreamProtocol};
use jaco_model::{
    DeploymentName, Generation, InstanceId, Millis, NodeId, ReplicaId, ServiceName, WallMs,
};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Timeout of every wait in the tests.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// A running proxy.
pub(crate) struct Proxy {
    pub(crate) handle: DriverHandle,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
}

impl Proxy {
    pub(crate) fn start(adjust: impl FnOnce(&mut Config)) -> Proxy {
        let mut config = Config::new(Clock::new());
        config.workers = 1;
        adjust(&mut config);
        Proxy::listen(DriverHandle::spawn(config).unwrap())
    }

    /// Starts a proxy with the default settings and this table.
    pub(crate) fn serving(table: Table) -> Proxy {
        let proxy = Proxy::start(|_| {});
        proxy.serve(table);
        proxy
    }

    pub(crate) fn listen(handle: DriverHandle) -> Proxy {
        let open = |kind| {
            let key = ListenKey { kind, address: "127.0.0.1:0".parse().unwrap() };
            handle.listen(key).unwrap();
            handle.address(key).unwrap()
        };
        let http = open(ListenKind::Http);
        let https = open(ListenKind::Https);
        Proxy { handle, http, https }
    }

    pub(crate) fn serve(&self, table: Table) {
        self.handle.serve(Arc::new(table));
    }

    /// Sends bytes and reads until the proxy closes.
    pub(crate) async fn raw(&self, bytes: &str) -> String {
        let mut stream = TcpStream::connect(self.http).await.unwrap();
        stream.write_all(bytes.as_bytes()).await.unwrap();
        read_all(&mut stream).await
    }

    /// Sends a request without a body, with the extra header lines `more`.
    pub(crate) async fn send_request(&self, method: &str, path: &str, more: &str) -> String {
        let text =
            format!("{method} {path} HTTP/1.1\r\nHost: a.test\r\n{more}Connection: close\r\n\r\n");
        self.raw(&text).await
    }
}

pub(crate) async fn read_all(stream: &mut TcpStream) -> String {
    let mut response = Vec::new();
    // Treat a reset after the response as EOF.
    let reading = stream.read_to_end(&mut response);
    let _ = tokio::time::timeout(TIMEOUT, reading).await.expect("the proxy closes");
    String::from_utf8_lossy(&response).into_owned()
}

/// A table with one service at `port` of these addresses, under `a.test`.
pub(crate) fn table(
    addresses: &[Ipv4Addr],
    port: u16,
    adjust: impl FnOnce(&mut RouteSpec),
) -> Table {
    let mut table = Table::default();
    let deployment = DeploymentName::new("shop");
    let service = ServiceName::new("web");
    let endpoint = |(at, address): (usize, &Ipv4Addr)| Endpoint {
        instance: InstanceId {
            replica: ReplicaId::new(format!("shop-web-{at}")),
            generation: Generation(1),
        },
        address: *address,
        node: NodeId::new("n1"),
        is_local: true,
        is_reserve: false,
        ready_since: WallMs(0),
        client_option: None,
    };
    let replicas = Service {
        deployment: deployment.clone(),
        name: service.clone(),
        endpoints: addresses.iter().enumerate().map(endpoint).collect(),
        wanted: 1,
        awaited: BTreeSet::new(),
        drain_timeout: Millis::secs(30),
    };
    table.services.insert((deployment.clone(), service.clone()), Arc::new(replicas));
    let protocol = UpstreamProtocol::Http;
    let target = Some(RouteTarget { service, port, protocol, verify: false });
    let mut spec = RouteSpec { target, ..jaco_fixtures::route("a.test", "", TlsMode::Auto) };
    adjust(&mut spec);
    let options = Arc::new(spec.options.clone());
    let site = VirtualHost {
        domain: spec.domain.clone(),
        owner: deployment.clone(),
        tls: spec.tls.clone(),
        certificate: None,
        routes: [Arc::new(Route::new(deployment, &spec, options))].into_iter().collect(),
    };
    table.virtual_hosts.extend([Arc::new(site)]);
    table
}

/// Gives the virtual host a new self-signed certificate and returns it as DER.
pub(crate) fn certify(table: &mut Table, domain: &str) -> Vec<u8> {
    certify_until(table, domain, 4000)
}

/// Like [`certify`], with a certificate that expires at the start of `year`.
pub(crate) fn certify_until(table: &mut Table, domain: &str, year: i32) -> Vec<u8> {
    let mut params = rcgen::CertificateParams::new(vec![domain.to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(year, 1, 1);
    let key = rcgen::KeyPair::generate().unwrap();
    let cert = params.self_signed(&key).unwrap();
    let served = ServedCertificate { chain_pem: cert.pem(), key_pem: key.serialize_pem() };
    let mut site = VirtualHost::clone(table.virtual_hosts.get(domain).unwrap());
    site.certificate = Some(Arc::new(served));
    table.virtual_hosts.extend([Arc::new(site)]);
    cert.der().to_vec()
}

/// Starts a service that responds with its address and the request, including the body.
pub(crate) async fn echo(address: &str) -> SocketAddr {
    let listener = TcpListener::bind(address).await.unwrap();
    let here = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                let service = service_fn(move |request| reply(here, request));
                let builder = hyper::server::conn::http1::Builder::new();
                let _ = builder.serve_connection(TokioIo::new(stream), service).await;
            });
        }
    });
    here
}

async fn reply(here: SocketAddr, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, !> {
    let (head, body) = request.into_parts();
    let mut text = format!("at {}\n{} {}\n", here.ip(), head.method, head.uri);
    for (name, value) in &head.headers {
        text.push_str(&format!("{name}: {}\n", value.to_str().unwrap()));
    }
    let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    text.push_str(&format!("body {}\n", body.len()));
    Ok(Response::new(Full::new(text.into())))
}

/// Starts a service that runs `script` for each connection.
pub(crate) async fn scripted<F, Fut>(address: &str, script: F) -> SocketAddr
where
    F: Fn(TcpStream) -> Fut + Send + 'static,
    Fut: Future<Output: Send> + Send + 'static,
{
    let listener = TcpListener::bind(address).await.unwrap();
    let here = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(script(stream));
        }
    });
    here
}

/// Reads a header up to its empty line.
pub(crate) async fn read_head(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        match tokio::time::timeout(TIMEOUT, stream.read_u8()).await.expect("a header comes") {
            Ok(byte) => head.push(byte),
            Err(_) => break,
        }
    }
    String::from_utf8(head).unwrap()
}
