//! Pure core of the firewall: computes the nftables table of one node and decides when to write it.
//!
//! The replicated state becomes a [`Policy`], a policy becomes a [`Ruleset`], and the difference
//! between two rulesets is a [`Change`]. [`FirewallCore`] schedules writes, read-backs and repairs.
//! It does not use netlink: it emits operations as [`Effect`]s and receives their results as
//! [`Input`]s.

#![forbid(unsafe_code)]

mod policy;
mod prefix;

mod chains;
mod diff;
mod expr;
mod rule;
mod ruleset;
mod sets;
mod text;

mod conntrack;
mod core;
mod desired;
mod effect;
mod flows;
mod input;
mod isolation;
mod pending;
mod repair;
mod settings;
mod source;

pub use crate::core::FirewallCore;
pub use chains::ruleset;
pub use conntrack::{Flow, FlowFilter, ended_flows};
pub use diff::{Change, Delta, diff};
pub use effect::{Effect, Report};
pub use expr::{Compare, CtKey, End, Expr, HeaderBase, MetaKey, Slot, Verdict};
pub use input::{Fault, FaultKind, Found, Input, Written};
pub use isolation::{Isolation, Reason};
pub use policy::{Bridge, Policy, ScopeBlocks};
pub use prefix::Prefix;
pub use ruleset::{
    Chain, ChainKind, Element, Field, Hook, Rule, Ruleset, Set, TABLE, interface_key,
};
pub use sets::{PUBLISHED_TCP, PUBLISHED_UDP, is_map};
pub use settings::{Options, Settings};
