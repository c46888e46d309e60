//! Derives the configuration of the ACME core and its driver from this node's file and from the
//! settings of the cluster. The entry uses the same DNS providers.

use crate::config::{AccountBinding, Config, SecretValue, files};
use crate::network_setup::forwarders;
use crate::secret_settings::OpenedSettings;
use jaco_acme_core::Settings;
use jaco_kit::Clock;
use jaco_model::NodeId;
use jaco_model::entity::SecretKey;
use jaco_model::spec::{DnsProvider, SecretText};
use jaco_reports::shown_settings;
use jaco_state::State;

/// The values that ACME has on this node.
#[derive(Clone)]
pub(crate) struct AcmeSetup {
    pub(crate) driver: jaco_acme::Config,
    config: Config,
    me: NodeId,
    seed: u64,
}

impl AcmeSetup {
    /// Reads the files that the configuration names.
    pub(crate) fn load(config: &Config, clock: Clock, me: NodeId, seed: u64) -> AcmeSetup {
        let forwarders = forwarders(&config.dns.forwarders);
        let driver = jaco_acme::Config {
            roots: Some(config.acme_ca_root.clone()).filter(|path| !path.as_os_str().is_empty()),
            resolvers: jaco_dns_providers::Resolvers::configured_or_system(forwarders),
            providers: config.acme_dns.iter().map(with_secret).collect(),
            binding: binding(&config.acme_eab),
            ..jaco_acme::Config::new(clock)
        };
        AcmeSetup { driver, config: config.clone(), me, seed }
    }

    /// Returns these values with those of the cluster in their place.
    pub(crate) fn overridden(&self, state: &State, opened: &OpenedSettings) -> AcmeSetup {
        let mut setup = self.clone();
        setup.config.apply_acme_settings(&shown_settings(state));
        let driver = &mut setup.driver;
        for (key, record) in &state.secret_settings {
            match (SecretKey::parse(key), opened.value_of(record)) {
                (_, Err(error)) => _ = driver.unopened.insert(key.clone(), error),
                (Some(SecretKey::Provider(name)), Ok(SecretValue::Provider(provider, secret))) => {
                    driver.providers.insert(name.to_owned(), (provider, secret));
                }
                (_, Ok(SecretValue::Binding { key_id, key })) => {
                    driver.binding = Some(jaco_acme::AccountBinding { key_id, key: Some(key) });
                }
                (_, Ok(SecretValue::Root(pem))) => driver.stored_roots = Some(pem),
                (
                    _,
                    Ok(
                        SecretValue::Channel(_)
                        | SecretValue::Heartbeat(_)
                        | SecretValue::Provider(..),
                    ),
                ) => {}
            }
        }
        setup
    }

    /// Returns the settings of the core. What this node cannot open counts as present, so that an
    /// order fails with that cause.
    pub(crate) fn core(&self) -> Settings {
        let AcmeSetup { driver, config, me, seed } = self;
        let directory = Some(config.acme_ca.clone()).filter(|url| !url.is_empty());
        let providers = driver.providers.iter();
        let opened = providers.map(|(name, (provider, _))| (name.clone(), provider.propagation));
        let unopened = driver.unopened.keys().filter_map(|key| match SecretKey::parse(key)? {
            SecretKey::Provider(name) => Some((name.to_owned(), DnsProvider::PROPAGATION)),
            _ => None,
        });
        Settings {
            me: me.clone(),
            enabled: config.acme_enabled,
            directory: directory.unwrap_or_else(|| Settings::PRODUCTION.to_owned()),
            contact: config.acme_email.clone(),
            skip_staging: config.acme_skip_staging,
            has_binding: driver.binding.is_some()
                || driver.check_opened(SecretKey::Binding).is_err(),
            providers: opened.chain(unopened).map(|(name, wait)| (name, wait.std())).collect(),
            seed: *seed,
        }
    }
}

/// Returns the DNS providers for the entry's names, which are those of ACME.
pub(crate) fn entry_providers(acme: &jaco_acme::Config) -> jaco_entry::DnsProviders {
    jaco_entry::DnsProviders {
        providers: acme.providers.clone(),
        unopened: acme.unopened.clone(),
        context: acme.publisher_context(),
    }
}

/// Loads the external account binding. An unreadable key fails only when it is used.
fn binding(configured: &AccountBinding) -> Option<jaco_acme::AccountBinding> {
    let key = files::binding_key(configured)?
        .inspect_err(|error| tracing::error!(%error, "cannot read the account binding key"));
    Some(jaco_acme::AccountBinding { key_id: configured.key_id.clone(), key: key.ok() })
}

/// Loads a provider's secret file. An unreadable secret fails only when it is used.
fn with_secret(
    (name, provider): (&String, &DnsProvider),
) -> (String, (DnsProvider, Option<SecretText>)) {
    let secret = files::provider_secret(provider).transpose().inspect_err(|error| {
        tracing::error!(provider = %name, %error, "cannot read the secret of a DNS provider");
    });
    (name.clone(), (provider.clone(), secret.ok().flatten()))
}
