//! The test node's initial commands and its HTTP-01 challenge server.

use jaco_fixtures as fixtures;
use jaco_model::command::Command;
use jaco_model::spec::{
    Challenge, DeploymentSpec, DnsProvider, Redirect, RouteOptions, RouteSpec, SecretText, TlsMode,
};
use jaco_state::State;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

/// DNS providers by name, with the values of their secrets.
pub(crate) type Providers = BTreeMap<String, (DnsProvider, Option<SecretText>)>;

/// Returns the command that creates a single-node cluster.
pub(crate) fn init() -> Command {
    fixtures::init("c0ffee", fixtures::node("n1", "n1", 1), None)
}

/// Returns the command that applies a deployment whose routes need certificates.
pub(crate) fn deployment(routes: &[(&str, Challenge)], own: &Providers) -> Command {
    let redirect =
        Redirect { to: "/".to_owned(), status: 308, keep_path: false, keep_query: false };
    let route = |(domain, challenge): &(&str, Challenge)| RouteSpec {
        challenge: challenge.clone(),
        options: RouteOptions { redirect: Some(redirect.clone()), ..RouteOptions::default() },
        ..fixtures::route(domain, "", TlsMode::Auto)
    };
    let secret = |(provider, secret): &(DnsProvider, Option<SecretText>)| {
        Some((provider.method.secret()?.to_owned(), secret.clone()?))
    };
    fixtures::apply(DeploymentSpec {
        routes: routes.iter().map(route).collect(),
        project_data: None,
        acme_dns: own.iter().map(|(name, one)| (name.clone(), one.0.clone())).collect(),
        secrets: own.values().filter_map(secret).collect(),
        ..fixtures::deployment("shop", &[])
    })
}

/// Serves HTTP-01 challenges from the state by host and token, as a node does.
pub(crate) fn serve(at: SocketAddr, state: Arc<Mutex<State>>, mute: Arc<Mutex<bool>>) {
    let listener = TcpListener::bind(at).unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let stored = (!*mute.lock().unwrap()).then(|| state.lock().unwrap().clone());
            drop(respond(stream, stored.as_ref()));
        }
    });
}

fn respond(mut stream: TcpStream, state: Option<&State>) -> std::io::Result<()> {
    let mut lines = BufReader::new(stream.try_clone()?).lines();
    let first = lines.next().transpose()?.unwrap_or_default();
    let path = first.split(' ').nth(1).unwrap_or_default();
    let token = path.strip_prefix("/.well-known/acme-challenge/").unwrap_or_default();
    let mut host = String::new();
    for line in lines {
        let line = line?.to_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.strip_prefix("host:") {
            host = value.trim().split(':').next().unwrap_or_default().to_owned();
        }
    }
    let stored = state.and_then(|state| state.challenge_tokens.get(&(host, token.to_owned())));
    let (status, body) = match stored {
        Some(token) => ("200 OK", token.key_authorisation.as_str()),
        None => ("404 Not Found", ""),
    };
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )
}
