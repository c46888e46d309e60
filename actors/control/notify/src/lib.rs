//! Sends alerts to webhooks and by e-mail, and calls the URL of the heartbeat.
//!
//! `jaco_notify_core` decides which alerts are due. Here [`Message`] words one, `forms` and `mail`
//! encode it without I/O, and [`send`] delivers it. Nothing runs or is kept between two sends.

#![forbid(unsafe_code)]

mod deliver;
mod forms;
mod heartbeat;
mod hook;
mod mail;
mod message;
mod secret_files;
mod smtp;
#[cfg(test)]
mod tests;

pub use deliver::{check_files, fingerprint, send};
pub use heartbeat::{call_heartbeat, check_heartbeat};
pub use message::{Message, Origin};
