//! The settings of the cluster whose values are in the content store, and not in the state.

use crate::spec::SecretText;
use crate::{ContentId, WallMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The record of an alert channel, the heartbeat, a DNS provider, the account binding or the root of
/// the ACME CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretSetting {
    /// The text of a [`SecretKey`].
    pub key: String,
    /// The `type` of a channel or provider, or else `url`, `binding` or `certificate`.
    pub type_name: String,
    /// A [`SettingText`], as JSON.
    pub content: ContentId,
    pub updated_at: WallMs,
    /// Only for the heartbeat: the reason why the last call with this value has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl SecretSetting {
    /// The most channels of a cluster, and the most providers.
    pub const PER_KIND_MAX: usize = 32;
    /// The largest value together with its files, in bytes.
    pub const BYTES_MAX: usize = 512 << 10;

    /// Returns true for a provider that can keep the records of `entry.names`.
    pub fn keeps_addresses(&self) -> bool {
        matches!(self.type_name.as_str(), "cloudflare" | "route53" | "rfc2136")
    }
}

/// The key of a secret setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretKey<'a> {
    /// `notify.NAME`.
    Channel(&'a str),
    /// `heartbeat`.
    Heartbeat,
    /// `acme_dns.NAME`.
    Provider(&'a str),
    /// `acme_eab`.
    Binding,
    /// `acme_ca_root`.
    Root,
}

impl<'a> SecretKey<'a> {
    /// Returns `None` for any other key. The name is not checked.
    pub fn parse(key: &'a str) -> Option<SecretKey<'a>> {
        match key.split_once('.') {
            Some(("notify", name)) => Some(SecretKey::Channel(name)),
            Some(("acme_dns", name)) => Some(SecretKey::Provider(name)),
            None if key == "heartbeat" => Some(SecretKey::Heartbeat),
            None if key == "acme_eab" => Some(SecretKey::Binding),
            None if key == "acme_ca_root" => Some(SecretKey::Root),
            _ => None,
        }
    }

    /// Returns the key without the name.
    pub const fn section(self) -> &'static str {
        match self {
            SecretKey::Channel(_) => "notify",
            SecretKey::Heartbeat => "heartbeat",
            SecretKey::Provider(_) => "acme_dns",
            SecretKey::Binding => "acme_eab",
            SecretKey::Root => "acme_ca_root",
        }
    }
}

impl fmt::Display for SecretKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.section())?;
        match self {
            SecretKey::Channel(name) | SecretKey::Provider(name) => write!(f, ".{name}"),
            SecretKey::Heartbeat | SecretKey::Binding | SecretKey::Root => Ok(()),
        }
    }
}

/// The value of a secret setting, with the files that it names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SettingText {
    /// A map in the syntax of `jacod.yaml`; for `acme_ca_root`, the certificates as PEM.
    pub value: SecretText,
    /// The content of each file by the key that names it, such as `url_file`. The paths in `value`
    /// are ignored.
    #[serde(default)]
    pub files: BTreeMap<String, SecretText>,
}

impl SettingText {
    /// Returns the bytes of the value and the files together.
    pub fn size(&self) -> usize {
        self.files.values().chain([&self.value]).map(|text| text.reveal().len()).sum()
    }

    /// Returns the bytes for the content store.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings and maps of them have a JSON form")
    }

    /// The reverse of [`SettingText::encode`]. It has no error, which could quote the secret.
    pub fn decode(bytes: &[u8]) -> Option<SettingText> {
        serde_json::from_slice(bytes).ok()
    }
}
