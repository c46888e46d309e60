//! Tests of the address and CAA checks before an order.

use crate::pebble::Pebble;
use crate::rfc2136::block_on;
use jaco_acme::{addresses, caa_identities, check_caa};
use jaco_acme_core::{CaaRequest, PreflightCause, PreflightFailure};
use jaco_dns_providers::Resolvers;
use jaco_lab::{MockDns, PebbleOptions, loopback};
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr};

const DOMAIN: &str = "shop.example.test";

struct World {
    names: MockDns,
    identities: Vec<String>,
    _dir: tempfile::TempDir,
}

impl World {
    fn new() -> World {
        let dir = tempfile::tempdir().unwrap();
        let names = MockDns::start_here(loopback(), None, &dir.path().join("log")).unwrap();
        World { names, identities: vec!["ca.example".to_owned()], _dir: dir }
    }

    fn caa(&self, host: &str, tag: &str, value: &str) {
        let policies = json!([{ "tag": tag, "value": value }]);
        self.names
            .post("add-caa", &json!({ "host": format!("{host}."), "policies": policies }))
            .unwrap();
    }

    fn check(&self, domain: &str, method: &str) -> Result<(), PreflightFailure> {
        self.check_with(vec![self.names.server()], domain, method)
    }

    fn check_with(
        &self,
        servers: Vec<SocketAddr>,
        domain: &str,
        method: &str,
    ) -> Result<(), PreflightFailure> {
        let account = Some("https://ca.example/acct/1");
        let is_wildcard = domain.starts_with("*.");
        let request = CaaRequest { is_wildcard, identities: &self.identities, account, method };
        let resolvers = Resolvers::Listed(servers);
        if method == "http-01" {
            block_on(addresses(&resolvers, domain))?;
        }
        block_on(check_caa(&resolvers, domain, &request))
    }

    fn rejection(&self, domain: &str, method: &str, cause: PreflightCause) -> String {
        let failure = self.check(domain, method).unwrap_err();
        assert_eq!(failure.cause, cause, "{failure}");
        failure.detail
    }
}

#[test]
fn a_domain_needs_an_address() {
    let world = World::new();
    let detail = world.rejection(DOMAIN, "http-01", PreflightCause::NoAddress);
    assert!(detail.contains("shop.example.test does not resolve"), "{detail}");
    // DNS-01 needs no address.
    assert_eq!(world.check(DOMAIN, "dns-01"), Ok(()));
    let six = json!({ "host": format!("{DOMAIN}."), "addresses": ["2001:db8::1"] });
    world.names.post("add-aaaa", &six).unwrap();
    assert_eq!(world.check(DOMAIN, "http-01"), Ok(()));
    world.names.resolve("other.test", &[Ipv4Addr::new(192, 0, 2, 1)]).unwrap();
    assert_eq!(world.check("other.test", "http-01"), Ok(()));
}

/// `jaco why` resolves names this way.
#[test]
fn a_name_that_only_the_forwarders_know_resolves() {
    let world = World::new();
    let address = Ipv4Addr::new(192, 0, 2, 1);
    world.names.resolve("inside.test", &[address]).unwrap();
    let forwarders = Resolvers::configured_or_system(vec![world.names.server()]);
    assert_eq!(block_on(forwarders.resolve("inside.test")), Ok([address.into()].into()));
    assert_eq!(block_on(forwarders.resolve("nowhere.test")), Ok([].into()));
    assert!(block_on(forwarders.resolve("no name")).is_err());
}

#[test]
fn caa_lookup_checks_parent_domains() {
    let world = World::new();
    world.caa("test", "issue", ";");
    let detail = world.rejection(DOMAIN, "dns-01", PreflightCause::CaaForbids);
    assert!(detail.contains("CAA records of test forbid"), "{detail}");
    world.caa("example.test", "issue", "ca.example");
    assert_eq!(world.check(DOMAIN, "dns-01"), Ok(()));
    world.caa("shop.example.test", "issue", "other.example");
    let detail = world.rejection(DOMAIN, "dns-01", PreflightCause::CaaForbids);
    assert!(detail.contains("only other.example may issue, not ca.example"), "{detail}");
    assert_eq!(world.check("*.example.test", "dns-01"), Ok(()));
    world.caa("example.test", "issuewild", ";");
    world.rejection("*.example.test", "dns-01", PreflightCause::CaaForbids);
}

#[test]
fn caa_account_and_method_restrictions_apply() {
    let world = World::new();
    world.caa("example.test", "issue", "ca.example; accounturi=https://ca.example/acct/2");
    let detail = world.rejection(DOMAIN, "dns-01", PreflightCause::CaaForbids);
    assert!(detail.contains("acct/2"), "{detail}");
    world.caa("shop.example.test", "issue", "ca.example; validationmethods=dns-01");
    assert_eq!(world.check(DOMAIN, "dns-01"), Ok(()));
}

#[test]
fn lookup_errors_have_their_own_causes() {
    let world = World::new();
    world.names.post("set-servfail", &json!({ "host": "example.test." })).unwrap();
    let detail = world.rejection(DOMAIN, "dns-01", PreflightCause::CaaUnknown);
    assert!(detail.contains("SERVFAIL when asked for CAA of example.test"), "{detail}");
    world.names.post("set-servfail", &json!({ "host": format!("{DOMAIN}.") })).unwrap();
    let detail = world.rejection(DOMAIN, "http-01", PreflightCause::AddressUnknown);
    assert!(detail.contains("SERVFAIL"), "{detail}");
    let error = world.check_with(Vec::new(), DOMAIN, "http-01").unwrap_err();
    assert!(error.cause.is_transient() && error.detail.contains("no name server"), "{error}");
    // The second resolver is used if the first does not answer.
    world.names.post("clear-servfail", &json!({ "host": "example.test." })).unwrap();
    world.names.post("clear-servfail", &json!({ "host": format!("{DOMAIN}.") })).unwrap();
    let servers = vec![SocketAddr::new(loopback().into(), 53), world.names.server()];
    assert_eq!(world.check_with(servers, DOMAIN, "dns-01"), Ok(()));
}

#[test]
fn caa_identities_come_from_the_directory() {
    let pebble = Pebble::start_with(PebbleOptions::default());
    let directory = pebble.directory();
    let client = jaco_https::client(Some(&pebble.roots())).unwrap();
    let identities = block_on(caa_identities(&directory, &client));
    assert_eq!(identities, Ok(vec!["pebble.letsencrypt.org".to_owned()]));
    let nothing = format!("{directory}/nothing");
    let error = block_on(caa_identities(&nothing, &client)).unwrap_err();
    assert!(error.contains("404"), "{error}");
    assert!(
        block_on(caa_identities(&directory, &jaco_https::client(None).unwrap())).is_err(),
        "the host does not trust the root"
    );
}
