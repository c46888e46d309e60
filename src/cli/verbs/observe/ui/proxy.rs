//! [`Proxy`]: serves the page's files, and passes the reads of a logged-in page on to the API.
//!
//! A call is rebuilt from its route, query and body. No header of the browser reaches the daemon,
//! and none of the daemon's reaches the browser.

use super::http::{self, Incoming};
use super::login::Login;
use crate::Failure;
use crate::connect::client::Client;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jaco_dashboard::{FILE_CACHING, MARKER, Provenance, REPLY_CACHING};
use jaco_endpoints::Request;
use jaco_endpoints::reply::NDJSON;
use jaco_endpoints::view::ErrorBody;
use jaco_model::{ErrorCode, Fault};
use serde_json::json;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::WriteHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

/// The time for a request to arrive. Browsers open connections that they may never use.
const REQUEST_WITHIN: Duration = Duration::from_secs(30);

/// A reply that is not a stream and pauses for this long comes from a lost server.
const SILENCE_MAX: Duration = Duration::from_secs(30);

const JSON: (&str, &str) = ("content-type", "application/json");
const UNCACHED: (&str, &str) = ("cache-control", REPLY_CACHING);

/// The server of `jaco ui`.
pub(super) struct Proxy<'a> {
    client: &'a Client,
    /// The accepted values of `Host`. The first is the one in the address.
    hosts: [String; 2],
    login: Login,
    /// Selects the same cluster in the commands that the page offers.
    flags: String,
}

/// The way to answer a request.
enum Answer {
    /// A whole response.
    Now(Vec<u8>),
    Relay(Request),
}

impl<'a> Proxy<'a> {
    pub(super) fn new(client: &'a Client, port: u16, flags: String) -> Result<Proxy<'a>, Failure> {
        // Browsers leave the default port out.
        let suffix = if port == 80 { String::new() } else { format!(":{port}") };
        let hosts = [format!("127.0.0.1{suffix}"), format!("localhost{suffix}")];
        Ok(Proxy { client, hosts, login: Login::new(port)?, flags })
    }

    /// Returns an address that logs one browser in.
    pub(super) fn new_address(&self) -> Result<String, Failure> {
        Ok(format!("http://{}/?key={}", self.hosts[0], self.login.new_key()?))
    }

    pub(super) async fn serve(&self, listener: &TcpListener) -> ! {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((socket, _)) => connections.push(self.converse(socket)),
                    // The browser has left, or descriptors are short for the moment.
                    Err(_) => sleep(Duration::from_millis(50)).await,
                },
                Some(_) = connections.next() => {}
            }
        }
    }

    /// Serves one connection. An error means that it has broken off, which the browser notices.
    async fn converse(&self, mut socket: TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let (mut reader, mut writer) = socket.split();
        let answer = match timeout(REQUEST_WITHIN, Incoming::read(&mut reader)).await? {
            Ok(Some(request)) => self.answer(request),
            Ok(None) => return Ok(()),
            Err(fault) => Err(fault),
        };
        let mut byte = [0];
        match answer {
            Ok(Answer::Now(response)) => writer.write_all(&response).await,
            Ok(Answer::Relay(call)) => tokio::select! {
                relayed = self.relay(call, &mut writer) => relayed,
                // The browser has left.
                read = reader.read(&mut byte) => read.map(drop),
            },
            Err(fault) => writer.write_all(&refusal(fault)).await,
        }
    }

    fn answer(&self, request: Incoming) -> Result<Answer, Fault> {
        let host = request.header("host");
        jaco_dashboard::check_host(host, &[&self.hosts[0], &self.hosts[1]])?;
        let method = request.method.as_str();
        let path = request.path.as_str();
        if method == "GET" && path != "/login" && !path.starts_with("/v1/") {
            if path == "/"
                && let Some(key) = request.query.strip_prefix("key=")
            {
                return Ok(Answer::Now(self.log_in(&request, key)));
            }
            return file(&request).map(Answer::Now);
        }
        let marker = request.header(MARKER);
        let origin = request.header("origin");
        let fetch_site = request.header("sec-fetch-site");
        let own_origin = format!("http://{}", host.unwrap_or_default());
        Provenance { marker, origin, fetch_site }.check(&own_origin)?;
        let cookies = request.header("cookie").unwrap_or_default();
        let is_admitted = self.login.admits(cookies, marker.unwrap_or_default());
        if (method, path) == ("GET", "/login") {
            let flags = if is_admitted { self.flags.as_str() } else { "" };
            let body = json!({ "login": "key", "flags": flags }).to_string();
            return Ok(Answer::Now(http::response(200, &[JSON, UNCACHED], body.as_bytes())));
        }
        if !is_admitted {
            return Err(Fault::new(ErrorCode::TokenInvalid, "this browser has no valid key")
                .with("hint", "press Enter in the terminal of `jaco ui` for a new address"));
        }
        let read = jaco_dashboard::read(method, path);
        let (route, parameter) = read.ok_or_else(|| jaco_dashboard::not_a_read(method, path))?;
        // The API reads no body after a GET.
        let parameter = parameter.to_owned();
        let body = if method == "GET" { Vec::new() } else { request.body };
        Ok(Answer::Relay(Request { route, parameter, query: request.query, body }))
    }

    /// Exchanges a key, and redirects to an address without it. This navigation comes from outside
    /// the site, so the next one has no cookie yet; the page's files need none.
    fn log_in(&self, request: &Incoming, key: &str) -> Vec<u8> {
        // A browser that preloads a pasted address must not spend the key.
        if request.header("sec-purpose").is_some() {
            return http::response(503, &[UNCACHED], b"");
        }
        let Some((cookie, proof)) = self.login.exchange(key) else {
            return http::response(303, &[UNCACHED, ("location", "/")], b"");
        };
        let location = format!("/?proof={proof}");
        http::response(303, &[UNCACHED, ("location", &location), ("set-cookie", &cookie)], b"")
    }

    /// Explains an unknown endpoint: the page is of this version, and the daemon may be of the last.
    fn or_too_old(&self, fault: Fault) -> Fault {
        if !fault.is_about_endpoint() {
            return fault;
        }
        let message = format!("the daemon at {} is too old to show this", self.client.server());
        Fault::new(ErrorCode::VersionSkew, message).with("hint", "upgrade that node")
    }

    /// Passes a reply on as it arrives. One that is cut short lacks its last chunk.
    async fn relay(&self, call: Request, browser: &mut WriteHalf<'_>) -> io::Result<()> {
        let mut reply = match self.client.relay(call).await {
            Ok(reply) => reply,
            Err(failure) => {
                let fault = failure.fault().cloned().ok_or(io::ErrorKind::Other)?;
                return browser.write_all(&refusal(self.or_too_old(fault))).await;
            }
        };
        let (media_type, limit) = if reply.is_stream {
            (("content-type", NDJSON), Duration::MAX)
        } else {
            (JSON, SILENCE_MAX)
        };
        let headers = [media_type, UNCACHED, ("transfer-encoding", "chunked")];
        browser.write_all(&http::head(200, &headers)).await?;
        loop {
            let mut part = Vec::new();
            let has_more = timeout(limit, reply.part(&mut part)).await??;
            browser.write_all(&http::chunk(&part)).await?;
            if !has_more {
                return Ok(());
            }
        }
    }
}

fn file(request: &Incoming) -> Result<Vec<u8>, Fault> {
    let Some(file) = jaco_dashboard::file(&request.path) else {
        let message = format!("the dashboard has no file {}", request.path);
        return Err(Fault::new(ErrorCode::NotFound, message));
    };
    let headers =
        [("content-type", file.media_type), ("cache-control", FILE_CACHING), ("etag", file.etag)];
    Ok(if file.is_cached(request.header("if-none-match")) {
        http::head(304, &headers)
    } else {
        http::response(200, &headers, file.bytes)
    })
}

/// Returns the response for an error, in the API's form.
fn refusal(mut error: Fault) -> Vec<u8> {
    use ErrorCode::{CaDigestMismatch, PermissionDenied, TlsUntrusted, Unreachable};
    let status = match error.code {
        Unreachable | PermissionDenied | TlsUntrusted | CaDigestMismatch => 502,
        code => code.http_status(),
    };
    if status == 401 {
        error = error.with("login", "key");
    }
    let body = serde_json::to_string(&ErrorBody { error, errors: Vec::new() });
    http::response(status, &[JSON, UNCACHED], body.unwrap_or_default().as_bytes())
}
