//! The configuration of the ACME driver, which can change while it runs.

use super::account_binding::AccountBinding;
use jaco_dns_providers::{PublisherContext, Resolvers};
use jaco_https::{HttpsClient, Trust};
use jaco_kit::Clock;
use jaco_model::entity::SecretKey;
use jaco_model::spec::{DnsProvider, SecretText};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Configuration of the ACME driver.
#[derive(Clone, Debug)]
pub struct Config {
    /// A file with the PEM root certificates of a private CA; `None` uses the host's trust store.
    pub roots: Option<PathBuf>,
    /// The cluster's PEM root certificates, which take the place of `roots`.
    pub stored_roots: Option<SecretText>,
    pub resolvers: Resolvers,
    /// DNS providers by name, each with the value of its secret.
    pub providers: BTreeMap<String, (DnsProvider, Option<SecretText>)>,
    /// The external account binding for new accounts, if the CA requires one.
    pub binding: Option<AccountBinding>,
    /// The error for each secret setting that this node cannot open, by key. A call that needs such
    /// a setting fails with it.
    pub unopened: BTreeMap<String, String>,
    /// Supplies the timestamps of signatures.
    pub clock: Clock,
}

impl Config {
    /// Returns the defaults: the host's trust store and resolvers, and no DNS providers.
    pub fn new(clock: Clock) -> Config {
        Config {
            roots: None,
            stored_roots: None,
            resolvers: Resolvers::configured_or_system(Vec::new()),
            providers: BTreeMap::new(),
            binding: None,
            unopened: BTreeMap::new(),
            clock,
        }
    }

    /// Returns the settings that all DNS providers share.
    pub fn publisher_context(&self) -> PublisherContext {
        let resolvers = self.resolvers.clone();
        PublisherContext { resolvers, roots: None, api_origin: None, clock: self.clock }
    }

    /// Fails if the cluster has this setting, and this node cannot open it.
    pub fn check_opened(&self, key: SecretKey<'_>) -> Result<(), String> {
        self.unopened.get(&key.to_string()).cloned().map_or(Ok(()), Err)
    }

    /// Builds a client for the CA. It blocks.
    pub fn ca_client(&self) -> Result<HttpsClient, String> {
        self.check_opened(SecretKey::Root)?;
        let trust = match &self.stored_roots {
            Some(pem) => Trust::of_content(pem.reveal().as_bytes(), "the file".as_ref())?,
            None => Trust::load(self.roots.as_deref())?,
        };
        Ok(jaco_https::client_with(trust))
    }
}
