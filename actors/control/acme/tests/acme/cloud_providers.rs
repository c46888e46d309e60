//! Tests of the Cloudflare and Route 53 providers against mocks of their documented APIs.

use crate::hooks::serve;
use crate::rfc2136::block_on;
use jaco_dns_providers::{DnsError, Publisher, PublisherContext, Resolvers};
use jaco_kit::Clock;
use jaco_model::spec::{DnsMethod, DnsProvider, SecretText};
use serde_json::{Value, json};
use std::assert_matches;
use std::sync::{Arc, Mutex};

const NAME: &str = "_acme-challenge.shop.example.test";
pub(crate) const TOKEN: &str = "letmein\n";
pub(crate) const CREDENTIALS: &str =
    "[default]\naws_access_key_id = letmein\naws_secret_access_key = hush\n";

pub(crate) type Response = (&'static str, String);
/// A mock API. It gets the TXT values of [`NAME`] and the head and body of a request.
type Api = fn(&mut Vec<String>, &str, &str) -> Response;

struct Mock {
    publisher: Publisher,
    values: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    fn start(method: DnsMethod, secret: &str, api: Api) -> Result<Mock, DnsError> {
        let values = Arc::new(Mutex::new(Vec::new()));
        let shared = values.clone();
        let respond = move |head: &str, body: &str| api(&mut shared.lock().unwrap(), head, body);
        Ok(Mock { publisher: publisher_of_mock(method, secret, respond)?, values })
    }

    fn cloudflare(secret: &str) -> Result<Mock, DnsError> {
        Mock::start(DnsMethod::Cloudflare { token_secret: "token".to_owned() }, secret, cloudflare)
    }

    fn route53(secret: &str, zone_id: Option<&str>, api: Api) -> Result<Mock, DnsError> {
        let credentials_secret = "key".to_owned();
        let zone_id = zone_id.map(str::to_owned);
        Mock::start(DnsMethod::Route53 { credentials_secret, zone_id }, secret, api)
    }

    fn values(&self) -> Vec<String> {
        let mut values = self.values.lock().unwrap().clone();
        values.sort();
        values
    }

    fn rejection(&self, name: &str) -> String {
        block_on(self.publisher.publish(name, "one")).unwrap_err().to_string()
    }
}

/// Serves an API on loopback, and returns a publisher that uses it.
pub(crate) fn publisher_of_mock(
    method: DnsMethod,
    secret: &str,
    respond: impl Fn(&str, &str) -> Response + Send + 'static,
) -> Result<Publisher, DnsError> {
    let dir = tempfile::tempdir().unwrap();
    let port = serve(dir.path(), respond);
    let context = PublisherContext {
        resolvers: Resolvers::Listed(Vec::new()),
        roots: Some(dir.path().join("service.pem")),
        api_origin: Some(format!("https://localhost:{port}")),
        clock: Clock::new(),
    };
    let provider = DnsProvider { follow_cname: false, ..DnsProvider::new(method) };
    Publisher::new(&provider, Some(&SecretText::new(secret)), &context)
}

pub(crate) fn between<'a>(text: &'a str, start: &str, end: &str) -> Vec<&'a str> {
    text.split(start).skip(1).map(|rest| rest.split(end).next().unwrap()).collect()
}

fn cloudflare(values: &mut Vec<String>, head: &str, body: &str) -> Response {
    let token = between(head, "authorization: Bearer ", "\r")[0];
    if token != "letmein" {
        let errors = json!([{"code": 9109, "message": format!("Invalid token {token}")}]);
        let response = json!({"success": false, "errors": errors, "result": null});
        return ("403 Forbidden", response.to_string());
    }
    let line = head.split(" HTTP/").next().unwrap().replace("/client/v4/zones", "");
    let result = match line.split_once(' ').unwrap() {
        ("GET", "?name=example.test") => {
            json!([{"id": "z0", "status": "moved"}, {"id": "z1", "status": "active"}])
        }
        ("GET", target) if target.starts_with("?name=") => json!([]),
        ("GET", target) => {
            assert!(target.starts_with(&format!("/z1/dns_records?type=TXT&name={NAME}&")));
            values
                .iter()
                .map(|value| json!({"id": value, "content": format!("\"{value}\"")}))
                .collect()
        }
        ("POST", "/z1/dns_records") => {
            let record: Value = serde_json::from_str(body).unwrap();
            assert!(record["type"] == "TXT" && record["name"] == NAME && record["ttl"] == 60);
            values.push(between(record["content"].as_str().unwrap(), "\"", "\"")[0].to_owned());
            record
        }
        _ => {
            let id = line.strip_prefix("DELETE /z1/dns_records/").unwrap();
            values.retain(|value| value != id);
            json!({"id": id})
        }
    };
    ("200 OK", json!({"success": true, "errors": [], "result": result}).to_string())
}

fn route53(values: &mut Vec<String>, head: &str, body: &str) -> Response {
    let key = between(head, "Credential=", "/")[0];
    if key != "letmein" {
        let error =
            format!("<Code>InvalidClientTokenId</Code><Message>Invalid token {key}</Message>");
        return ("403 Forbidden", format!("<ErrorResponse><Error>{error}</Error></ErrorResponse>"));
    }
    assert!(head.contains("/us-east-1/route53/aws4_request") && head.contains("x-amz-date: "));
    let line = head.split(" HTTP/").next().unwrap().replace(" /2013-04-01/", " ");
    let response = match line.as_str() {
        "GET hostedzone" => {
            zones(&[("Z0", "example.test", false), ("Z2", "shop.example.test", true)])
                + "<IsTruncated>true</IsTruncated><NextMarker>Z1</NextMarker>"
        }
        "GET hostedzone?marker=Z1" => {
            zones(&[("Z1", "shop.example.test", false), ("Z3", "example.test", false)])
        }
        "GET change/C1" => "<ChangeInfo><Status>INSYNC</Status></ChangeInfo>".to_owned(),
        "POST hostedzone/Z1/rrset/" => return change_sets(values, body),
        _ => {
            assert_eq!(line, format!("GET hostedzone/Z1/rrset?maxitems=1&name={NAME}&type=TXT"));
            if values.is_empty() {
                record_set("www.shop.example.test", &["next".to_owned()])
            } else {
                record_set(NAME, values)
            }
        }
    };
    ("200 OK", response)
}

fn zones(zones: &[(&str, &str, bool)]) -> String {
    let zones = zones.iter().map(|(id, name, is_private)| {
        format!(
            "<HostedZone>\n<Id>/hostedzone/{id}</Id><Name>{name}.</Name>\
             <Config><PrivateZone>{is_private}</PrivateZone></Config></HostedZone>"
        )
    });
    format!("<HostedZones>{}</HostedZones>", zones.collect::<String>())
}

fn record_set(name: &str, values: &[String]) -> String {
    let record =
        |value| format!("<ResourceRecord><Value>&quot;{value}&quot;</Value></ResourceRecord>");
    format!(
        "<ResourceRecordSet><Name>{name}.</Name><Type>TXT</Type><TTL>60</TTL>\
         <ResourceRecords>{}</ResourceRecords></ResourceRecordSet>",
        values.iter().map(record).collect::<String>()
    )
}

/// Applies a batch atomically. DELETE must match the set exactly; CREATE requires that none exists.
fn change_sets(values: &mut Vec<String>, body: &str) -> Response {
    let mut next = values.clone();
    for change in between(&body.replace('"', "&quot;"), "<Change>", "</Change>") {
        let named = between(change, "<Value>&quot;", "&quot;</Value>");
        let named: Vec<String> = named.into_iter().map(str::to_owned).collect();
        assert!(!named.is_empty() && change.ends_with(&record_set(NAME, &named)), "{change}");
        match between(change, "<Action>", "<")[0] {
            "DELETE" if next == named => next.clear(),
            "CREATE" if next.is_empty() => next = named,
            _ => return ("400 Bad Request", "<Code>InvalidChangeBatch</Code>".to_owned()),
        }
    }
    *values = next;
    ("200 OK", "<ChangeInfo><Id>/change/C1</Id><Status>PENDING</Status></ChangeInfo>".to_owned())
}

#[tokio::test]
async fn a_wildcard_and_its_base_share_a_name_and_calls_may_be_repeated() {
    for mock in [Mock::cloudflare(TOKEN), Mock::route53(CREDENTIALS, Some("Z1"), route53)] {
        let mock = mock.unwrap();
        let publisher = &mock.publisher;
        tokio::try_join!(publisher.publish(NAME, "base"), publisher.publish(NAME, "wild")).unwrap();
        publisher.publish(NAME, "base").await.unwrap();
        assert_eq!(mock.values(), ["base", "wild"]);
        for _ in 0..2 {
            publisher.remove(NAME, "base").await.unwrap();
            assert_eq!(mock.values(), ["wild"]);
        }
        publisher.remove(NAME, "wild").await.unwrap();
        assert!(mock.values().is_empty());
    }
}

#[test]
fn the_closest_public_zone_is_found_or_an_error_is_reported() {
    let mock = Mock::route53(CREDENTIALS, None, route53).unwrap();
    block_on(mock.publisher.publish(NAME, "one")).unwrap();
    assert_eq!(mock.values(), ["one"]);
    assert!(mock.rejection("a.example.test").contains("several zones example.test"));
    assert!(mock.rejection("a.other.test").contains("no public zone"));
    assert!(Mock::cloudflare(TOKEN).unwrap().rejection("a.other.test").contains("no zone"));
}

#[test]
fn a_concurrently_written_value_is_kept() {
    let racing: Api = |values, head, body| {
        if head.starts_with("POST") && values.is_empty() {
            values.push("foreign".to_owned());
        }
        route53(values, head, body)
    };
    let mock = Mock::route53(CREDENTIALS, Some("/hostedzone/Z1"), racing).unwrap();
    assert!(mock.rejection(NAME).contains("InvalidChangeBatch"));
    block_on(mock.publisher.publish(NAME, "one")).unwrap();
    assert_eq!(mock.values(), ["foreign", "one"]);
}

#[test]
fn wrong_credentials_are_reported_and_redacted() {
    let wrong = CREDENTIALS.replace("letmein", "hushed");
    for mock in [Mock::cloudflare("hush"), Mock::route53(&wrong, None, route53)] {
        let mock = mock.unwrap();
        let error = mock.rejection(NAME);
        assert!(error.contains("403 Forbidden") && error.ends_with("Invalid token ***"), "{error}");
        assert!(!format!("{:?}", mock.publisher).contains("hush"));
    }
    for secret in ["", "token = hush", &CREDENTIALS.repeat(2)] {
        for mock in [Mock::cloudflare(secret), Mock::route53(secret, None, route53)] {
            assert_matches!(mock.err(), Some(DnsError::Settings(error)) if !error.contains("hush"));
        }
    }
}
