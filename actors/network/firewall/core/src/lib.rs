//! Pure core of the firewall: computes the nftables table of one node and decides when to write it.
//!
//! The replicated state becomes a [`Policy`], a policy becomes a [`Ruleset`], and the difference
//! between two rulesets is a [`Change`]. [`FirewallCore`] schedules writes, read-backs and repairs.
//! It does not use netlink: it emits operations as [`Effect`]s and receives their results as
//! [`Input`]s.

#![forbid(unsafe_code)]

mod policy;
mod prefix;

mod build_rules;
mod diff;
mod display;
mod expr;
mod rule_builder;
mod sets;
mod types;

mod conntrack;
mod conntrack_queue;
mod core;
mod debounce;
mod drift;
mod effect;
mod given_up;
mod input;
mod isolation;
mod policy_from_state;
mod policy_source;
mod resets;
mod settings;

pub use crate::core::FirewallCore;
pub use build_rules::ruleset;
pub use conntrack::{Flow, FlowFilter, ended_flows};
pub use diff::{Change, Delta, diff};
pub use effect::{Effect, Report};
pub use expr::{AddressField, Compare, CtKey, Expr, HeaderBase, MetaKey, Register, Verdict};
pub use input::{FirewallError, FirewallErrorKind, Input, TableSnapshot, Written};
pub use isolation::{Isolation, Reason};
pub use policy::{Bridge, Policy, ScopeBlocks};
pub use prefix::Prefix;
pub use resets::{Packet, Resets, TcpConnection};
pub use sets::{PUBLISHED_TCP, PUBLISHED_UDP, element_timeout, is_map};
pub use settings::{Options, Settings};
pub use types::{Chain, ChainKind, Element, Field, Hook, Rule, Ruleset, Set, TABLE, interface_key};
