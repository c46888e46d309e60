//! DNS providers, which publish, check and remove the TXT records of DNS-01 (RFC 8555 §8.4).
//!
//! A [`Publisher`] implements a [`DnsProvider`]. Publishing and removing are idempotent, so any
//! node may repeat them. `addresses.rs` adds the A and AAAA records of the entry.

mod addresses;
mod api_client;
mod cloudflare;
mod exec;
mod rfc2136;
mod route53;
mod sigv4;
mod webhook;
mod zone_lookup;

use super::dns_client::{self, LookupError, Resolvers};
use cloudflare::Cloudflare;
use exec::Exec;
use hickory_proto::rr::{Name, RData, RecordType};
use jaco_kit::Clock;
use jaco_model::spec::{DnsMethod, DnsProvider, SecretText};
use rfc2136::Rfc2136;
use route53::Route53;
use std::path::PathBuf;
use webhook::Webhook;

/// TTL of all records in seconds.
const TTL: u32 = 60;

/// Node-wide settings that all publishers use.
#[derive(Clone, Debug)]
pub struct PublisherContext {
    /// The resolvers for providers that configure none.
    pub resolvers: Resolvers,
    /// PEM root certificates for webhooks and APIs; `None` uses the host's trust store.
    pub roots: Option<PathBuf>,
    /// Overrides the API endpoint of Cloudflare and Route 53, as `https://HOST:PORT`.
    pub api_origin: Option<String>,
    /// Supplies the timestamps of signatures.
    pub clock: Clock,
}

/// An error from a DNS provider.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DnsError {
    /// The provider's configuration is invalid; retrying does not help.
    #[error("{0}")]
    Settings(String),
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// The provider is unreachable or timed out.
    #[error("{0}")]
    Unreachable(String),
    /// The provider rejected the change.
    #[error("{0}")]
    Rejected(String),
}

/// The propagation status of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Propagation {
    /// All authoritative servers have the record.
    Complete,
    /// At least one server lacks the record.
    Pending {
        /// Names the server and its result.
        detail: String,
    },
}

/// The client for one configured DNS provider.
#[derive(Debug)]
pub struct Publisher {
    method: Method,
    resolvers: Resolvers,
    follow_cname: bool,
}

#[derive(Debug)]
enum Method {
    Rfc2136(Box<Rfc2136>),
    Webhook(Box<Webhook>),
    Exec(Exec),
    Cloudflare(Box<Cloudflare>),
    Route53(Box<Route53>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Present,
    Cleanup,
}

impl Action {
    fn name(self) -> &'static str {
        match self {
            Action::Present => "present",
            Action::Cleanup => "cleanup",
        }
    }
}

impl Publisher {
    /// Creates a publisher from a provider and the value of its secret.
    ///
    /// # Errors
    /// `DnsError::Settings` when the provider or its secret cannot be used.
    pub fn new(
        provider: &DnsProvider,
        secret: Option<&SecretText>,
        context: &PublisherContext,
    ) -> Result<Publisher, DnsError> {
        let resolvers = if provider.resolvers.is_empty() {
            context.resolvers.clone()
        } else {
            Resolvers::Listed(provider.resolvers.clone())
        };
        let content = |name| {
            let missing = || DnsError::Settings(format!("the secret {name} is missing"));
            secret.map(without_comments).ok_or_else(missing)
        };
        let method = match &provider.method {
            DnsMethod::Rfc2136 { server, zone, key_name, algorithm, .. } => {
                let missing = || DnsError::Settings(format!("the key {key_name} is missing"));
                let secret = without_comments(secret.ok_or_else(missing)?);
                let zone = zone.as_deref().map(dns_client::name).transpose()?;
                let key = rfc2136::signer(key_name, *algorithm, &secret)?;
                let server = server.clone();
                Method::Rfc2136(Box::new(Rfc2136 { server, zone, key, clock: context.clock }))
            }
            DnsMethod::Webhook { url, .. } => {
                let roots = context.roots.as_deref();
                Method::Webhook(Box::new(Webhook::new(url, secret, roots)?))
            }
            DnsMethod::Exec { command } => Method::Exec(Exec::new(command)?),
            DnsMethod::Cloudflare { token_secret } => {
                Method::Cloudflare(Box::new(Cloudflare::new(&content(token_secret)?, context)?))
            }
            DnsMethod::Route53 { credentials_secret, zone_id } => {
                let credentials = content(credentials_secret)?;
                Method::Route53(Box::new(Route53::new(&credentials, zone_id.clone(), context)?))
            }
        };
        Ok(Publisher { method, resolvers, follow_cname: provider.follow_cname })
    }

    /// Adds a TXT record and keeps the name's other records.
    ///
    /// # Errors
    /// Fails if the provider does not confirm the change, which may still have been made.
    pub async fn publish(&self, name: &str, value: &str) -> Result<(), DnsError> {
        self.change(Action::Present, name, value).await
    }

    /// Removes the TXT record with this value, and no other.
    ///
    /// # Errors
    /// Fails if the provider does not confirm the change, which may still have been made.
    pub async fn remove(&self, name: &str, value: &str) -> Result<(), DnsError> {
        self.change(Action::Cleanup, name, value).await
    }

    /// Checks the record on every authoritative server of the zone and on the RFC 2136 primary.
    /// Falls back to the resolvers if no server is found.
    ///
    /// # Errors
    /// Fails if the record's name or its servers cannot be looked up.
    pub async fn check_propagation(
        &self,
        name: &str,
        value: &str,
    ) -> Result<Propagation, DnsError> {
        let mut first = None;
        for name in self.record_names(name).await? {
            match self.propagation_at(&name, value).await {
                Ok(Propagation::Complete) => return Ok(Propagation::Complete),
                outcome => first = first.or(Some(outcome)),
            }
        }
        first.expect("a record has at least one name")
    }

    async fn propagation_at(&self, name: &Name, value: &str) -> Result<Propagation, DnsError> {
        let mut servers = zone_lookup::authoritative_servers(&self.resolvers, name).await?;
        if let Method::Rfc2136(updates) = &self.method {
            let primary = updates.server(&self.resolvers).await?;
            if !servers.contains(&primary) {
                servers.insert(0, primary);
            }
        }
        let recursive = servers.is_empty();
        if recursive {
            servers = self.resolvers.servers();
        }
        if servers.is_empty() {
            return Err(LookupError::NoServer.into());
        }
        for server in servers {
            let detail = match dns_client::query(server, name, RecordType::TXT, recursive).await {
                Ok(answer) if answer.answers.iter().any(|one| is_text(&one.data, value)) => {
                    continue;
                }
                Ok(_) => {
                    format!("name server {server} lacks the record at {}", dns_client::text(name))
                }
                Err(error) => error.to_string(),
            };
            return Ok(Propagation::Pending { detail });
        }
        Ok(Propagation::Complete)
    }

    async fn change(&self, action: Action, name: &str, value: &str) -> Result<(), DnsError> {
        let mut refusal = None;
        for name in self.record_names(name).await? {
            match self.change_at(action, &name, value).await {
                Err(error @ (DnsError::Settings(_) | DnsError::Rejected(_))) => {
                    refusal.get_or_insert(error);
                }
                outcome => return outcome,
            }
        }
        refusal.map_or(Ok(()), Err)
    }

    async fn change_at(&self, action: Action, name: &Name, value: &str) -> Result<(), DnsError> {
        let text = dns_client::text(name);
        match &self.method {
            Method::Rfc2136(updates) => updates.change(action, &self.resolvers, name, value).await,
            Method::Webhook(webhook) => webhook.call(action, &text, value).await,
            Method::Cloudflare(api) => api.change(action, &text, value).await,
            Method::Route53(api) => api.change(action, &text, value).await,
            Method::Exec(exec) => exec.call(action, &text, value).await,
        }
    }

    /// Returns the names at which the CA would find the record, the preferred one first.
    ///
    /// A CNAME delegates the challenge, unless it comes from a wildcard that points all names at a
    /// load balancer. Its target is then only a fallback, for a provider that cannot change the
    /// domain's own zone.
    async fn record_names(&self, name: &str) -> Result<Vec<Name>, DnsError> {
        let name = dns_client::name(name)?;
        if !self.follow_cname {
            return Ok(vec![name]);
        }
        let target = zone_lookup::follow_cnames(&self.resolvers, name.clone()).await;
        if target.as_ref() != Ok(&name)
            && zone_lookup::is_wildcard_alias(&self.resolvers, &name).await
        {
            return Ok([name].into_iter().chain(target).collect());
        }
        Ok(vec![target?])
    }
}

/// Returns true if `data` is a TXT record whose concatenated strings equal `value`.
fn is_text(data: &RData, value: &str) -> bool {
    matches!(data, RData::TXT(text) if text.txt_data.concat() == value.as_bytes())
}

/// Returns the lines of a secret that count. A deployment's secret arrives as its file was saved.
fn without_comments(secret: &SecretText) -> SecretText {
    let lines = jaco_text::lines(secret.reveal()).map(|(_, line)| line);
    SecretText::new(Vec::from_iter(lines).join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_text::{decode, samples};

    #[test]
    fn a_secret_means_the_same_in_each_saved_form() {
        let keys = "export AWS_ACCESS_KEY_ID=id\nexport AWS_SECRET_ACCESS_KEY='key'\n";
        for (form, bytes) in samples::commented(keys) {
            let saved = SecretText::new(jaco_text::marked(&decode(&bytes).unwrap()));
            let key = sigv4::AccessKey::read(&without_comments(&saved)).unwrap();
            assert_eq!([key.id.reveal(), key.secret.reveal()], ["id", "key"], "{form}");
        }
    }
}
