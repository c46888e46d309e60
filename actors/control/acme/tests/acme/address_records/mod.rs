//! Tests of A and AAAA records at each provider, and the cases that all of them must pass.

mod cloudflare;
mod knot;
mod route53;

use jaco_dns_providers::{DnsError, Publisher};
use jaco_model::address_records::AddressRecords;
use percent_encoding::percent_decode_str;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

const APEX: &str = "example.test";
const WILDCARD: &str = "*.example.test";
const WWW: &str = "www.example.test";

fn addresses(list: &str) -> BTreeSet<IpAddr> {
    list.split_whitespace().map(|address| address.parse().unwrap()).collect()
}

fn plain(list: &str) -> AddressRecords {
    AddressRecords { addresses: addresses(list), ..AddressRecords::default() }
}

async fn read(publisher: &Publisher, name: &str) -> AddressRecords {
    publisher.read_addresses(name).await.unwrap()
}

async fn foreign(publisher: &Publisher, name: &str) -> Vec<String> {
    read(publisher, name).await.foreign.into_iter().collect()
}

async fn change(publisher: &Publisher, name: &str, from: &str, to: &str) -> Result<(), DnsError> {
    publisher.change_addresses(name, &addresses(from), &addresses(to)).await
}

/// Returns the method, the path and the decoded parameters of a request.
fn request_line(head: &str) -> (&str, &str, BTreeMap<&str, String>) {
    let (method, target) = head.split(" HTTP/").next().unwrap().split_once(' ').unwrap();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let decoded = |value| percent_decode_str(value).decode_utf8_lossy().into_owned();
    (method, path, pairs.map(|(key, value)| (key, decoded(value))).collect())
}

/// Needs a zone in which the apex, its wildcard and `www` have no addresses.
async fn a_wildcard_and_its_neighbours_are_kept_apart(publisher: &Publisher) {
    let both = "192.0.2.1 192.0.2.2 2001:db8::1";
    change(publisher, WILDCARD, "", both).await.unwrap();
    assert_eq!(read(publisher, WILDCARD).await, plain(both));
    assert_eq!(read(publisher, APEX).await, plain(""));
    assert_eq!(read(publisher, WWW).await, plain(""), "a wildcard's records are not the name's");
    change(publisher, APEX, "", "192.0.2.1").await.unwrap();
    // The last address of a family goes.
    change(publisher, WILDCARD, both, "192.0.2.2").await.unwrap();
    assert_eq!(read(publisher, WILDCARD).await, plain("192.0.2.2"));
    assert_eq!(read(publisher, APEX).await, plain("192.0.2.1"));
}

/// Needs a zone in which `www` has the address 192.0.2.1 with a TTL of one hour, and `blog` is a
/// CNAME of `pages.example.net`.
async fn only_the_records_that_were_read_are_changed(publisher: &Publisher) {
    let slow = AddressRecords { has_other_ttl: true, ..plain("192.0.2.1") };
    for stale in ["", "192.0.2.1 192.0.2.2"] {
        let error = change(publisher, WWW, stale, "192.0.2.2").await.unwrap_err();
        assert_eq!(error.to_string(), "the records have changed since they were read");
    }
    assert_eq!(read(publisher, WWW).await, slow);
    change(publisher, WWW, "192.0.2.1", "192.0.2.1").await.unwrap();
    assert_eq!(read(publisher, WWW).await, plain("192.0.2.1"));

    let blog = "blog.example.test";
    change(publisher, blog, "", "192.0.2.1").await.unwrap_err();
    assert_eq!(foreign(publisher, blog).await, ["CNAME pages.example.net"]);
}

#[tokio::test]
async fn a_program_is_not_asked_for_addresses() {
    let dir = tempfile::tempdir().unwrap();
    let context = jaco_dns_providers::PublisherContext {
        resolvers: jaco_dns_providers::Resolvers::Listed(Vec::new()),
        roots: None,
        api_origin: None,
        clock: jaco_kit::Clock::new(),
    };
    let program = crate::hooks::script(dir.path(), "exit 0");
    let publisher = Publisher::new(&program, None, &context).unwrap();
    let error = change(&publisher, WWW, "", "192.0.2.1").await.unwrap_err();
    assert!(error.to_string().contains("cloudflare, route53 or rfc2136"), "{error}");
}
