//! The daemon's configuration. In rising precedence: defaults, jacod.yaml, environment variables
//! and cluster-wide settings.
//!
//! Unknown keys are errors, and every error has a position: the file is read with the manifest
//! parser, checked against the table in `keys`, and only then merged into [`Config`] by figment.
//! The caller passes the variables and the settings, so the file is all that this crate reads.

#![forbid(unsafe_code)]

mod channels;
mod cluster_settings;
mod config;
mod dns_providers;
#[cfg(test)]
#[path = "../../../tests/interface/mod.rs"]
mod interface;
mod keys;
mod parse;
mod sources;

pub use channels::{Channel, Channels, Email, Hook, HookFormat, HookUrl, Mailbox, SmtpTls};
pub use cluster_settings::{Settings, check_setting};
pub use config::{
    AccountBinding, Admission, Api, Backup, Config, Dashboard, Dns, Entry, Ingress, Isolation,
    Metrics, Otlp, Reserved, WireGuard,
};
pub use sources::{Effective, Loaded, load_text, load_with};
