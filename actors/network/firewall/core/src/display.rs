//! Formats rulesets as text for golden files, logs and the audit log.

use crate::expr::{AddressField, Compare, CtKey, Expr, HeaderBase, MetaKey, Verdict};
use crate::types::{Chain, ChainKind, Field, Hook, Rule, Ruleset, Set};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

impl fmt::Display for Ruleset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for counter in &self.counters {
            writeln!(f, "counter {counter}")?;
        }
        for (name, set) in &self.sets {
            let fields: Vec<&str> = set.fields.iter().map(|field| field_name(*field)).collect();
            writeln!(f, "set {name}: {}", fields.join(" . "))?;
            for element in &set.elements {
                writeln!(f, "    {}", element_text(set, element))?;
            }
        }
        for (name, chain) in &self.chains {
            writeln!(f, "chain {name}: {chain}")?;
            for rule in &chain.rules {
                writeln!(f, "    {rule}")?;
            }
        }
        for foreign in &self.foreign {
            writeln!(f, "foreign {foreign}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ChainKind::Filter => "filter",
            ChainKind::Nat => "nat",
        };
        let hook = match self.hook {
            Hook::Prerouting => "prerouting",
            Hook::Input => "input",
            Hook::Forward => "forward",
            Hook::Output => "output",
            Hook::Postrouting => "postrouting",
        };
        write!(f, "{kind} {hook} {}", self.priority)
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut loaded: BTreeMap<u8, String> = BTreeMap::new();
        let mut words = Vec::new();
        for expr in &self.0 {
            format_expr(expr, &mut loaded, &mut words);
        }
        f.write_str(&words.join(", "))
    }
}

/// Records a load in `loaded` (descriptions by register), or appends a match or action to `words`.
fn format_expr(expr: &Expr, loaded: &mut BTreeMap<u8, String>, words: &mut Vec<String>) {
    let describe = |loaded: &BTreeMap<u8, String>, register: u8| {
        loaded.get(&register).cloned().unwrap_or_else(|| format!("register {register}"))
    };
    match expr {
        Expr::Meta { key, to } => {
            loaded.insert(to.0, meta_name(*key).to_owned());
        }
        Expr::Payload { base, offset, len, to } => {
            loaded.insert(to.0, payload_name(*base, *offset, *len));
        }
        Expr::Ct { key, to } => _ = loaded.insert(to.0, ct_name(*key).to_owned()),
        Expr::Mask { at, mask } => {
            let name = describe(loaded, at.0);
            let text = format!("{name} & {}", value_text(&name, mask));
            loaded.insert(at.0, text);
        }
        Expr::Cmp { at, with, value } => {
            let sign = match with {
                Compare::Equal => "=",
                Compare::NotEqual => "!=",
            };
            let name = describe(loaded, at.0);
            words.push(format!("{name} {sign} {}", value_text(&name, value)));
        }
        Expr::Lookup { set, at, inverted } => {
            let word = if *inverted { "not in" } else { "in" };
            words.push(format!("{} {word} {set}", take_key(loaded, at.0)));
        }
        Expr::Map { set, at, .. } => words.push(format!("{} map {set}", take_key(loaded, at.0))),
        Expr::Nat { end: AddressField::Source, .. } => words.push("snat".to_owned()),
        Expr::Nat { end: AddressField::Destination, .. } => words.push("dnat".to_owned()),
        Expr::SetBits { at, bits } => {
            loaded.insert(at.0, format!("{} | {}", describe(loaded, at.0), value_text("", bits)));
        }
        Expr::StoreDscp { at } => words.push(format!("set {}", describe(loaded, at.0))),
        Expr::Count(name) => words.push(format!("count {name}")),
        Expr::Masquerade { random: false } => words.push("masquerade".to_owned()),
        Expr::Masquerade { random: true } => words.push("masquerade random".to_owned()),
        Expr::RouteMss { to } => {
            loaded.insert(to.0, "route mss".to_owned());
        }
        Expr::ToNetworkOrder { .. } => {}
        Expr::ClampMss { at } => words.push(format!("clamp mss to {}", describe(loaded, at.0))),
        Expr::Verdict(Verdict::Accept) => words.push("accept".to_owned()),
        Expr::Verdict(Verdict::Drop) => words.push("drop".to_owned()),
        Expr::Foreign(what) => words.push(format!("foreign {what}")),
    }
}

fn take_key(loaded: &mut BTreeMap<u8, String>, at: u8) -> String {
    std::mem::take(loaded).split_off(&at).into_values().collect::<Vec<_>>().join(" . ")
}

fn meta_name(key: MetaKey) -> &'static str {
    match key {
        MetaKey::InName => "in",
        MetaKey::OutName => "out",
        MetaKey::Family => "family",
        MetaKey::Protocol => "protocol",
    }
}

fn ct_name(key: CtKey) -> &'static str {
    match key {
        CtKey::State => "ct state",
        CtKey::Status => "ct status",
        CtKey::OriginalPort => "ct original port",
    }
}

fn payload_name(base: HeaderBase, offset: u32, len: u32) -> String {
    match (base, offset, len) {
        (HeaderBase::Network, 0, 2) => "dscp".to_owned(),
        (HeaderBase::Network, 12, 4) | (HeaderBase::Network, 8, 16) => "source".to_owned(),
        (HeaderBase::Network, 16, 4) => "destination".to_owned(),
        (HeaderBase::Network, 0, 1) => "version and length".to_owned(),
        (HeaderBase::Network, 20, 4) => "option".to_owned(),
        (HeaderBase::Network, 24, 4) => "client".to_owned(),
        (HeaderBase::Transport, 2, 2) => "port".to_owned(),
        (HeaderBase::Transport, 0, 1) => "icmp type".to_owned(),
        (HeaderBase::Transport, 13, 1) => "tcp flags".to_owned(),
        (base, offset, len) => format!("{base:?} {offset}+{len}"),
    }
}

fn value_text(name: &str, value: &[u8]) -> String {
    match (name.split(' ').next(), value) {
        (Some("in" | "out"), name) => {
            // A shorter value matches by prefix, which `nft` shows with a star.
            let is_whole = name.len() == 16;
            let text = String::from_utf8_lossy(name);
            let text = text.trim_end_matches('\0');
            if is_whole { text.to_owned() } else { format!("{text}*") }
        }
        (Some("source" | "destination" | "client"), &[a, b, c, d]) => {
            Ipv4Addr::new(a, b, c, d).to_string()
        }
        (Some("source"), bytes) if let Ok(octets) = <[u8; 16]>::try_from(bytes) => {
            Ipv6Addr::from(octets).to_string()
        }
        (Some("ct"), &[a, b, c, d]) => format!("{:#x}", u32::from_ne_bytes([a, b, c, d])),
        (Some("family"), [2]) => "IPv4".to_owned(),
        (Some("family"), [10]) => "IPv6".to_owned(),
        (_, &[one]) => one.to_string(),
        (_, &[a, b]) => u16::from_be_bytes([a, b]).to_string(),
        (_, bytes) => hex::encode(bytes),
    }
}

fn field_name(field: Field) -> &'static str {
    match field {
        Field::Address => "address",
        Field::Interface => "interface",
        Field::Port => "port",
    }
}

/// Formats an element as `field . field`, followed by ` : value` in a map.
pub(crate) fn element_text(set: &Set, element: &[u8]) -> String {
    let mut rest = element;
    let mut parts = Vec::new();
    for field in &set.fields {
        let (part, behind) = rest.split_at(field.width().min(rest.len()));
        rest = behind.get(field.width().next_multiple_of(4) - field.width()..).unwrap_or_default();
        let name = match field {
            Field::Address => "source",
            Field::Interface => "in",
            Field::Port => "port",
        };
        parts.push(value_text(name, part));
    }
    let key = parts.join(" . ");
    if rest.is_empty() { key } else { format!("{key} : {}", value_text("source", rest)) }
}
