//! [`DnsProviders`]: performs the calls for `entry.names` with `jaco-dns-providers`.

use jaco_dns_providers::{DnsError, Publisher, PublisherContext};
use jaco_entry_core::{ProviderCall, RecordAction};
use jaco_kit::task;
use jaco_model::address_records::AddressRecords;
use jaco_model::entity::SecretKey;
use jaco_model::spec::{DnsProvider, SecretText};
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout of one call, including all of its requests.
const CALL_TIMEOUT: Duration = Duration::from_mins(1);

/// The providers in `acme_dns`.
#[derive(Debug)]
pub struct DnsProviders {
    /// The providers by name, each with the value of its secret.
    pub providers: BTreeMap<String, (DnsProvider, Option<SecretText>)>,
    /// The error for each secret setting that this node cannot open, by key.
    pub unopened: BTreeMap<String, String>,
    pub context: PublisherContext,
}

impl DnsProviders {
    /// Returns the records that the name has after the call. A call that hangs or panics fails.
    pub(crate) async fn call(&self, call: ProviderCall) -> Result<AddressRecords, String> {
        let attempt = tokio::time::timeout(CALL_TIMEOUT, task::attempt(self.perform(&call)));
        let result = match attempt.await {
            Ok(Ok(result)) => result.map_err(|error| error.to_string()),
            Ok(Err(panicked)) => Err(panicked.to_string()),
            Err(_) => Err("the provider has not finished within one minute".to_owned()),
        };
        let name = call.name;
        match (&result, call.action) {
            (Err(error), _) => tracing::warn!(name, error, "cannot keep the records of a name"),
            (Ok(_), RecordAction::Change { from, to }) => {
                tracing::info!(name, ?from, ?to, "the records of a name were changed");
            }
            (Ok(_), RecordAction::Read) => {}
        }
        result
    }

    async fn perform(&self, call: &ProviderCall) -> Result<AddressRecords, DnsError> {
        let publisher = self.publisher(&call.provider).await?;
        match &call.action {
            RecordAction::Read => publisher.read_addresses(&call.name).await,
            RecordAction::Change { from, to } => {
                publisher.change_addresses(&call.name, from, to).await?;
                Ok(AddressRecords { addresses: to.clone(), ..AddressRecords::default() })
            }
        }
    }

    /// Each call gets a new client, so that a retry cannot meet the connection that has failed.
    async fn publisher(&self, name: &str) -> Result<Publisher, DnsError> {
        if let Some(error) = self.unopened.get(&SecretKey::Provider(name).to_string()) {
            return Err(DnsError::Settings(error.clone()));
        }
        let unknown = || DnsError::Settings(format!("acme_dns has no provider {name}"));
        let (provider, secret) = self.providers.get(name).ok_or_else(unknown)?.clone();
        let context = self.context.clone();
        // It reads the trust store, which must not delay the renewals of the address.
        task::blocking(move || Publisher::new(&provider, secret.as_ref(), &context)).await
    }
}
