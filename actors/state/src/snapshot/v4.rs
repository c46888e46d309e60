//! Snapshot format 4 (read-only): adds ACME accounts, orders, tokens and certificates.

use super::lines::{read_state, restore};
use super::{Section, SnapshotError, v3};
use crate::State;
use jaco_model::entity::{AcmeAccount, AcmeOrder, Certificate, ChallengeToken};

pub(super) const FORMAT: u32 = 4;

pub(super) const ACCOUNTS: &str = "acme_accounts";
pub(super) const ORDERS: &str = "acme_orders";
pub(super) const TOKENS: &str = "challenge_tokens";
pub(super) const CERTIFICATES: &str = "certificates";

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    v3::names().chain([ACCOUNTS, ORDERS, TOKENS, CERTIFICATES])
}

pub(super) fn read(sections: &[Section]) -> Result<State, SnapshotError> {
    read_state(sections, names(), read_into)
}

/// Reads the sections of this format. Later formats reuse this.
pub(super) fn read_into(state: &mut State, sections: &[Section]) -> Result<(), SnapshotError> {
    v3::read_into(state, sections)?;
    restore::<AcmeAccount>(state, sections, ACCOUNTS)?;
    restore::<AcmeOrder>(state, sections, ORDERS)?;
    restore::<ChallengeToken>(state, sections, TOKENS)?;
    restore::<Certificate>(state, sections, CERTIFICATES)
}
