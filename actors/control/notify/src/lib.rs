//! Sends alerts to webhooks and by e-mail.
//!
//! `jaco_notify_core` decides which alerts are due. Here [`Message`] words one, `forms` and `mail`
//! encode it without I/O, and [`send`] delivers it. Nothing runs or is kept between two sends.

#![forbid(unsafe_code)]

mod deliver;
mod forms;
mod hook;
mod mail;
mod message;
mod secret_files;
mod smtp;
#[cfg(test)]
mod tests;

pub use deliver::{check_files, fingerprint, send};
pub use message::{Message, Origin};
