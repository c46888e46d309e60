//! Encodes a message as the request that each kind of webhook expects.
//!
//! A message quotes errors of users' programs, so each form keeps its receiver from reading markup
//! or mentions in it.

use crate::message::{Message, Status};
use base64::prelude::{BASE64_STANDARD, Engine};
use jaco_config::HookFormat;
use serde_json::{Value, json};

/// The headers and the body of a POST.
#[derive(Debug)]
pub(crate) struct Form {
    /// Names in lower case, values in ASCII.
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: String,
}

pub(crate) fn encode(format: HookFormat, message: &Message) -> Form {
    let body = match format {
        HookFormat::Json => plain(message),
        HookFormat::Slack => slack(message),
        HookFormat::Discord => discord(message),
        HookFormat::Ntfy => return ntfy(message),
    };
    Form { headers: vec![("content-type", "application/json".to_owned())], body: body.to_string() }
}

/// Every key is always present, so that a receiver's template works for each message.
fn plain(message: &Message) -> Value {
    let alert = message.alert.as_ref();
    let ended = alert.and_then(|alert| alert.ended);
    let command = if ended.is_none() { alert.map(|alert| &alert.command) } else { None };
    let since = alert.map_or(message.at, |alert| alert.since);
    json!({
        "incident": message.incident(),
        "status": message.status().as_str(),
        "cluster": message.origin.cluster,
        "sender": message.origin.node,
        "title": message.title(),
        "kind": alert.map(|alert| alert.kind),
        "subject": alert.map(|alert| &alert.subject),
        "deployment": alert.and_then(|alert| alert.deployment.as_ref()),
        "forecast": alert.and_then(|alert| alert.forecast.as_ref()),
        "summary": alert.map_or_else(|| message.body(), |alert| alert.summary.clone()),
        "hint": alert.and_then(|alert| alert.hint.as_ref()),
        "command": command,
        "since": since.to_string(),
        "ended": ended.map(|at| at.to_string()),
        "duration_seconds": ended.map(|at| at.0.saturating_sub(since.0) / 1_000),
    })
}

/// Slack reads `<…>` as a link or a mention even with `mrkdwn` off. It reads `@name` as a mention
/// only on request.
fn slack(message: &Message) -> Value {
    let text = format!("{}\n{}", message.title(), message.body());
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    json!({ "text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false })
}

fn discord(message: &Message) -> Value {
    let color = match message.status() {
        Status::Firing => 0xd1_24_2f,
        Status::Resolved => 0x1a_7f_37,
        Status::Test => 0x59_63_6e,
    };
    json!({
        "content": escape_markdown(&message.title()),
        "embeds": [{ "description": escape_markdown(&message.body()), "color": color }],
        "allowed_mentions": { "parse": [] },
    })
}

/// Discord cannot turn Markdown off. The colon is escaped because it forms links and emoji.
fn escape_markdown(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if "\\*_~`|<>[]#@:".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

/// ntfy shows a body of type `text/plain` as it is.
fn ntfy(message: &Message) -> Form {
    let (priority, tag) = match message.status() {
        Status::Firing => ("high", "rotating_light"),
        Status::Resolved => ("default", "white_check_mark"),
        Status::Test => ("default", "bell"),
    };
    let headers = vec![
        ("content-type", "text/plain; charset=utf-8".to_owned()),
        ("x-title", encoded_word(message.title())),
        ("x-priority", priority.to_owned()),
        ("x-tags", tag.to_owned()),
    ];
    Form { headers, body: message.body() }
}

/// Applies RFC 2047 to text that is not ASCII, or that would be taken for encoded.
fn encoded_word(text: String) -> String {
    if text.is_ascii() && !text.contains("=?") {
        text
    } else {
        format!("=?UTF-8?B?{}?=", BASE64_STANDARD.encode(text))
    }
}
