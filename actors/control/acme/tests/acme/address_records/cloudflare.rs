//! Tests of address records against a mock of Cloudflare's documented API.

use super::{WWW, change, foreign, plain, read, request_line};
use crate::cloud_providers::{Response, TOKEN, publisher_of_mock};
use jaco_dns_providers::Publisher;
use jaco_model::spec::DnsMethod;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

const RECORDS: &str = "/client/v4/zones/z1/dns_records";
/// Records on a page. A server may list fewer than a client asks for.
const PAGE: usize = 2;

#[derive(Default)]
struct Zone {
    records: Vec<Value>,
    n_created: usize,
    /// The methods of the requests that have changed a record.
    writes: Vec<String>,
    /// A method whose requests get this response.
    failure: Option<(&'static str, Response)>,
}

impl Zone {
    fn respond(&mut self, head: &str, body: &str) -> Response {
        let (method, path, query) = request_line(head);
        if let Some((failing, response)) = &self.failure
            && *failing == method
        {
            return response.clone();
        }
        if path == "/client/v4/zones" {
            return match query["name"].as_str() {
                "example.test" => success(json!([{"id": "z1", "status": "active"}])),
                name if name.contains('*') => failure("400 Bad Request", 1002, "Invalid domain"),
                _ => success(json!([])),
            };
        }
        let id = path.strip_prefix(RECORDS).unwrap().trim_start_matches('/');
        if method == "GET" {
            return self.list(&query["name"], query["page"].parse().unwrap());
        }
        self.writes.push(method.to_owned());
        let fields: Value = serde_json::from_str(body).unwrap_or_default();
        if method == "POST" {
            return success(self.create(fields));
        }
        let index = self.records.iter().position(|record| record["id"] == id).unwrap();
        if method == "DELETE" {
            self.records.remove(index);
            return success(json!({"id": id}));
        }
        assert_eq!(method, "PATCH");
        let record = self.records[index].as_object_mut().unwrap();
        record.extend(fields.as_object().unwrap().clone());
        success(self.records[index].clone())
    }

    fn list(&self, name: &str, page: usize) -> Response {
        let named = Vec::from_iter(self.records.iter().filter(|record| record["name"] == name));
        let result = named.chunks(PAGE).nth(page - 1).unwrap_or_default();
        let pages = json!({"page": page, "total_pages": named.len().div_ceil(PAGE)});
        ("200 OK", json!({"success": true, "result": result, "result_info": pages}).to_string())
    }

    fn create(&mut self, mut record: Value) -> Value {
        assert_eq!(record["type"] == "AAAA", record["content"].as_str().unwrap().contains(':'));
        self.n_created += 1;
        record["id"] = json!(format!("r{}", self.n_created));
        if record["proxied"] == true {
            record["ttl"] = json!(1);
        }
        self.records.push(record.clone());
        record
    }
}

fn success(result: Value) -> Response {
    ("200 OK", json!({"success": true, "errors": [], "result": result}).to_string())
}

fn failure(status: &'static str, code: u32, message: &str) -> Response {
    let errors = json!([{"code": code, "message": message}]);
    (status, json!({"success": false, "errors": errors, "result": null}).to_string())
}

/// Serves a zone with records of the form `LABEL TTL TYPE CONTENT`. The TTL may be `proxied`.
fn start(records: &[&str]) -> (Publisher, Arc<Mutex<Zone>>) {
    let mut zone = Zone::default();
    for record in records {
        let words = Vec::from_iter(record.split(' '));
        zone.create(json!({
            "name": format!("{}.example.test", words[0]), "ttl": words[1].parse().unwrap_or(1),
            "proxied": words[1] == "proxied", "type": words[2], "content": words[3],
        }));
    }
    let zone = Arc::new(Mutex::new(zone));
    let served = zone.clone();
    let respond = move |head: &str, body: &str| served.lock().unwrap().respond(head, body);
    let method = DnsMethod::Cloudflare { token_secret: "token".to_owned() };
    (publisher_of_mock(method, TOKEN, respond).unwrap(), zone)
}

#[tokio::test]
async fn a_wildcard_and_its_neighbours_are_kept_apart() {
    super::a_wildcard_and_its_neighbours_are_kept_apart(&start(&[]).0).await;
}

#[tokio::test]
async fn only_the_records_that_were_read_are_changed() {
    let (client, _) = start(&["www 3600 A 192.0.2.1", "blog 1 CNAME pages.example.net"]);
    super::only_the_records_that_were_read_are_changed(&client).await;
}

#[tokio::test]
async fn all_pages_are_read_and_other_types_stay() {
    let (client, zone) = start(&[
        "www 60 TXT 192.0.2.7",
        "www 60 MX mail.example.test",
        "www 60 A 192.0.2.1",
        "www 60 TXT two",
        "www 60 AAAA 2001:0db8:0:0:0:0:0:1",
    ]);
    assert_eq!(read(&client, WWW).await, plain("192.0.2.1 2001:db8::1"));
    change(&client, WWW, "192.0.2.1 2001:db8::1", "192.0.2.2").await.unwrap();
    let zone = zone.lock().unwrap();
    assert_eq!(zone.writes, ["POST", "DELETE", "DELETE"]);
    let types = Vec::from_iter(zone.records.iter().map(|record| &record["type"]));
    assert_eq!(types, ["TXT", "MX", "TXT", "A"]);
}

#[tokio::test]
async fn a_proxied_name_stays_proxied() {
    let (client, zone) = start(&["www proxied A 192.0.2.1", "www 60 A 192.0.2.2"]);
    let before = "192.0.2.1 192.0.2.2";
    assert_eq!(read(&client, WWW).await, plain(before), "its TTL cannot be changed");
    change(&client, WWW, before, "192.0.2.2 2001:db8::3").await.unwrap();
    let zone = zone.lock().unwrap();
    assert_eq!(Vec::from_iter(zone.records.iter().map(|record| &record["proxied"])), [true, true]);
}

#[tokio::test]
async fn a_failure_is_reported_and_deletes_nothing() {
    let (client, zone) = start(&["www 60 A 192.0.2.1"]);
    let throttled = failure("429 Too Many Requests", 971, "Please wait");
    for (method, response, text) in [
        ("GET", throttled.clone(), "429 Too Many Requests: Please wait"),
        ("GET", ("200 OK", "<html>".to_owned()), "200 OK"),
        ("POST", throttled, "429 Too Many Requests: Please wait"),
        ("POST", failure("403 Forbidden", 10_000, "Authentication error"), "Authentication error"),
        ("POST", ("502 Bad Gateway", "<html>".to_owned()), "502 Bad Gateway"),
    ] {
        zone.lock().unwrap().failure = Some((method, response));
        let error = change(&client, WWW, "192.0.2.1", "192.0.2.2").await.unwrap_err().to_string();
        assert!(error.ends_with(text), "{error}");
        assert!(zone.lock().unwrap().writes.is_empty());
    }
    assert!(foreign(&client, WWW).await.is_empty());
    let error = client.read_addresses("*.other.test").await.unwrap_err().to_string();
    assert!(error.contains("has no zone for *.other.test"), "{error}");
}
