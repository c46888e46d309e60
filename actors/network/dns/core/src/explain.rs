//! Explains for `jaco why` how a name resolves for a container.

use crate::lookup::{Answer, Question, answer, kind};
use crate::name::QueryName;
use crate::zones::Zones;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// The answer that a container would get, in an owned and readable form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Explanation {
    /// The text is not a valid domain name.
    InvalidName,
    /// No answer: the client is not a container of this node.
    UnknownClient,
    /// A records.
    Addresses(Vec<Ipv4Addr>),
    /// Port and target of each SRV record.
    Services(Vec<(u16, String)>),
    /// The target of a PTR record.
    Pointer(String),
    /// The name exists but has no record of this type.
    NoData,
    /// The name does not exist.
    NxDomain,
    Refused,
    /// The query is forwarded to these upstream resolvers, or to those of the node if `None`.
    Forward(Option<Arc<[SocketAddr]>>),
}

/// Looks up a name as the container at `source`: PTR for a reverse name, SRV if the name starts
/// with `_`, otherwise A.
pub fn explain(zones: &Zones, source: Ipv4Addr, name: &str) -> Explanation {
    let Some(query_name) = QueryName::from_text(name) else { return Explanation::InvalidName };
    let Some(client) = zones.source(source) else { return Explanation::UnknownClient };
    let kind = match query_name.tail(2) {
        b"\x07in-addr\x04arpa" => kind::PTR,
        _ if query_name.label(0).starts_with(b"_") => kind::SRV,
        _ => kind::A,
    };
    match answer(zones, source, Question { name: &query_name, kind }) {
        Answer::Dropped => Explanation::UnknownClient,
        Answer::Addresses(addresses) => Explanation::Addresses(
            addresses.iter().map(|address| client.visible_address(*address)).collect(),
        ),
        Answer::Services(targets) => {
            Explanation::Services(targets.iter().map(|one| (one.port, text(&one.name))).collect())
        }
        Answer::Pointer(name) => Explanation::Pointer(text(name)),
        Answer::Soa | Answer::MinimalAny | Answer::NoData { .. } => Explanation::NoData,
        Answer::NxDomain { .. } => Explanation::NxDomain,
        Answer::Refused => Explanation::Refused,
        Answer::Forward(source) => Explanation::Forward(source.forwarders().cloned()),
    }
}

/// Formats a key as dotted text.
fn text(mut key: &[u8]) -> String {
    let mut text = String::new();
    while let Some((length, rest)) = key.split_first() {
        let (label, rest) = rest.split_at(usize::from(*length).min(rest.len()));
        if !text.is_empty() {
            text.push('.');
        }
        text.push_str(&label.escape_ascii().to_string());
        key = rest;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_shown_with_dots() {
        assert_eq!(text(b"\x03web\x04shop"), "web.shop");
        assert_eq!(text(b""), "");
        assert_eq!(text(b"\x09cut"), "cut");
    }

    #[test]
    fn empty_zones_have_no_clients() {
        let zones = Zones::default();
        assert_eq!(explain(&zones, Ipv4Addr::LOCALHOST, "web"), Explanation::UnknownClient);
        assert_eq!(explain(&zones, Ipv4Addr::LOCALHOST, "a..b"), Explanation::InvalidName);
    }
}
