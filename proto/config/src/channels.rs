//! Parses the alert channels under `notify` in jacod.yaml, and the cluster's heartbeat.
//!
//! The URL of a webhook is a secret, so no error quotes it. The files that a channel names are read
//! when it sends.

use crate::named_file::{Files, NamedFile};
use crate::parse;
use jaco_manifest::node::{Entry, Node, Position, Value};
use jaco_model::spec::SecretText;
use jaco_model::suggest::closest;
use std::collections::BTreeMap;
use std::net::Ipv6Addr;

/// Channels by name.
pub type Channels = BTreeMap<String, Channel>;

/// One destination of alerts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Channel {
    Hook(Hook),
    Email(Email),
}

/// A URL that receives a POST for each alert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    pub format: HookFormat,
    pub endpoint: Endpoint,
}

/// The URL of a hook or of the heartbeat, with all that a request to it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub url: HookUrl,
    /// A file with one `Name: value` header a line.
    pub headers_file: Option<NamedFile>,
    /// Root certificates to trust instead of the host's.
    pub ca_file: Option<NamedFile>,
}

/// The form of a hook's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookFormat {
    Json,
    Slack,
    Discord,
    Ntfy,
}

/// The source of a hook's URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HookUrl {
    Inline(SecretText),
    File(NamedFile),
}

/// An SMTP server and the addresses of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Email {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
    pub tls: SmtpTls,
    /// The user and the file with the password.
    pub login: Option<(String, NamedFile)>,
    /// Root certificates to trust instead of the host's.
    pub ca_file: Option<NamedFile>,
    pub from: Mailbox,
    /// Not empty.
    pub to: Vec<Mailbox>,
}

/// The sender or a recipient of an e-mail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mailbox {
    /// The name that a mail program shows.
    pub name: Option<String>,
    pub address: String,
}

/// The encryption of an SMTP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SmtpTls {
    /// RFC 3207. A server that does not offer it gets no message.
    StartTls,
    /// RFC 8314.
    Implicit,
    None,
}

impl Channel {
    /// Returns the value of `type`.
    pub const fn kind(&self) -> &'static str {
        match self {
            Channel::Email(_) => "email",
            Channel::Hook(hook) => match hook.format {
                HookFormat::Json => "webhook",
                HookFormat::Slack => "slack",
                HookFormat::Discord => "discord",
                HookFormat::Ntfy => "ntfy",
            },
        }
    }
}

const ENDPOINT_KEYS: &[&str] = &["url", "url_file", "headers_file", "ca_file"];
const HOOK_KEYS: &[&str] = &["type", "url", "url_file", "headers_file", "ca_file"];
const EMAIL_KEYS: &[&str] =
    &["type", "server", "tls", "user", "password_file", "ca_file", "from", "to"];

/// The keys of each type of channel.
pub(crate) const KEYS_BY_TYPE: [(&str, &[&str]); 5] = [
    ("webhook", HOOK_KEYS),
    ("slack", HOOK_KEYS),
    ("discord", HOOK_KEYS),
    ("ntfy", HOOK_KEYS),
    ("email", EMAIL_KEYS),
];

/// A position and a message for the user.
type Invalid = (Position, String);

/// Parses one entry of `notify`.
pub(crate) fn channel(entry: &Entry) -> Result<Channel, Invalid> {
    if !is_name(&entry.key) {
        return Err((entry.key_at, "a name has 1 to 63 letters, digits, - and _".to_owned()));
    }
    channel_with(&entry.value, Files::OnHost)
}

/// Parses the value of a channel.
pub(crate) fn channel_with(node: &Node, files: Files<'_>) -> Result<Channel, Invalid> {
    if !matches!(node.value, Value::Map(_)) {
        return Err((node.at, "expected a map such as {type: slack, url: URL}".to_owned()));
    }
    let kind = text(node, "type")?;
    let Some((kind, keys)) = KEYS_BY_TYPE.iter().find(|(known, _)| Some(*known) == kind) else {
        let types = KEYS_BY_TYPE.map(|(kind, _)| kind).join(", ");
        return Err(invalid(node, "type", &format!("expected one of {types}")));
    };
    check_keys(node, keys, &format!("type {kind}"))?;
    match *kind {
        "email" => email(node, files).map(Channel::Email),
        "slack" => hook(node, files, HookFormat::Slack),
        "discord" => hook(node, files, HookFormat::Discord),
        "ntfy" => hook(node, files, HookFormat::Ntfy),
        _ => hook(node, files, HookFormat::Json),
    }
}

/// Parses the value of `heartbeat`.
pub(crate) fn heartbeat(node: &Node, files: Files<'_>) -> Result<Endpoint, Invalid> {
    if !matches!(node.value, Value::Map(_)) {
        return Err((node.at, "expected a URL, or a map such as {url_file: FILE}".to_owned()));
    }
    check_keys(node, ENDPOINT_KEYS, "the heartbeat")?;
    endpoint(node, files)
}

fn check_keys(node: &Node, keys: &[&'static str], owner: &str) -> Result<(), Invalid> {
    let Some(unknown) = node.entries().iter().find(|entry| !keys.contains(&&*entry.key)) else {
        return Ok(());
    };
    // A URL that lacks `url:` before it becomes a key.
    let key = if is_name(&unknown.key) { &unknown.key } else { "this" };
    let hint = closest(key, keys.iter().copied());
    let hint = hint.map(|key| format!(" (did you mean \"{key}\"?)")).unwrap_or_default();
    Err((unknown.key_at, format!("{key} is not a key of {owner}{hint}")))
}

/// Returns true if `text` can name a channel, and so is not a misplaced URL.
pub(crate) fn is_name(text: &str) -> bool {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    (1..=63).contains(&text.len()) && text.chars().all(is_legal)
}

fn hook(node: &Node, files: Files<'_>, format: HookFormat) -> Result<Channel, Invalid> {
    Ok(Channel::Hook(Hook { format, endpoint: endpoint(node, files)? }))
}

fn endpoint(node: &Node, files: Files<'_>) -> Result<Endpoint, Invalid> {
    let url = match (text(node, "url")?, file(node, files, "url_file")?) {
        (Some(url), None) if authority(url).is_some_and(|authority| authority.contains('@')) => {
            let message = "has a user name; put an Authorization header in headers_file instead";
            return Err(invalid(node, "url", message));
        }
        (Some(url), None) if authority(url).is_some() => HookUrl::Inline(SecretText::new(url)),
        (Some(_), None) => return Err(invalid(node, "url", "expected an https or http URL")),
        (None, Some(path)) => HookUrl::File(path),
        _ => return Err((node.at, "either url or url_file is required".to_owned())),
    };
    let headers_file = file(node, files, "headers_file")?;
    let ca_file = file(node, files, "ca_file")?;
    Ok(Endpoint { url, headers_file, ca_file })
}

/// Returns the part between the scheme and the path, if `url` is an HTTP URL.
fn authority(url: &str) -> Option<&str> {
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?;
    let is_legal = url.chars().all(|c| c.is_ascii_graphic());
    rest.split(['/', '?', '#']).next().filter(|authority| is_legal && !authority.is_empty())
}

fn email(node: &Node, files: Files<'_>) -> Result<Email, Invalid> {
    let server = text(node, "server")?.and_then(host_and_port);
    let (host, port) = server.ok_or_else(|| invalid(node, "server", "expected HOST[:PORT]"))?;
    let (tls, usual_port) = match text(node, "tls")? {
        // Port 465 never greets in plain text.
        None if port == Some(465) => (SmtpTls::Implicit, 465),
        None | Some("starttls") => (SmtpTls::StartTls, 587),
        Some("implicit") => (SmtpTls::Implicit, 465),
        Some("none") => (SmtpTls::None, 25),
        Some(_) => return Err(invalid(node, "tls", "expected one of starttls, implicit, none")),
    };
    let login = match (text(node, "user")?, file(node, files, "password_file")?) {
        (None, None) => None,
        (Some(_), Some(_)) if tls == SmtpTls::None => {
            return Err(invalid(node, "tls", "none would send the password unencrypted"));
        }
        (Some(user), Some(path)) => Some((user.to_owned(), path)),
        _ => return Err((node.at, "user and password_file are required together".to_owned())),
    };
    let from = mailbox(node.get("from"), node.at, "from")?;
    let to = match node.get("to") {
        Some(list) if !list.items().is_empty() => {
            let each = list.items().iter().map(|item| mailbox(Some(item), node.at, "to"));
            each.collect::<Result<_, _>>()?
        }
        one => vec![mailbox(one, node.at, "to")?],
    };
    let host = host.to_owned();
    let port = port.unwrap_or(usual_port);
    Ok(Email { host, port, tls, login, ca_file: file(node, files, "ca_file")?, from, to })
}

/// Splits `host`, `host:port` or `[IPv6]:port`.
fn host_and_port(text: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => {
            (host, Some(port.parse().ok().filter(|port| *port > 0)?))
        }
        _ => (text, None),
    };
    match host.strip_prefix('[') {
        Some(inner) => {
            let address = inner.strip_suffix(']')?;
            address.parse::<Ipv6Addr>().is_ok().then_some((address, port))
        }
        None => parse::is_domain(&host.to_ascii_lowercase()).then_some((host, port)),
    }
}

fn mailbox(node: Option<&Node>, parent: Position, key: &str) -> Result<Mailbox, Invalid> {
    node.and_then(Node::text).and_then(parse_mailbox).ok_or_else(|| {
        let at = node.map_or(parent, |node| node.at);
        (at, format!("{key}: expected an address such as ops@example.com"))
    })
}

/// Parses `address`, `Name <address>` or `"Name" <address>`.
fn parse_mailbox(text: &str) -> Option<Mailbox> {
    let text = text.trim();
    let named = text.strip_suffix('>').and_then(|text| text.split_once('<'));
    let (name, address) = named.unwrap_or(("", text));
    let name = name.trim();
    let quoted = name.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
    // Before a comma, such a name is another address, which would get no mail.
    let is_list = quoted.is_none() && name.contains('@') && name.contains([',', ';']);
    if is_list || name.contains(char::is_control) || !is_address(address) {
        return None;
    }
    let name = Some(quoted.unwrap_or(name).to_owned()).filter(|name| !name.is_empty());
    Some(Mailbox { name, address: address.to_owned() })
}

/// The local part is a dot-atom of RFC 5322.
fn is_address(text: &str) -> bool {
    let is_atom = |atom: &str| {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-/=?^_`{|}~".contains(c);
        !atom.is_empty() && atom.chars().all(is_legal)
    };
    text.split_once('@').is_some_and(|(local, domain)| {
        local.split('.').all(is_atom) && parse::is_domain(&domain.to_ascii_lowercase())
    })
}

fn text<'a>(node: &'a Node, key: &str) -> Result<Option<&'a str>, Invalid> {
    match node.get(key).map(|node| &node.value) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Scalar { text, .. }) => Ok(Some(text)),
        Some(_) => Err(invalid(node, key, "expected text")),
    }
}

fn file(node: &Node, files: Files<'_>, key: &str) -> Result<Option<NamedFile>, Invalid> {
    let Some(path) = text(node, key)? else { return Ok(None) };
    files.find(key, path).map(Some).map_err(|message| invalid(node, key, message))
}

/// Reports an error at the value of `key`, or at the channel if the key is missing.
fn invalid(channel: &Node, key: &str, message: &str) -> Invalid {
    (channel.get(key).unwrap_or(channel).at, format!("{key}: {message}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load_text;

    fn email(keys: &str) -> Email {
        let text = format!("notify:\n  a: {{type: email, from: j@example.com, {keys}}}");
        match load_text(&text, "jacod.yaml").unwrap().config.notify.remove("a") {
            Some(Channel::Email(email)) => email,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn urls_are_never_shown() {
        let text = "notify:\n  ops: {type: slack, url: https://example.com/T0/hush}\n  \
                    phone: {type: ntfy, url_file: /etc/jaco/ntfy}\n";
        let loaded = load_text(text, "jacod.yaml").unwrap();
        let shown = loaded.effective.iter().find(|one| one.key == "notify").unwrap();
        assert_eq!(shown.value, "ops=slack,phone=ntfy");
        assert!(!format!("{loaded:?}").contains("hush"));
        let Channel::Hook(hook) = &loaded.config.notify["ops"] else { panic!() };
        assert_eq!(
            hook.endpoint.url,
            HookUrl::Inline(SecretText::new("https://example.com/T0/hush"))
        );
    }

    #[test]
    fn the_port_and_the_encryption_follow_each_other() {
        for (keys, host, port, tls) in [
            ("server: mail.example.com", "mail.example.com", 587, SmtpTls::StartTls),
            ("server: 'mail:465'", "mail", 465, SmtpTls::Implicit),
            ("server: 192.0.2.1, tls: implicit", "192.0.2.1", 465, SmtpTls::Implicit),
            ("server: '[::1]', tls: none", "::1", 25, SmtpTls::None),
            ("server: '[::1]:2525'", "::1", 2525, SmtpTls::StartTls),
        ] {
            let email = email(&format!("to: a@example.com, {keys}"));
            assert_eq!((&*email.host, email.port, email.tls), (host, port, tls), "{keys}");
        }
        assert_eq!(email("server: m, to: [a@example.com, b+c@Example.com]").to.len(), 2);
    }

    #[test]
    fn an_address_may_have_a_name() {
        for (text, name) in [
            ("Ops Team <a@example.com>", Some("Ops Team")),
            ("\"Doe, Jane\"<a@example.com>", Some("Doe, Jane")),
            ("<a@example.com>", None),
        ] {
            let name = name.map(str::to_owned);
            let expected = Mailbox { name, address: "a@example.com".to_owned() };
            assert_eq!(email(&format!("server: m, to: '{text}'")).to, [expected]);
        }
        for text in ["Ops <ops>", "a@x, B <b@x>", "A <a@x>, B <b@x>", "A\nBcc: b <a@x>"] {
            assert_eq!(parse_mailbox(text), None, "{text}");
        }
    }

    #[test]
    fn each_invalid_channel_is_reported_with_its_position() {
        let text = "notify:
  a: {type: teams}
  b: {type: slack}
  c: {type: slack, url: example.com/hush}
  d: {type: slack, url_file: https://example.com/hush}
  e: {type: slack, https://example.com/hush}
  f: {type: webhook, url: http://a, header_file: /h}
  g: https://example.com/hush
  h: {type: email, server: 'smtp://m', from: j@example.com}
  i: {type: email, server: m, from: j@example.com, to: [a@example.com, ops]}
  j: {type: email, server: m, from: j@example.com, to: []}
  k: {type: email, server: m, user: u}
  l: {type: email, server: m, user: u, password_file: /p, tls: none}
  https://example.com/hush: {}
  m: {type: ntfy, url: https://u:hush@example.com/a}
  n: {type: email, server: '[mail]:25'}
";
        let faults = load_text(text, "f").unwrap_err();
        let expected = [
            "f:2:13: notify.a: type: expected one of webhook, slack, discord, ntfy, email",
            "f:3:6: notify.b: either url or url_file is required",
            "f:4:25: notify.c: url: expected an https or http URL",
            "f:5:30: notify.d: url_file: expected an absolute path",
            "f:6:20: notify.e: this is not a key of type slack",
            "f:7:37: notify.f: header_file is not a key of type webhook (did you mean \
             \"headers_file\"?)",
            "f:8:6: notify.g: expected a map such as {type: slack, url: URL}",
            "f:9:28: notify.h: server: expected HOST[:PORT]",
            "f:10:72: notify.i: to: expected an address such as ops@example.com",
            "f:11:56: notify.j: to: expected an address such as ops@example.com",
            "f:12:6: notify.k: user and password_file are required together",
            "f:13:64: notify.l: tls: none would send the password unencrypted",
            "f:14:3: notify: a name has 1 to 63 letters, digits, - and _",
            "f:15:24: notify.m: url: has a user name; put an Authorization header in headers_file \
             instead",
            "f:16:28: notify.n: server: expected HOST[:PORT]",
        ];
        assert_eq!(faults, expected);
    }
}
