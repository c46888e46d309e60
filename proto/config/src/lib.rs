//! The daemon's configuration. In rising precedence: defaults, jacod.yaml, environment variables
//! and cluster-wide settings.
//!
//! Unknown keys are errors, and every error has a position: the file is read with the manifest
//! parser, checked against the table in `keys`, and only then merged into [`Config`] by figment.
//! The caller passes the variables and the settings. The same parsers read the secret settings of
//! the cluster, on the client and on each node.

#![forbid(unsafe_code)]

mod channels;
mod cluster_settings;
mod config;
mod dns_providers;
#[cfg(test)]
#[path = "../../../tests/interface/mod.rs"]
mod interface;
mod keys;
mod named_file;
mod parse;
mod secret_settings;
mod settings_file;
mod sources;

pub use channels::{
    Channel, Channels, Email, Endpoint, Hook, HookFormat, HookUrl, Mailbox, SmtpTls,
};
pub use cluster_settings::{Settings, check_setting};
pub use config::{
    AccountBinding, Admission, Api, Backup, Config, Dashboard, Dns, Entry, Ingress, Isolation,
    Metrics, Otlp, Reserved, WireGuard,
};
pub use named_file::NamedFile;
pub use secret_settings::{ReadFile, SecretValue, pack_setting, unpack_setting};
pub use settings_file::SettingsFile;
pub use sources::{Effective, Loaded, check_node_name, load_text, load_with};
