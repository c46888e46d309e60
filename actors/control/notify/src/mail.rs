//! Encodes a message as a plain-text e-mail.

use crate::message::{Message, Status};
use jaco_config::Email;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use std::time::{Duration, UNIX_EPOCH};

/// Builds the e-mail. A retry, also by another node, has the same `Message-ID`, and the end of an
/// incident is a reply to its beginning.
pub(crate) fn compose(email: &Email, message: &Message) -> Result<lettre::Message, String> {
    let from = mailbox(&email.from, Some("JACO"))?;
    let incident = message.incident();
    let domain = from.email.domain().to_owned();
    let id = |status: Status| format!("<{incident}.{}@{domain}>", status.as_str());
    // RFC 3834: no vacation notice is sent in reply.
    let automatic = HeaderName::new_from_ascii_str("Auto-Submitted");
    let mut mail = lettre::Message::builder().from(from);
    for recipient in &email.to {
        mail = mail.to(mailbox(recipient, None)?);
    }
    if message.status() == Status::Resolved {
        mail = mail.in_reply_to(id(Status::Firing)).references(id(Status::Firing));
    }
    mail.subject(message.title())
        .date(UNIX_EPOCH + Duration::from_millis(message.at.0))
        .message_id(Some(id(message.status())))
        .raw_header(HeaderValue::new(automatic, "auto-generated".to_owned()))
        .header(ContentType::TEXT_PLAIN)
        .body(message.body())
        .map_err(|error| error.to_string())
}

fn mailbox(written: &jaco_config::Mailbox, default_name: Option<&str>) -> Result<Mailbox, String> {
    let jaco_config::Mailbox { name, address } = written;
    let parsed = address.parse().map_err(|error| format!("{address}: {error}"))?;
    Ok(Mailbox::new(name.as_deref().or(default_name).map(str::to_owned), parsed))
}
