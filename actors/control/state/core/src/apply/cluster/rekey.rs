//! The entry of a rekey, and the records of its progress (ADR 0080).

use super::node::invalid;
use crate::State;
use crate::apply::Tx;
use crate::apply::access::token;
use crate::apply::traffic::acme;
use jaco_model::command::{NewKeys, Reply};
use jaco_model::entity::{
    AuditType, ClusterMeta, JoinToken, Keyring, Leaving, Rekey, RekeyWarning, RevokedToken, Token,
};
use jaco_model::event::Event;
use jaco_model::{Fault, Identity, Millis, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// A rekey within this time of the last one repeats its hosts, tokens and warnings, because the user
/// may not have seen them.
const REPEAT_WINDOW: Millis = Millis::secs(86_400);
const WARNINGS_MAX: usize = 100;

pub(in crate::apply) fn rekey(tx: &mut Tx<'_>, new: &NewKeys) -> Result<Reply, Fault> {
    let cluster = tx.cluster()?;
    check_members(tx.state, new)?;
    tx.state.put_cluster(ClusterMeta { trust: Some(new.trust.clone()), ..cluster });
    let tokens = revoke_tokens(tx);
    acme::expose_keys(tx);

    let hosts = Vec::from_iter(new.removed.iter().map(ToString::to_string));
    let facts = [("removed", hosts.join(",")), ("tokens", tokens.len().to_string())];
    let record = new_record(tx, new, tokens);
    tx.state.put(record);
    tx.events.push(Event::ClusterChanged);
    tx.audit(AuditType::ClusterRekeyed, &facts);
    Ok(Reply::Done)
}

/// Rejects a key that has reached a host for which it was not meant. It is then never used.
fn check_members(state: &State, new: &NewKeys) -> Result<(), Fault> {
    for node in state.nodes.values() {
        let change = if !new.members.contains(&node.id) {
            "has joined"
        } else if node.leaving == Some(Leaving::Force) {
            "has begun to leave"
        } else {
            continue;
        };
        let message = format!("{} {change} in the meantime, so no key was replaced", node.name);
        let hint = "run the command again, and check who gets the new keys";
        return Err(invalid(message, "members", "changed").with("hint", hint));
    }
    Ok(())
}

/// Ends all tokens and join tokens. Returns the tokens that were live.
fn revoke_tokens(tx: &mut Tx<'_>) -> BTreeMap<Identity, RevokedToken> {
    for hash in tx.state.join_tokens.clone().keys() {
        tx.state.take::<JoinToken>(hash);
    }
    let now = tx.now;
    let mut revoked = BTreeMap::new();
    for live in tx.state.tokens.clone().values().filter(|token| token.is_live(now)) {
        tx.state.put(Token { revoked_at: Some(now), ..Token::clone(live) });
        let lifetime = live.expires_at.map(|end| Millis(end.0.saturating_sub(live.issued_at.0)));
        revoked
            .insert(live.identity.clone(), RevokedToken { rights: live.rights.clone(), lifetime });
    }
    token::prune(tx);
    revoked
}

fn new_record(tx: &Tx<'_>, new: &NewKeys, tokens: BTreeMap<Identity, RevokedToken>) -> Rekey {
    let state = &*tx.state;
    let last = state.last_rekey();
    let recent = last.filter(|last| tx.now.0.saturating_sub(last.at.0) < REPEAT_WINDOW.0);
    let recent = recent.cloned().unwrap_or_default();
    let expiry = state.exposed_certificates.values().map(|exposed| exposed.not_after).max();
    Rekey {
        index: tx.index,
        at: tx.now,
        removed: &recent.removed | &new.removed,
        kept: new.kept.clone(),
        unconfirmed: nodes_with_certificates(state),
        is_data_key_exposed: state.keyring().is_some_and(|keyring| keyring.generation > 0),
        tokens: recent.tokens.into_iter().chain(tokens).collect(),
        n_accounts: state.acme_accounts.len(),
        n_certificates: state.exposed_certificates.len(),
        certificates_expire_at: expiry.max(last.and_then(|last| last.certificates_expire_at)),
        warnings: recent.warnings,
    }
}

/// A single node may have no open port, and then presents no certificate.
fn nodes_with_certificates(state: &State) -> BTreeSet<NodeId> {
    let has_peers = state.nodes.len() > 1;
    let listening = state.nodes.values().filter(|node| has_peers || !node.facts.address.is_empty());
    listening.map(|node| node.id.clone()).collect()
}

pub(in crate::apply) fn confirm(tx: &mut Tx<'_>, node: &NodeId, index: u64) -> Reply {
    update(tx, |rekey| {
        if rekey.index == index {
            rekey.unconfirmed.remove(node);
        }
    });
    Reply::Done
}

/// Ends the exposure of the data key, unless the new one was also wrapped for a removed node.
pub(in crate::apply) fn on_rotation(tx: &mut Tx<'_>, keyring: &Keyring) {
    if keyring.members.keys().all(|node| tx.state.nodes.contains_key(node)) {
        update(tx, |rekey| rekey.is_data_key_exposed = false);
    }
}

pub(in crate::apply) fn warn(tx: &mut Tx<'_>, warning: RekeyWarning) {
    update(tx, |rekey| {
        if rekey.warnings.len() < WARNINGS_MAX {
            rekey.warnings.push(warning);
        }
    });
}

fn update(tx: &mut Tx<'_>, change: impl FnOnce(&mut Rekey)) {
    let Some(mut rekey) = tx.state.last_rekey().cloned() else { return };
    change(&mut rekey);
    if tx.state.put(rekey) {
        tx.events.push(Event::ClusterChanged);
    }
}
