//! DNS provider for Amazon Route 53.
//!
//! All values of a name form one record set, which a wildcard shares with its base domain. A change
//! is a compare-and-swap: one batch deletes the set as it was read and creates the new set. Route
//! 53 rejects the batch after a concurrent write, so no value is lost.

mod addresses;

use super::api_client::{ApiClient, encode, zone_names};
use super::sigv4::{AccessKey, Signable};
use super::{Action, DnsError, PublisherContext, TTL};
use hickory_proto::rr::RecordType;
use hyper::Method;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use jaco_kit::Clock;
use jaco_model::WallMs;
use jaco_model::spec::SecretText;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::sleep;

const ORIGIN: &str = "https://route53.amazonaws.com";
const VERSION: &str = "2013-04-01";
/// Delay before each request, because an account is limited to five requests per second.
const REQUEST_DELAY: Duration = Duration::from_millis(200);
/// Maximum number of polls of a pending change.
const POLLS: u32 = 8;
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Serialises changes, so that concurrent orders neither conflict nor exceed the rate limit.
static CHANGE_LOCK: Mutex<()> = Mutex::const_new(());

#[derive(Debug)]
pub(super) struct Route53 {
    api: ApiClient,
    key: AccessKey,
    zone_id: Option<String>,
    clock: Clock,
}

impl Route53 {
    pub(super) fn new(
        credentials: &SecretText,
        zone_id: Option<String>,
        context: &PublisherContext,
    ) -> Result<Route53, DnsError> {
        let key = AccessKey::read(credentials)?;
        let api = ApiClient::new(ORIGIN, vec![key.id.clone(), key.secret.clone()], context)?;
        Ok(Route53 { api, key, zone_id, clock: context.clock })
    }

    pub(super) async fn change(
        &self,
        action: Action,
        name: &str,
        value: &str,
    ) -> Result<(), DnsError> {
        let guard = CHANGE_LOCK.lock().await;
        let sets = self.sets_path(name).await?;
        let listed = self.get(&format!("{sets}?maxitems=1&name={}&type=TXT", encode(name))).await?;
        // The listing starts at the name, and returns the following set if the name has none.
        let set = elements(&listed, "ResourceRecordSet")
            .find(|set| is_named(set, name) && element(set, "Type") == "TXT");
        let Some(batch) = batch(set, action, name, value) else { return Ok(()) };
        let change = self.call(Method::POST, &format!("{sets}/"), batch).await?;
        drop(guard);
        if action == Action::Present {
            self.await_sync(element(&change, "Id")).await;
        }
        Ok(())
    }

    /// Returns the path of the record sets of a record's zone.
    async fn sets_path(&self, record: &str) -> Result<String, DnsError> {
        let zone = match &self.zone_id {
            Some(id) => id.clone(),
            None => self.find_zone(record).await?,
        };
        Ok(format!("/hostedzone/{}/rrset", encode(zone.trim_start_matches("/hostedzone/"))))
    }

    /// Returns the id of the closest public zone above a record.
    async fn find_zone(&self, record: &str) -> Result<String, DnsError> {
        let mut pages = String::new();
        let mut target = "/hostedzone".to_owned();
        loop {
            let page = self.get(&target).await?;
            pages.push_str(&page);
            match element(&page, "NextMarker") {
                "" => break,
                marker => target = format!("/hostedzone?marker={}", encode(marker)),
            }
        }
        for name in zone_names(record) {
            let mut zones = elements(&pages, "HostedZone")
                .filter(|zone| is_named(zone, name) && element(zone, "PrivateZone") != "true");
            let Some(zone) = zones.next() else { continue };
            if zones.next().is_some() {
                let message = format!("Route 53 has several zones {name}; name one in zone_id");
                return Err(DnsError::Settings(message));
            }
            return Ok(element(zone, "Id").to_owned());
        }
        Err(DnsError::Settings(format!("Route 53 has no public zone for {record} with this key")))
    }

    /// Waits, as a best effort, for a change to become `INSYNC`. The name servers are anycast, so
    /// the propagation check that follows may reach other locations than the CA does.
    async fn await_sync(&self, change: &str) {
        for _ in 0..POLLS {
            if self.get(change).await.is_ok_and(|response| element(&response, "Status") == "INSYNC")
            {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn get(&self, target: &str) -> Result<String, DnsError> {
        self.call(Method::GET, target, String::new()).await
    }

    async fn call(&self, method: Method, target: &str, body: String) -> Result<String, DnsError> {
        sleep(REQUEST_DELAY).await;
        let host = self.api.host();
        let target = &format!("/{VERSION}{target}");
        let signable = Signable { method: method.as_str(), host, target, body: &body };
        let (time, authorization) =
            self.key.sign("route53", &signable, WallMs(self.clock.wall().0));
        let request = self
            .api
            .request(method, target)
            .header("x-amz-date", time)
            .header(AUTHORIZATION, authorization)
            .header(CONTENT_TYPE, "application/xml");
        let (status, response) = self.api.send(request, body).await?;
        if status.is_success() {
            return Ok(response);
        }
        Err(self
            .api
            .rejection(status, elements(&response, "Code").chain(elements(&response, "Message"))))
    }
}

/// Builds the change batch that adds or removes a value; `None` if there is nothing to do.
fn batch(set: Option<&str>, action: Action, name: &str, value: &str) -> Option<String> {
    let value = format!("\"{value}\"");
    let (ours, mut values): (Vec<_>, Vec<_>) = elements(set.unwrap_or_default(), "Value")
        .partition(|known| known.replace("&quot;", "\"") == value);
    match (action, ours.is_empty()) {
        (Action::Present, true) => values.push(&value),
        (Action::Cleanup, false) => {}
        (Action::Present, false) | (Action::Cleanup, true) => return None,
    }
    let deletion = set.map(|set| change("DELETE", set)).unwrap_or_default();
    Some(request_body(&(deletion + &create(name, RecordType::TXT, &values))))
}

/// Builds the change that creates a set; nothing if it has no values.
fn create(name: &str, kind: RecordType, values: &[impl AsRef<str>]) -> String {
    if values.is_empty() {
        return String::new();
    }
    let records = values.iter().map(|value| wrap("ResourceRecord", &wrap("Value", value.as_ref())));
    let records = wrap("ResourceRecords", &records.collect::<String>());
    change("CREATE", &format!("<Name>{name}.</Name><Type>{kind}</Type><TTL>{TTL}</TTL>{records}"))
}

fn change(action: &str, set: &str) -> String {
    wrap("Change", &(wrap("Action", action) + &wrap("ResourceRecordSet", set)))
}

fn request_body(changes: &str) -> String {
    let batch = wrap("ChangeBatch", &wrap("Changes", changes));
    let root = "ChangeResourceRecordSetsRequest";
    format!("<{root} xmlns=\"{ORIGIN}/doc/{VERSION}/\">{batch}</{root}>")
}

fn is_named(xml: &str, name: &str) -> bool {
    element(xml, "Name").trim_end_matches('.') == name
}

/// Returns the still escaped contents of all elements with `tag`. No XML parser is needed: Route 53
/// uses no attributes below the root and does not nest elements with the same tag.
fn elements<'a>(mut xml: &'a str, tag: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let open = format!("<{tag}>");
    let close = format!("</{tag}>");
    std::iter::from_fn(move || {
        let (content, rest) = xml.split_once(&open)?.1.split_once(&close)?;
        xml = rest;
        Some(content.trim())
    })
}

/// Returns the first of [`elements`], or an empty string.
fn element<'a>(xml: &'a str, tag: &str) -> &'a str {
    elements(xml, tag).next().unwrap_or_default()
}

fn wrap(tag: &str, content: &str) -> String {
    format!("<{tag}>{content}</{tag}>")
}
