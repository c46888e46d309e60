//! Tests of address records by RFC 2136, against a real name server.

use super::{WILDCARD, WWW, change, foreign, plain, read};
use crate::knot::{KEY, Knot, OTHER_KEY};
use crate::rfc2136::{publisher, rfc2136_provider};
use jaco_dns_providers::Publisher;
use jaco_model::spec::TsigAlgorithm;

const TYPES: &str = "A, AAAA";

fn client(knot: &Knot, key: &str) -> Publisher {
    publisher(knot, &rfc2136_provider(knot.server(), TsigAlgorithm::HmacSha256), key)
}

#[tokio::test]
async fn a_wildcard_and_its_neighbours_are_kept_apart() {
    let knot = Knot::start_with(TYPES, "");
    super::a_wildcard_and_its_neighbours_are_kept_apart(&client(&knot, KEY)).await;
}

#[tokio::test]
async fn only_the_records_that_were_read_are_changed() {
    let knot = Knot::start_with(TYPES, "www 3600 A 192.0.2.1\nblog CNAME pages.example.net.\n");
    super::only_the_records_that_were_read_are_changed(&client(&knot, KEY)).await;
}

#[tokio::test]
async fn answers_that_a_wildcard_or_a_cname_gives_are_not_the_names_own() {
    let records = "* A 198.51.100.7\nsame A 198.51.100.7\nalias2 CNAME shop\nmail MX 10 shop\n";
    let knot = Knot::start_with(TYPES, records);
    let client = client(&knot, KEY);
    for name in ["www", "*.new", "web.apps", "web.local", "mail"] {
        let name = format!("{name}.example.test");
        assert_eq!(read(&client, &name).await, plain(""), "{name}");
        change(&client, &name, "", "192.0.2.9").await.unwrap();
        assert_eq!(read(&client, &name).await, plain("192.0.2.9"), "{name}");
    }
    assert_eq!(read(&client, "same.example.test").await, plain("198.51.100.7"));
    assert_eq!(read(&client, WILDCARD).await, plain("198.51.100.7"));
    assert_eq!(foreign(&client, "*.apps.example.test").await, ["CNAME lb.other.test"]);
    assert!(read(&client, "alias2.example.test").await.addresses.is_empty());
}

#[tokio::test]
async fn a_name_in_a_delegated_zone_is_foreign() {
    let knot = Knot::start_with(TYPES, "team NS ns.other.test.\n");
    for name in ["team.example.test", "*.team.example.test"] {
        let found = foreign(&client(&knot, KEY), name).await;
        assert_eq!(found, ["a delegation to other name servers"], "{name}");
    }
}

#[tokio::test]
async fn eight_nodes_with_both_families_fit_one_update() {
    let knot = Knot::start_with(TYPES, "");
    let client = client(&knot, KEY);
    let nodes = |first: u8| -> String {
        (first..first + 8).map(|node| format!("192.0.2.{node} 2001:db8::{node} ")).collect()
    };
    let all = nodes(1) + &nodes(11);
    for (from, to) in [(String::new(), nodes(1)), (nodes(1), all.clone()), (all, nodes(11))] {
        change(&client, WWW, &from, &to).await.unwrap();
        assert_eq!(read(&client, WWW).await, plain(&to));
    }
}

#[tokio::test]
async fn a_key_that_is_wrong_or_only_for_challenges_is_reported() {
    let knot = Knot::start_with("TXT", "");
    let error = client(&knot, OTHER_KEY).read_addresses(WWW).await.unwrap_err().to_string();
    assert!(error.contains("wrong secret for key jaco"), "{error}");
    let error = change(&client(&knot, KEY), WWW, "", "192.0.2.1").await.unwrap_err().to_string();
    assert!(error.ends_with("the key must be allowed to change A and AAAA records"), "{error}");
}
