//! Tests of address records against a mock of Route 53's documented API.

use super::{WWW, change, foreign, plain, read, request_line};
use crate::cloud_providers::{CREDENTIALS, Response, between, publisher_of_mock};
use jaco_dns_providers::Publisher;
use jaco_model::spec::DnsMethod;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Sets on a page. A server may list fewer than a client asks for.
const PAGE: usize = 2;

/// The name with its labels reversed, the type and the identifier: the order of a listing.
type Key = (String, String, String);

#[derive(Default)]
struct Zone {
    sets: BTreeMap<Key, String>,
    /// Runs before the next change batch, and may answer in its place.
    interruption: Option<fn(&mut Zone) -> Option<Response>>,
}

impl Zone {
    fn respond(&mut self, head: &str, body: &str) -> Response {
        let (method, path, query) = request_line(head);
        let written = between(head, "?", " ").concat();
        assert!(written.split('&').is_sorted(), "not the order of the signature: {written}");
        let parameter = |name: &str| query.get(name).map_or("", String::as_str);
        match (method, path.strip_prefix("/2013-04-01/hostedzone").unwrap()) {
            ("GET", "") => {
                let zone = "<Id>/hostedzone/Z1</Id><Name>example.test.</Name>";
                ("200 OK", format!("<HostedZones><HostedZone>{zone}</HostedZone></HostedZones>"))
            }
            ("GET", "/Z1/rrset") => {
                self.list(key(parameter("name"), parameter("type"), parameter("identifier")))
            }
            request => {
                assert_eq!(request, ("POST", "/Z1/rrset/"));
                let answer = self.interruption.take().and_then(|interrupt| interrupt(self));
                answer.unwrap_or_else(|| self.apply(body))
            }
        }
    }

    fn list(&self, start: Key) -> Response {
        let mut sets = self.sets.range(start..).map(|(_, set)| set);
        let mut page = String::from("<ResourceRecordSets>");
        for set in sets.by_ref().take(PAGE) {
            page.push_str(&format!("<ResourceRecordSet>{set}</ResourceRecordSet>"));
        }
        let next = sets.next();
        page.push_str(&format!(
            "</ResourceRecordSets><IsTruncated>{}</IsTruncated>",
            next.is_some()
        ));
        for (tag, of) in [("Name", "Name"), ("Type", "Type"), ("Identifier", "SetIdentifier")] {
            let value = next.map_or("", |set| field(set, of));
            if !value.is_empty() {
                page.push_str(&format!("<NextRecord{tag}>{value}</NextRecord{tag}>"));
            }
        }
        ("200 OK", page)
    }

    /// Applies a batch atomically. DELETE must match a set exactly, and CREATE needs a free place.
    fn apply(&mut self, batch: &str) -> Response {
        let mut sets = self.sets.clone();
        for change in between(batch, "<Change>", "</Change>") {
            let set = between(change, "<ResourceRecordSet>", "</ResourceRecordSet>")[0];
            let set = set.replace("<Name>*", "<Name>\\052");
            let is_valid = match field(change, "Action") {
                "DELETE" => sets.remove(&key_of(&set)) == Some(set),
                "CREATE" => set.contains("<Value>") && sets.insert(key_of(&set), set).is_none(),
                _ => false,
            };
            if !is_valid {
                return failure("InvalidChangeBatch", "the values provided do not match");
            }
        }
        self.sets = sets;
        (
            "200 OK",
            "<ChangeInfo><Id>/change/C1</Id><Status>PENDING</Status></ChangeInfo>".to_owned(),
        )
    }

    fn insert(&mut self, set: String) {
        self.sets.insert(key_of(&set), set);
    }
}

fn field<'a>(xml: &'a str, tag: &str) -> &'a str {
    between(xml, &format!("<{tag}>"), "<").first().copied().unwrap_or_default()
}

fn key(name: &str, kind: &str, identifier: &str) -> Key {
    let labels = Vec::from_iter(name.trim_end_matches('.').rsplit('.'));
    (labels.join(".") + ".", kind.to_owned(), identifier.to_owned())
}

fn key_of(set: &str) -> Key {
    key(field(set, "Name"), field(set, "Type"), field(set, "SetIdentifier"))
}

fn failure(code: &str, message: &str) -> Response {
    let error = format!("<Code>{code}</Code><Message>{message}</Message>");
    ("400 Bad Request", format!("<ErrorResponse><Error>{error}</Error></ErrorResponse>"))
}

fn set(label: &str, ttl: u32, kind: &str, value: &str) -> String {
    format!(
        "<Name>{label}.example.test.</Name><Type>{kind}</Type><TTL>{ttl}</TTL><ResourceRecords>\
         <ResourceRecord><Value>{value}</Value></ResourceRecord></ResourceRecords>"
    )
}

fn start(sets: Vec<String>) -> (Publisher, Arc<Mutex<Zone>>) {
    let mut zone = Zone::default();
    sets.into_iter().for_each(|set| zone.insert(set));
    let zone = Arc::new(Mutex::new(zone));
    let served = zone.clone();
    let respond = move |head: &str, body: &str| served.lock().unwrap().respond(head, body);
    let method = DnsMethod::Route53 { credentials_secret: "key".to_owned(), zone_id: None };
    (publisher_of_mock(method, CREDENTIALS, respond).unwrap(), zone)
}

#[tokio::test]
async fn a_wildcard_and_its_neighbours_are_kept_apart() {
    let (client, _) = start(vec![set("xmpp", 60, "A", "198.51.100.7")]);
    super::a_wildcard_and_its_neighbours_are_kept_apart(&client).await;
}

#[tokio::test]
async fn only_the_records_that_were_read_are_changed() {
    let sets =
        vec![set("www", 3600, "A", "192.0.2.1"), set("blog", 300, "CNAME", "pages.example.net.")];
    super::only_the_records_that_were_read_are_changed(&start(sets).0).await;
}

#[tokio::test]
async fn aliases_and_weighted_sets_on_all_pages_are_foreign() {
    let weighted = |node: u8| {
        let policy = format!("<SetIdentifier>node {node}</SetIdentifier><Weight>1</Weight><TTL>");
        set("www", 60, "A", &format!("192.0.2.{node}")).replace("<TTL>", &policy)
    };
    let alias = "<Name>www.example.test.</Name><Type>AAAA</Type><AliasTarget>\
                 <HostedZoneId>Z9</HostedZoneId><DNSName>lb.example.net.</DNSName></AliasTarget>";
    let (client, zone) = start(vec![weighted(1), weighted(2), weighted(3), alias.to_owned()]);
    let expected = [
        "A 192.0.2.1 with a routing policy",
        "A 192.0.2.2 with a routing policy",
        "A 192.0.2.3 with a routing policy",
        "AAAA alias of lb.example.net",
    ];
    assert_eq!(foreign(&client, WWW).await, expected);
    change(&client, WWW, "", "192.0.2.9").await.unwrap_err();
    assert_eq!(zone.lock().unwrap().sets.len(), 4);
}

#[tokio::test]
async fn a_batch_that_is_throttled_or_overtaken_changes_nothing() {
    let (client, zone) = start(vec![set("www", 60, "A", "192.0.2.1"), set("www", 9, "TXT", "x")]);
    zone.lock().unwrap().interruption = Some(|_| Some(failure("Throttling", "Rate exceeded")));
    let error = change(&client, WWW, "192.0.2.1", "192.0.2.2").await.unwrap_err().to_string();
    assert!(error.ends_with("400 Bad Request: Throttling: Rate exceeded"), "{error}");

    zone.lock().unwrap().interruption = Some(|zone| {
        zone.insert(set("www", 60, "A", "198.51.100.7"));
        None
    });
    let error = change(&client, WWW, "192.0.2.1", "192.0.2.2").await.unwrap_err().to_string();
    assert!(error.contains("InvalidChangeBatch"), "{error}");
    assert_eq!(read(&client, WWW).await, plain("198.51.100.7"));
}
