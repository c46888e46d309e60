//! Tests of the RFC 2136 provider and the propagation check against a real name server.

use crate::knot::{KEY, KEY_NAME, Knot, OTHER_KEY, ZONE};
use jaco_dns_providers::{DnsError, Propagation, Publisher, PublisherContext, Resolvers};
use jaco_kit::Clock;
use jaco_lab::loopback;
use jaco_model::name::challenge_name;
use jaco_model::spec::{DnsMethod, DnsProvider, SecretText, TsigAlgorithm};
use std::assert_matches;
use std::net::SocketAddr;

const NAME: &str = "_acme-challenge.shop.example.test";

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(future)
}

fn context(resolver: SocketAddr) -> PublisherContext {
    let resolvers = Resolvers::Listed(vec![resolver]);
    PublisherContext { resolvers, roots: None, api_origin: None, clock: Clock::new() }
}

pub(crate) fn rfc2136_provider(server: SocketAddr, algorithm: TsigAlgorithm) -> DnsProvider {
    DnsProvider::new(DnsMethod::Rfc2136 {
        server: server.to_string(),
        zone: None,
        key_name: KEY_NAME.to_owned(),
        key_secret: "key".to_owned(),
        algorithm,
    })
}

pub(crate) fn publisher(knot: &Knot, provider: &DnsProvider, key: &str) -> Publisher {
    Publisher::new(provider, Some(&SecretText::new(key)), &context(knot.server())).unwrap()
}

pub(crate) fn has_propagated(publisher: &Publisher, name: &str, value: &str) -> bool {
    block_on(publisher.check_propagation(name, value)).unwrap() == Propagation::Complete
}

#[test]
fn a_signed_update_adds_and_removes_one_record_of_several() {
    for algorithm in TsigAlgorithm::ALL {
        let knot = Knot::start(algorithm.name());
        let publisher = publisher(&knot, &rfc2136_provider(knot.server(), algorithm), KEY);
        assert!(!has_propagated(&publisher, NAME, "one"));
        // A domain and its wildcard use the same record name, and a step may be repeated.
        for value in ["one", "two", "one"] {
            block_on(publisher.publish(NAME, value))
                .unwrap_or_else(|e| panic!("{e}: {}", knot.log()));
        }
        assert!(has_propagated(&publisher, NAME, "one") && has_propagated(&publisher, NAME, "two"));
        block_on(publisher.remove(NAME, "one")).unwrap();
        block_on(publisher.remove(NAME, "one")).unwrap();
        assert!(
            !has_propagated(&publisher, NAME, "one") && has_propagated(&publisher, NAME, "two")
        );
    }
}

#[test]
fn a_cname_is_followed_unless_disabled() {
    let knot = Knot::start("hmac-sha256");
    let provider = rfc2136_provider(knot.server(), TsigAlgorithm::HmacSha256);
    let following = publisher(&knot, &provider, KEY);
    let alias = "_acme-challenge.alias.example.test";
    let target = "_acme-challenge.target.example.test";
    block_on(following.publish(alias, "one")).unwrap();
    assert!(has_propagated(&following, alias, "one") && has_propagated(&following, target, "one"));
    let literal = DnsProvider { follow_cname: false, ..provider };
    let literal = publisher(&knot, &literal, KEY);
    // Knot ignores a record next to a CNAME and reports success.
    block_on(literal.publish(alias, "two")).unwrap();
    assert!(!has_propagated(&following, target, "two"));
}

#[test]
fn the_cname_of_a_wildcard_is_not_a_delegation() {
    let knot = Knot::start("hmac-sha256");
    let provider = rfc2136_provider(knot.server(), TsigAlgorithm::HmacSha256);
    let publisher = publisher(&knot, &provider, KEY);
    for domain in ["*.apps", "shop.apps", "*.local"] {
        let name = challenge_name(&format!("{domain}.{ZONE}"));
        assert!(!has_propagated(&publisher, &name, "one"), "{domain}");
        block_on(publisher.publish(&name, "one")).unwrap();
        assert!(has_propagated(&publisher, &name, "one"), "{domain}");
        assert!(!has_propagated(&publisher, "shop.example.test", "one"), "{domain}");
        block_on(publisher.remove(&name, "one")).unwrap();
        assert!(!has_propagated(&publisher, &name, "one"), "{domain}");
    }
}

#[test]
fn a_provider_without_the_zone_of_a_wildcard_publishes_at_its_target() {
    let knot = Knot::start("hmac-sha256");
    let name = "_acme-challenge.local.example.test";
    let dir = tempfile::tempdir().unwrap();
    let seen = dir.path().join("seen");
    let hook = format!("echo $3 >>{}; [ $3 = shop.{ZONE} ]", seen.display());
    let provider = crate::hooks::script(dir.path(), &hook);
    block_on(publisher(&knot, &provider, KEY).publish(name, "one")).unwrap();
    assert_eq!(std::fs::read_to_string(seen).unwrap(), format!("{name}\nshop.{ZONE}\n"));
}

#[test]
fn rejected_updates_are_reported() {
    let knot = Knot::start("hmac-sha256");
    let provider = rfc2136_provider(knot.server(), TsigAlgorithm::HmacSha256);
    let rejection = |provider: &DnsProvider, key: &str, name: &str| {
        let error = block_on(publisher(&knot, provider, key).publish(name, "one")).unwrap_err();
        assert_matches!(error, DnsError::Rejected(_));
        error.to_string()
    };
    let wrong = rejection(&provider, OTHER_KEY, NAME);
    assert!(wrong.contains("rejects the signature: wrong secret for key jaco"), "{wrong}");
    let stranger = DnsProvider::new(DnsMethod::Rfc2136 {
        server: knot.server().to_string(),
        zone: Some(ZONE.to_owned()),
        key_name: "stranger".to_owned(),
        key_secret: "key".to_owned(),
        algorithm: TsigAlgorithm::HmacSha256,
    });
    let unknown = rejection(&stranger, KEY, NAME);
    assert!(unknown.contains("does not know the key stranger"), "{unknown}");
    let literal = DnsProvider { follow_cname: false, ..provider };
    let elsewhere = rejection(&literal, KEY, "_acme-challenge.a.other.test");
    assert!(elsewhere.contains("has no zone for _acme-challenge.a.other.test"), "{elsewhere}");
    let stranger = DnsProvider { follow_cname: false, ..stranger };
    let odd = block_on(publisher(&knot, &stranger, KEY).publish("_acme-challenge.x.org", "one"));
    assert_matches!(odd, Err(DnsError::Settings(_)));
}

#[test]
fn an_unreachable_server_is_reported() {
    let knot = Knot::start("hmac-sha256");
    let provider =
        rfc2136_provider(SocketAddr::new(loopback().into(), 53), TsigAlgorithm::HmacSha256);
    let error = block_on(publisher(&knot, &provider, KEY).publish(NAME, "one")).unwrap_err();
    assert!(error.to_string().contains("does not answer"), "{error}");
    let server = knot.server();
    let publisher = publisher(&knot, &rfc2136_provider(server, TsigAlgorithm::HmacSha256), KEY);
    drop(knot);
    let error = block_on(publisher.publish(NAME, "one")).unwrap_err().to_string();
    assert!(error.contains(&server.to_string()) && error.contains("does not answer"), "{error}");
}

#[test]
fn a_record_is_visible_when_the_last_server_of_its_zone_shows_it() {
    let servers = [(); 2].map(|()| SocketAddr::new(loopback().into(), 53));
    let primary = Knot::start_at(servers[0], &servers, "hmac-sha256");
    let second = Knot::start_at(servers[1], &servers, "hmac-sha256");
    let of = |knot: &Knot| {
        publisher(knot, &rfc2136_provider(knot.server(), TsigAlgorithm::HmacSha256), KEY)
    };
    block_on(of(&primary).publish(NAME, "one")).unwrap();
    let seen = block_on(of(&primary).check_propagation(NAME, "one")).unwrap();
    let Propagation::Pending { detail } = seen else {
        panic!("the second server lacks the record")
    };
    assert!(detail.contains(&second.server().to_string()), "{detail}");
    block_on(of(&second).publish(NAME, "one")).unwrap();
    assert!(has_propagated(&of(&primary), NAME, "one"));
    let only_first = of(&primary);
    drop(second);
    assert!(!has_propagated(&only_first, NAME, "one"), "a silent server shows nothing");
}

#[test]
fn the_name_of_a_wildcard_is_that_of_its_parent() {
    assert_eq!(challenge_name("*.example.test"), "_acme-challenge.example.test");
    assert_eq!(challenge_name("example.test"), "_acme-challenge.example.test");
}
