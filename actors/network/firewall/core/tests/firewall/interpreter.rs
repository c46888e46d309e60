//! An interpreter that evaluates a ruleset for a packet like the kernel's nf_tables VM.

use jaco_firewall_core::{
    Compare, CtKey, Expr, HeaderBase, Hook, MetaKey, Rule, Ruleset, Verdict, interface_key,
};
use std::net::Ipv4Addr;

/// The packet properties that rules can match.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    /// Input interface; `None` if this host sent the packet.
    pub(crate) iif: Option<String>,
    /// Output interface; `None` if the packet is for this host.
    pub(crate) oif: Option<String>,
    pub(crate) is_ipv6: bool,
    pub(crate) source: Ipv4Addr,
    pub(crate) destination: Ipv4Addr,
    pub(crate) protocol: u8,
    /// Destination port, or type and code of ICMP.
    pub(crate) port: u16,
    pub(crate) ct: Ct,
    /// True if DNAT was applied to the connection.
    pub(crate) redirected: bool,
}

/// The conntrack state of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ct {
    Invalid,
    Established,
    Related,
    New,
}

/// The result for a packet, with the reason if it was dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Passed,
    Dropped(String),
}

/// Evaluates all chains that the packet traverses.
pub(crate) fn run(ruleset: &Ruleset, packet: &Packet) -> Outcome {
    let hooks: &[Hook] = match (&packet.iif, &packet.oif) {
        (Some(_), Some(_)) => &[Hook::Prerouting, Hook::Forward],
        (Some(_), None) => &[Hook::Prerouting, Hook::Input],
        (None, _) => &[Hook::Output],
    };
    for hook in hooks {
        let mut chains: Vec<_> =
            ruleset.chains.values().filter(|chain| chain.hook == *hook).collect();
        chains.sort_by_key(|chain| chain.priority);
        for chain in chains {
            for rule in &chain.rules {
                match eval_rule(ruleset, rule, packet) {
                    Some((Verdict::Drop, reason)) => return Outcome::Dropped(reason),
                    Some((Verdict::Accept, _)) => break,
                    None => {}
                }
            }
        }
    }
    Outcome::Passed
}

/// Returns the verdict and the drop reason; `None` if the rule does not match or has no verdict.
fn eval_rule(ruleset: &Ruleset, rule: &Rule, packet: &Packet) -> Option<(Verdict, String)> {
    let mut registers = [0_u8; 64];
    let mut counted = String::new();
    for expr in &rule.0 {
        match expr {
            Expr::Meta { key, to } => {
                let name = |name: &Option<String>| interface_key(name.as_deref().unwrap_or(""));
                match key {
                    MetaKey::InName => put(&mut registers, to.0, &name(&packet.iif)),
                    MetaKey::OutName => put(&mut registers, to.0, &name(&packet.oif)),
                    MetaKey::Family => {
                        put(&mut registers, to.0, &[if packet.is_ipv6 { 10 } else { 2 }]);
                    }
                    MetaKey::Protocol => put(&mut registers, to.0, &[packet.protocol]),
                }
            }
            Expr::Payload { base, offset, len, to } => {
                let bytes = header(packet, *base);
                let from = *offset as usize;
                let len = *len as usize;
                put(&mut registers, to.0, bytes.get(from..from + len)?);
            }
            Expr::Ct { key, to } => put(&mut registers, to.0, &ct(packet, *key)),
            Expr::Mask { at, mask } => {
                let from = usize::from(at.0) * 4;
                registers[from..].iter_mut().zip(mask).for_each(|(byte, mask)| *byte &= mask);
            }
            Expr::Cmp { at, with, value } => {
                let from = usize::from(at.0) * 4;
                let is_equal = registers[from..].starts_with(value);
                if is_equal != (*with == Compare::Equal) {
                    return None;
                }
            }
            Expr::Lookup { set, at, inverted } => {
                let set = &ruleset.sets[set];
                let from = usize::from(at.0) * 4;
                if set.elements.contains(&registers[from..from + set.key_len()]) == *inverted {
                    return None;
                }
            }
            Expr::Count(name) => {
                assert!(ruleset.counters.contains(name), "{name}");
                counted = name.trim_start_matches("drop_").to_owned();
            }
            Expr::Verdict(verdict) => return Some((*verdict, counted)),
            // MSS clamping does not affect the verdict.
            Expr::RouteMss { .. } | Expr::ToNetworkOrder { .. } | Expr::ClampMss { .. } => {}
            // Test packets are already translated. The driver's kernel tests cover NAT.
            Expr::Masquerade { .. }
            | Expr::Map { .. }
            | Expr::Nat { .. }
            | Expr::SetBits { .. }
            | Expr::StoreDscp { .. } => return None,
            Expr::Foreign(what) => panic!("a ruleset of ours has {what}"),
        }
    }
    None
}

fn put(registers: &mut [u8; 64], register: u8, value: &[u8]) {
    let from = usize::from(register) * 4;
    // The kernel clears the rest of the last register.
    let end = from + value.len().next_multiple_of(4);
    registers[from..end].fill(0);
    registers[from..from + value.len()].copy_from_slice(value);
}

fn header(packet: &Packet, base: HeaderBase) -> Vec<u8> {
    match base {
        HeaderBase::Network => {
            let mut bytes = vec![0; 40];
            bytes[12..16].copy_from_slice(&packet.source.octets());
            bytes[16..20].copy_from_slice(&packet.destination.octets());
            bytes
        }
        HeaderBase::Transport if packet.protocol == 1 => packet.port.to_be_bytes().to_vec(),
        HeaderBase::Transport => {
            let mut bytes = vec![0; 20];
            bytes[2..4].copy_from_slice(&packet.port.to_be_bytes());
            bytes
        }
    }
}

fn ct(packet: &Packet, key: CtKey) -> Vec<u8> {
    let bits: u32 = match (key, packet.ct) {
        // In the packets of these tests, DNAT has changed only the address.
        (CtKey::OriginalPort, _) => return packet.port.to_be_bytes().to_vec(),
        (CtKey::Status, _) if packet.redirected => 32,
        (CtKey::Status, _) => 0,
        (CtKey::State, Ct::Invalid) => 1,
        (CtKey::State, Ct::Established) => 2,
        (CtKey::State, Ct::Related) => 4,
        (CtKey::State, Ct::New) => 8,
    };
    bits.to_ne_bytes().to_vec()
}
