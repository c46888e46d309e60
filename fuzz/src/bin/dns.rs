//! Fuzzes the queries of containers and the replies of upstream resolvers. Another parser, hickory,
//! must be able to read the answers.

#![no_main]

use hickory_proto::op::Message;
use jaco_dns_core::{
    Attachment, ContainerEntry, NamedPort, Query, Reply, Request, ServiceEntry, Transport,
    ZoneInput, Zones, respond_locally,
};
use jaco_model::DeploymentName;
use jaco_model::entity::Scope;
use jaco_model::spec::Protocol;
use libfuzzer_sys::fuzz_target;
use std::net::Ipv4Addr;
use std::sync::LazyLock;

const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 80, 0, 2);
/// The largest answer over UDP.
const UDP_MAX: usize = 1_232;
/// A query for the address of `a.example`.
const QUESTION: &[u8] = b"\0\x07\x01\0\0\x01\0\0\0\0\0\0\x01a\x07example\0\0\x01\0\x01";

/// A service with more replicas than fit into an answer.
static ZONES: LazyLock<Zones> = LazyLock::new(|| {
    let deployment = DeploymentName::new("shop");
    let scope = Scope::new(deployment.clone(), "default");
    let ports = vec![NamedPort { name: "http".to_owned(), protocol: Protocol::Tcp, port: 80 }];
    let container = |index: u8| {
        let address = Some(Ipv4Addr::new(10, 80, 0, 2 + index));
        ContainerEntry {
            replica: format!("shop-web-{index}"),
            deployment: deployment.clone(),
            service: "web".to_owned(),
            networks: [(scope.clone(), Attachment { address, ..Attachment::default() })].into(),
            ports: ports.clone(),
            is_running: true,
            is_ready: true,
            is_local: true,
            shares_namespace: false,
            needs_direct_addresses: true,
            forwarders: Vec::new(),
        }
    };
    let containers = (0..40).map(container).collect();
    let deployments = [deployment.clone()].into();
    let networks = [(scope, Vec::new())].into();
    let name = "web".to_owned();
    let delayed_addresses = [].into();
    let services = vec![ServiceEntry { deployment, name, networks, delayed_addresses, ports }];
    let pool = "10.80.0.0/16".parse().ok();
    Zones::build(&ZoneInput { pool, ttl: 5, deployments, services, containers }, 1)
});

fuzz_target!(|bytes: &[u8]| {
    for transport in [Transport::Udp, Transport::Tcp] {
        if let Some(answer) = respond_locally(&ZONES, CLIENT, bytes, transport) {
            check(&answer, bytes, transport);
        }
        if let Some(request) = Request::parse(bytes) {
            let query = Query::new(&request, 7, u128::MAX);
            Message::from_vec(query.as_bytes()).expect("the forwarded query can be read");
        }
        relay(bytes, transport);
    }
});

/// Treats the input as the flags, the counts and the records of a reply to [`QUESTION`].
fn relay(bytes: &[u8], transport: Transport) {
    let Some((head, records)) = bytes.split_at_checked(8) else { return };
    let received = [&[0, 7], &head[..2], &[0, 1], &head[2..], &QUESTION[12..], records].concat();
    answer(&received, transport);
    // Records are passed on unread, so only a well-formed reply gives a readable answer. Encoding it
    // again removes names that point into a TTL or the header, both of which are rewritten.
    let encoded = Message::from_vec(&received).ok().and_then(|message| message.to_vec().ok());
    let encoded = encoded.filter(|bytes| Message::from_vec(bytes).is_ok());
    if let Some(answer) = encoded.and_then(|bytes| answer(&bytes, transport)) {
        check(&answer, QUESTION, transport);
    }
}

fn answer(received: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let request = Request::parse(QUESTION).expect("a query");
    let query = Query::new(&request, 7, 0).to_lowercase_name();
    let mut answer = Vec::new();
    Reply::read(&query, received, transport).ok()?.write(
        &request,
        transport,
        3,
        false,
        &mut answer,
    );
    Some(answer)
}

fn check(answer: &[u8], query: &[u8], transport: Transport) {
    assert_eq!(answer[..2], query[..2], "the id differs");
    assert!(transport == Transport::Tcp || answer.len() <= UDP_MAX);
    Message::from_vec(answer).expect("the answer can be read");
}
