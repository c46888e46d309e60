//! DNS provider for Cloudflare (API v4). Each TXT value is a separate record with its own id.

mod addresses;

use super::api_client::{ApiClient, encode, zone_names};
use super::{Action, DnsError, PublisherContext, TTL};
use hyper::Method;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use jaco_model::spec::SecretText;
use serde_json::{Value, json};

const ORIGIN: &str = "https://api.cloudflare.com";

#[derive(Debug)]
pub(super) struct Cloudflare {
    api: ApiClient,
    token: SecretText,
}

impl Cloudflare {
    pub(super) fn new(
        token: &SecretText,
        context: &PublisherContext,
    ) -> Result<Cloudflare, DnsError> {
        let token = token.reveal().trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            let message = "the secret for Cloudflare must hold an API token and nothing else";
            return Err(DnsError::Settings(message.to_owned()));
        }
        let token = SecretText::new(token);
        Ok(Cloudflare { api: ApiClient::new(ORIGIN, vec![token.clone()], context)?, token })
    }

    pub(super) async fn change(
        &self,
        action: Action,
        name: &str,
        value: &str,
    ) -> Result<(), DnsError> {
        let records = self.records_path(name).await?;
        let query = format!("{records}?type=TXT&name={}&per_page=1000", encode(name));
        let listed = self.call(Method::GET, &query, String::new()).await?;
        let ours = items(&listed["result"])
            .find(|record| text(&record["content"]).trim_matches('"') == value);
        match (action, ours) {
            (Action::Present, None) => {
                let content = format!("\"{value}\"");
                let record = json!({"type": "TXT", "name": name, "content": content, "ttl": TTL});
                self.call(Method::POST, &records, record.to_string()).await.map(drop)
            }
            (Action::Cleanup, Some(record)) => {
                let record = format!("{records}/{}", text(&record["id"]));
                self.call(Method::DELETE, &record, String::new()).await.map(drop)
            }
            (Action::Present, Some(_)) | (Action::Cleanup, None) => Ok(()),
        }
    }

    /// Returns the path of the records of the closest zone above a record.
    async fn records_path(&self, record: &str) -> Result<String, DnsError> {
        for name in zone_names(record) {
            let query = format!("zones?name={}", encode(name));
            let zones = self.call(Method::GET, &query, String::new()).await?;
            // A zone that has moved between accounts is listed in both.
            if let Some(zone) =
                items(&zones["result"]).min_by_key(|zone| zone["status"] != "active")
            {
                return Ok(format!("zones/{}/dns_records", text(&zone["id"])));
            }
        }
        Err(DnsError::Settings(format!(
            "Cloudflare has no zone for {record} with this token; it needs Zone:Read and DNS:Edit"
        )))
    }

    /// Sends a request and returns the response, which has a `result`.
    async fn call(&self, method: Method, target: &str, body: String) -> Result<Value, DnsError> {
        let request = self
            .api
            .request(method, &format!("/client/v4/{target}"))
            .header(AUTHORIZATION, format!("Bearer {}", self.token.reveal()))
            .header(CONTENT_TYPE, "application/json");
        let (status, body) = self.api.send(request, body).await?;
        let response: Value = serde_json::from_str(&body).unwrap_or_default();
        if status.is_success() && !response["result"].is_null() {
            return Ok(response);
        }
        Err(self
            .api
            .rejection(status, items(&response["errors"]).map(|error| text(&error["message"]))))
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
