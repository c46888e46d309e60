//! Opens the cluster's secret settings from the content store, and checks new ones.
//!
//! The values stay in memory, because a node must send an alert also while its disk hangs.

use crate::config::SecretValue;
use futures_util::future::join_all;
use jaco_content::Store;
use jaco_dns_providers::Publisher;
use jaco_kit::Clock;
use jaco_model::entity::{SecretSetting, SettingText};
use jaco_model::{ContentId, ErrorCode, Fault};
use jaco_state::State;
use std::collections::BTreeMap;

/// The outcome of this node's last attempt to open each secret setting, by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OpenedSettings(BTreeMap<String, (ContentId, Outcome)>);

/// The error is a sentence that names the node and the key.
type Outcome = Result<SecretValue, String>;

impl OpenedSettings {
    /// Returns the outcomes for the settings of `state`. It reads only those that are not open yet.
    pub(crate) async fn update(&self, state: &State, store: &Store, host: &str) -> OpenedSettings {
        let attempts = state.secret_settings.iter().map(|(key, record)| async move {
            let outcome = match self.outcome_of(record) {
                Some(Ok(value)) => Ok(value.clone()),
                _ => open(store, record).await.map_err(|fault| {
                    format!("{host} cannot open the cluster's {key}: {}", fault.message)
                }),
            };
            if let Err(error) = &outcome
                && self.outcome_of(record) != Some(&outcome)
            {
                tracing::error!(error, "cannot open a setting of the cluster");
            }
            (key.clone(), (record.content.clone(), outcome))
        });
        OpenedSettings(join_all(attempts).await.into_iter().collect())
    }

    /// Returns true if there is an outcome for each setting of `state`, and for no other.
    pub(crate) fn is_for(&self, state: &State) -> bool {
        let mut records = state.secret_settings.values();
        self.0.len() == state.secret_settings.len()
            && records.all(|record| self.outcome_of(record).is_some())
    }

    pub(crate) fn value_of(&self, record: &SecretSetting) -> Outcome {
        let pending = || Err(format!("the cluster's {} is not open on this node yet", record.key));
        self.outcome_of(record).cloned().unwrap_or_else(pending)
    }

    pub(crate) fn errors(&self) -> Vec<String> {
        self.0.values().filter_map(|(_, outcome)| outcome.as_ref().err().cloned()).collect()
    }

    fn outcome_of(&self, record: &SecretSetting) -> Option<&Outcome> {
        let (content, outcome) = self.0.get(&record.key)?;
        (*content == record.content).then_some(outcome)
    }
}

async fn open(store: &Store, record: &SecretSetting) -> Result<SecretValue, Fault> {
    let bytes = store.read(record.content.clone(), usize::MAX).await?;
    let malformed = || Fault::new(ErrorCode::StorageFailed, "its content is not a setting");
    SecretValue::parse(&record.key, &SettingText::decode(&bytes).ok_or_else(malformed)?)
}

/// Does what the user of a new setting does before it connects, and returns the type. It blocks.
pub(crate) fn check(key: &str, text: &SettingText, clock: Clock) -> Result<&'static str, Fault> {
    let value = SecretValue::parse(key, text)?;
    let type_name = value.type_name();
    let acme = jaco_acme::Config::new(clock);
    let outcome = match value {
        SecretValue::Channel(channel) => jaco_notify::check_files(&channel),
        SecretValue::Heartbeat(endpoint) => jaco_notify::check_heartbeat(&endpoint),
        SecretValue::Provider(provider, secret) => {
            let publisher = Publisher::new(&provider, secret.as_ref(), &acme.publisher_context());
            publisher.map(drop).map_err(|error| error.to_string())
        }
        SecretValue::Binding { key_id, key } => {
            let is_valid = jaco_acme::AccountBinding { key_id, key: Some(key) }.has_valid_key();
            if is_valid { Ok(()) } else { Err("hmac_key_file: expected base64url".to_owned()) }
        }
        SecretValue::Root(pem) => {
            jaco_acme::Config { stored_roots: Some(pem), ..acme }.ca_client().map(drop)
        }
    };
    outcome.map(|()| type_name).map_err(|cause| {
        let fault = Fault::new(ErrorCode::ValidationFailed, format!("{key}: {cause}"));
        fault.with("field", key).with("reason", "format")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acme_setup::AcmeSetup;
    use crate::config::{load_text, pack_setting};
    use crate::hub::StatusChannels;
    use jaco_model::WallMs;
    use jaco_model::entity::SecretKey;
    use std::sync::Arc;

    #[test]
    fn a_file_with_the_wrong_content_is_refused_and_not_quoted() {
        for (key, value) in [
            ("notify.a", "{type: slack, url_file: f}"),
            ("notify.a", "{type: slack, url: http://localhost, headers_file: f}"),
            ("notify.a", "{type: slack, url: https://localhost, ca_file: f}"),
            ("heartbeat", "{url_file: f}"),
            ("heartbeat", "{url: http://localhost, headers_file: f}"),
            ("acme_dns.a", "{type: rfc2136, server: localhost, key_name: a, key_file: f}"),
            ("acme_dns.a", "{type: route53, credentials_file: f}"),
            ("acme_eab", "{key_id: hush, hmac_key_file: f}"),
            ("acme_ca_root", "f"),
        ] {
            let text = pack_setting(key, value, &|_| Ok(b"hush, hush!".to_vec())).unwrap();
            let fault = check(key, &text, Clock::new()).unwrap_err();
            assert_eq!(fault.detail("field"), Some(key), "{fault}");
            assert!(!fault.message.contains("hush"), "{fault}");
        }
    }

    #[tokio::test]
    async fn the_file_is_no_substitute_for_a_setting_that_does_not_open() {
        let mut state = State::default();
        let mut opened = OpenedSettings::default();
        for key in ["notify.ops", "acme_dns.zone", "acme_eab", "acme_ca_root"] {
            let content = ContentId::new(key);
            opened.0.insert(key.to_owned(), (content.clone(), Err("lost".to_owned())));
            let type_name = "webhook".to_owned();
            let record = SecretSetting {
                key: key.into(),
                type_name,
                content,
                updated_at: WallMs(0),
                failure: None,
            };
            state.secret_settings.insert(key.to_owned(), Arc::new(record));
        }
        let text = "notify: {ops: {type: slack, url_file: /absent}}";
        let config = load_text(text, "f").unwrap().config;
        let own = AcmeSetup::load(&config, Clock::new(), "n1".into(), 0);
        let acme = own.overridden(&state, &opened);
        assert_eq!(acme.driver.ca_client().unwrap_err(), "lost");
        assert_eq!(acme.driver.check_opened(SecretKey::Provider("zone")).unwrap_err(), "lost");
        assert!(acme.core().has_binding && acme.core().providers.contains_key("zone"));

        let channels = StatusChannels::default();
        channels.notify.send_replace(config.notify);
        channels.state.send_replace(Arc::new(state));
        channels.secret_settings.send_replace(opened);
        let results = channels.test_channels(None, WallMs(0)).await;
        let errors = Vec::from_iter(results.iter().map(|result| result.error.as_deref()));
        assert_eq!(errors, [Some("lost")]);
    }
}
