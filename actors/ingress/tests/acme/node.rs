//! The test node's initial commands and its HTTP-01 challenge server.

use jaco_model::command::{ApplyDeployment, Command, InitCluster};
use jaco_model::entity::{Documents, Node, NodeStatus, Origin};
use jaco_model::spec::{
    Challenge, DeploymentSpec, DnsProvider, Redirect, RouteOptions, RouteSpec, SecretText, TlsMode,
};
use jaco_model::{ClusterId, DeploymentName, NodeId, NodeName, WallMs};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

/// DNS providers by name, with the values of their secrets.
pub(crate) type Providers = BTreeMap<String, (DnsProvider, Option<SecretText>)>;

/// Returns the command that creates a single-node cluster.
pub(crate) fn init() -> Command {
    Command::InitCluster(Box::new(InitCluster {
        cluster_id: ClusterId::from("c0ffee"),
        name: "test".to_owned(),
        hash_key: "5a".repeat(32),
        history_limit: 10,
        node: Node {
            status: NodeStatus::Ready,
            voter: true,
            joined_at: WallMs(1),
            ..Node::new(NodeId::from("n1"), NodeName::from("n1"), 1)
        },
        trust: None,
        ipam: None,
    }))
}

/// Returns the command that applies a deployment whose routes need certificates.
pub(crate) fn deployment(routes: &[(&str, Challenge)], own: &Providers) -> Command {
    let redirect =
        Redirect { to: "/".to_owned(), status: 308, keep_path: false, keep_query: false };
    let route = |(domain, challenge): &(&str, Challenge)| RouteSpec {
        domain: (*domain).to_owned(),
        path: String::new(),
        target: None,
        tls: TlsMode::Auto,
        challenge: challenge.clone(),
        shared_with: BTreeSet::new(),
        options: RouteOptions { redirect: Some(redirect.clone()), ..RouteOptions::default() },
    };
    let secret = |(provider, secret): &(DnsProvider, Option<SecretText>)| {
        Some((provider.method.secret()?.to_owned(), secret.clone()?))
    };
    Command::Apply(Box::new(ApplyDeployment {
        spec: DeploymentSpec {
            name: DeploymentName::from("shop"),
            services: BTreeMap::new(),
            networks: BTreeMap::new(),
            volumes: BTreeMap::new(),
            history: None,
            routes: routes.iter().map(route).collect(),
            acme_email: None,
            acme_dns: own.iter().map(|(name, one)| (name.clone(), one.0.clone())).collect(),
            secrets: own.values().filter_map(secret).collect(),
        },
        documents: Documents::default(),
        images: BTreeMap::new(),
        expected_revision: None,
        origin: Origin::default(),
        privileged: BTreeMap::new(),
    }))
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
