//! Parses the DNS-01 providers under `acme_dns`. Their credentials are in files, named by
//! the keys that end in `_file`.

use crate::channels::is_name;
use crate::named_file::Files;
use jaco_manifest::node::{Node, Value};
use jaco_manifest::parse_duration;
use jaco_model::Millis;
use jaco_model::spec::{DnsMethod, DnsProvider, TsigAlgorithm};
use std::net::SocketAddr;

/// Keys of every provider.
pub(crate) const COMMON_KEYS: [&str; 4] = ["type", "propagation", "resolvers", "cname"];
/// Additional keys by provider type.
pub(crate) const KEYS_BY_TYPE: [(&str, &[&str]); 5] = [
    ("cloudflare", &["token_file"]),
    ("exec", &["command"]),
    ("rfc2136", &["server", "zone", "key_name", "key_file", "algorithm"]),
    ("route53", &["credentials_file", "zone_id"]),
    ("webhook", &["url", "headers_file"]),
];

/// Parses one provider.
///
/// # Errors
/// Returns a message for the user.
pub(crate) fn provider(node: &Node, files: Files<'_>) -> Result<DnsProvider, String> {
    let Value::Map(entries) = &node.value else { return Err("expected a map".to_owned()) };
    let types = KEYS_BY_TYPE.map(|(kind, _)| kind).join(", ");
    let kind = text(node, "type")?.ok_or_else(|| format!("type is required: {types}"))?;
    let method = match kind {
        "cloudflare" => DnsMethod::Cloudflare { token_secret: file(node, files, "token_file")? },
        "route53" => DnsMethod::Route53 {
            credentials_secret: file(node, files, "credentials_file")?,
            zone_id: text(node, "zone_id")?.map(str::to_owned),
        },
        "rfc2136" => rfc2136(node, files)?,
        "webhook" => webhook(node, files)?,
        "exec" => exec(node)?,
        other => return Err(format!("type is one of {types}, not {other}")),
    };
    let is_own = |key| KEYS_BY_TYPE.iter().any(|(of, keys)| *of == kind && keys.contains(&key));
    for entry in entries {
        let key = entry.key.as_str();
        if !COMMON_KEYS.contains(&key) && !is_own(key) {
            // A URL that lacks `url:` before it becomes a key.
            let key = if is_name(key) { key } else { "…" };
            return Err(format!("{key}: unknown key of a provider of type {kind}"));
        }
    }
    let mut provider = DnsProvider::new(method);
    if let Some(written) = text(node, "propagation")? {
        let most = Millis::secs(3600);
        let read = parse_duration(written).ok_or("propagation: expected a duration such as 30s")?;
        if read > most {
            return Err("propagation: at most 1h, the lifetime of an order".to_owned());
        }
        provider.propagation = read;
    }
    for written in list(node, "resolvers")? {
        let alone = written.parse().map(|address| SocketAddr::new(address, 53));
        let read = written.parse().or(alone);
        provider
            .resolvers
            .push(read.map_err(|_| format!("resolvers: {written} is not an address"))?);
    }
    match text(node, "cname")?.map(crate::parse::plain_boolean) {
        None | Some("true") => {}
        Some("false") => provider.follow_cname = false,
        Some(_) => return Err("cname: expected true or false".to_owned()),
    }
    Ok(provider)
}

fn rfc2136(node: &Node, files: Files<'_>) -> Result<DnsMethod, String> {
    let algorithm = match text(node, "algorithm")? {
        None => TsigAlgorithm::default(),
        Some(written) => {
            let mut all = TsigAlgorithm::ALL.into_iter();
            let known = all.find(|known| known.name() == written);
            known.ok_or_else(|| format!("algorithm: {written} is not known"))?
        }
    };
    Ok(DnsMethod::Rfc2136 {
        server: required(node, "server")?.to_owned(),
        zone: text(node, "zone")?.map(str::to_owned),
        key_name: required(node, "key_name")?.to_owned(),
        key_secret: file(node, files, "key_file")?,
        algorithm,
    })
}

fn webhook(node: &Node, files: Files<'_>) -> Result<DnsMethod, String> {
    let url = required(node, "url")?;
    if !url.starts_with("https://") {
        return Err("url: expected an https URL".to_owned());
    }
    let headers_secret = optional_file(node, files, "headers_file")?;
    Ok(DnsMethod::Webhook { url: url.to_owned(), headers_secret })
}

fn exec(node: &Node) -> Result<DnsMethod, String> {
    let command: Vec<String> = list(node, "command")?.into_iter().map(str::to_owned).collect();
    match command.first() {
        Some(program) if program.starts_with('/') => Ok(DnsMethod::Exec { command }),
        _ => Err("command: expected a list that begins with a program's absolute path".to_owned()),
    }
}

fn text<'a>(node: &'a Node, key: &str) -> Result<Option<&'a str>, String> {
    match node.get(key).map(|node| &node.value) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Scalar { text, .. }) => Ok(Some(text)),
        Some(_) => Err(format!("{key}: expected text")),
    }
}

fn required<'a>(node: &'a Node, key: &str) -> Result<&'a str, String> {
    let found = text(node, key)?.filter(|text| !text.is_empty());
    found.ok_or_else(|| format!("{key} is required"))
}

fn file(node: &Node, files: Files<'_>, key: &str) -> Result<String, String> {
    optional_file(node, files, key)?.ok_or_else(|| format!("{key} is required"))
}

/// Returns the path of a file on this host, or the key of a stored one.
fn optional_file(node: &Node, files: Files<'_>, key: &str) -> Result<Option<String>, String> {
    let Some(path) = text(node, key)? else { return Ok(None) };
    let file = files.find(key, path).map_err(|message| format!("{key}: {message}"))?;
    Ok(Some(file.to_string()))
}

fn list<'a>(node: &'a Node, key: &str) -> Result<Vec<&'a str>, String> {
    let item = |node: &'a Node| match &node.value {
        Value::Scalar { text, .. } => Ok(text.as_ref()),
        _ => Err(format!("{key}: expected a list of strings")),
    };
    match node.get(key).map(|node| &node.value) {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(Value::List(items)) => items.iter().map(item).collect(),
        Some(_) => Err(format!("{key}: expected a list")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<DnsProvider, String> {
        provider(&jaco_manifest::parse_document(text, "jacod.yaml").unwrap(), Files::OnHost)
    }

    #[test]
    fn providers_are_read() {
        let zone = "{type: rfc2136, server: ns.example, key_name: jaco, key_file: /etc/jaco/key,\
                    resolvers: [192.0.2.1, '[2001:db8::1]:5353'], propagation: 30s, cname: false}";
        let zone = read(zone).unwrap();
        assert_eq!(zone.method.secret(), Some("/etc/jaco/key"));
        assert_eq!((zone.propagation, zone.follow_cname), (Millis::secs(30), false));
        assert_eq!(zone.resolvers.len(), 2);
        let hook = read("{type: exec, command: [/usr/local/bin/dns, --zone, a]}").unwrap();
        assert_eq!((hook.propagation, hook.follow_cname), (DnsProvider::PROPAGATION, true));
        read("{type: webhook, url: 'https://dns.example/hook'}").unwrap();
        for text in [
            "{type: cloudflare, token_file: /k}",
            "{type: route53, credentials_file: /k, zone_id: Z1}",
        ] {
            assert_eq!(read(text).unwrap().method.secret(), Some("/k"));
        }
    }

    #[test]
    fn invalid_providers_are_rejected() {
        for (text, part) in [
            ("{server: a}", "type is required"),
            ("{type: nsupdate}", "not nsupdate"),
            ("{type: rfc2136, key_name: a, key_file: /k}", "server is required"),
            ("{type: rfc2136, server: a, key_name: a}", "key_file is required"),
            ("{type: rfc2136, server: a, key_name: a, key_file: k}", "absolute path"),
            ("{type: webhook, url: 'http://a.example'}", "https"),
            ("{type: exec, command: [dns]}", "absolute path"),
            ("{type: exec, command: [/dns], zone: a}", "zone: unknown key"),
            ("{type: exec, command: [/dns], resolvers: [a]}", "not an address"),
            ("{type: exec, command: [/dns], propagation: 2h}", "at most 1h"),
            ("{type: route53}", "credentials_file is required"),
            ("[a]", "expected a map"),
        ] {
            let fault = read(text).unwrap_err();
            assert!(fault.contains(part), "{text}: {fault}");
        }
    }
}
