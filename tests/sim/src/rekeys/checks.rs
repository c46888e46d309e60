//! Invariants 299 to 303, about rekeys.

use super::{RekeyTally, Rekeys, issuer_of};
use crate::event::HostId;
use crate::host::Membership;
use crate::world::World;
use jaco_acme_core::Call;
use jaco_membership_core::Peer;
use jaco_model::command::{Command, Reply};
use jaco_model::entity::AuditType;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_raft_core::eraftpb::{Message, MessageType};
use jaco_reports::is_rekeying;
use jaco_state::State;
use jaco_wiring::{decode, decode_state};
use std::collections::BTreeSet;

impl Rekeys {
    /// Completes the tally from the final state.
    pub(crate) fn finish(self, state: &State) -> RekeyTally {
        let rekeys = || state.audit().filter(|event| event.kind == AuditType::ClusterRekeyed);
        RekeyTally {
            rekeys: rekeys().count(),
            with_removal: rekeys().filter(|event| !event.payload["removed"].is_empty()).count(),
            revocations: state
                .audit()
                .filter(|event| event.kind == AuditType::CertificateRevoked)
                .count(),
            ..self.tally
        }
    }
}

/// Invariant 299, for entries and snapshots. It also counts those for a host that has left by now.
pub(crate) fn check_sent_keys(world: &mut World, from: HostId, message: &Message) {
    let Some((scenario, process)) = world.rekeys.as_ref().zip(world.host(from).running()) else {
        return;
    };
    let mut barred = scenario.barred.values().flatten();
    let Some(to) = barred.find(|node| process.peers.get(*node) == Some(&message.to)).cloned()
    else {
        return;
    };
    for entry in &message.entries {
        check_sent_entry(world, from, &to, &entry.data);
    }
    if message.get_msg_type() == MessageType::MsgSnapshot {
        let snapshot = message.get_snapshot();
        let state = decode_state(snapshot.get_metadata().index, &snapshot.data).ok();
        if let Some(ca) = state.as_ref().and_then(State::cluster_ca) {
            check_recipient(world, from, &to, &ca.certificate);
        }
    }
}

/// Invariant 299, for an entry that is replicated or forwarded.
pub(crate) fn check_sent_entry(world: &mut World, from: HostId, to: &NodeId, data: &[u8]) {
    if world.rekeys.is_some()
        && let Ok(Command::Rekey(new)) = decode(data).map(|envelope| envelope.command)
    {
        check_recipient(world, from, to, &new.trust.certificate);
    }
}

fn check_recipient(world: &mut World, from: HostId, to: &NodeId, ca: &str) {
    let barred = world.rekeys.as_ref().and_then(|scenario| scenario.barred.get(ca));
    if barred.is_some_and(|barred| barred.contains(to)) {
        world.violate(format!("invariant 299: {from} sends the key of {ca} to the stolen {to}"));
    }
}

pub(crate) fn note_roster(world: &mut World, host: HostId, roster: &[Peer]) {
    let Some(scenario) = &mut world.rekeys else { return };
    if roster.iter().any(|peer| peer.record.key.is_some()) {
        scenario.keyless.remove(&host);
    } else {
        scenario.keyless.insert(host);
    }
}

/// Invariant 300. A transport looks at the issuer only if its roster has no keys.
pub(crate) fn check_issuers(world: &mut World, from: HostId, to: HostId) {
    let issuers = issuer_of(world, from).zip(issuer_of(world, to));
    let is_mixed = issuers.is_some_and(|(sender, receiver)| sender != receiver);
    if is_mixed && let Some(scenario) = &mut world.rekeys {
        scenario.tally.mixed_messages += 1;
        if scenario.keyless.contains(&to) {
            world.violate(format!("invariant 300: {to} has no keys, and refuses the CA of {from}"));
        }
    }
}

pub(crate) fn token_holder_answered(world: &mut World, answer: &Result<Reply, Fault>) {
    if let (Some(scenario), Err(fault)) = (&mut world.rekeys, answer) {
        scenario.tally.refused_commands += usize::from(fault.code == ErrorCode::TokenRevoked);
    }
}

/// Invariant 302, for each new state. All domains of the simulator stay routed.
pub(crate) fn check_certificates_kept(world: &mut World) {
    let Some(scenario) = &mut world.rekeys else { return };
    let stored = world.ledger.newest.certificates.values().filter(|stored| stored.issued.is_some());
    let certified = stored.map(|stored| stored.domain.clone()).collect();
    let before = std::mem::replace(&mut scenario.certified, certified);
    if let Some(domain) = before.difference(&scenario.certified).next().cloned() {
        world.violate(format!("invariant 302: {domain} has lost its certificate"));
    }
}

/// Invariant 302, for each call to the ACME CA.
pub(crate) fn check_revocation(world: &mut World, call: &Call) {
    let Call::Revoke { chain, .. } = call else { return };
    let state = world.ledger.newest.clone();
    if state
        .certificates
        .values()
        .flat_map(|stored| &stored.issued)
        .any(|issued| issued.chain == *chain)
    {
        world.violate(format!("invariant 302: the {chain} is revoked without a successor"));
    }
}

/// Invariants 301 and 303, once the faults have ended.
pub(crate) fn check_rekeys_finished(world: &World) -> Result<(), String> {
    let state = &world.ledger.newest;
    let Some((rekey, ca)) = state.last_rekey().zip(state.cluster_ca()) else { return Ok(()) };
    check_tokens(state)?;
    if is_rekeying(state) || !rekey.warnings.is_empty() {
        let view = jaco_api_core::rekey::view(state, String::new(), state.cluster_time());
        return Err(format!("invariant 303: {view:?}"));
    }
    let mut members = world.hosts.iter().filter(|host| host.membership == Membership::Member);
    if let Some(host) = members.find(|host| issuer_of(world, host.id) != Some(&ca.certificate)) {
        return Err(format!("invariant 303: {} has a certificate of another CA", host.id));
    }
    let mut issued = state.certificates.values().flat_map(|stored| &stored.issued);
    if let Some(old) = issued.find(|issued| issued.issued_at < rekey.at) {
        return Err(format!("invariant 303: the {} is still served", old.chain));
    }
    match state.acme_accounts.values().find(|account| !world.acme_ca.accepts(&account.credentials))
    {
        Some(account) => Err(format!("invariant 303: the key of {} is lost", account.url)),
        None => Ok(()),
    }
}

/// Invariant 301. Each command of a token leaves an audit event with its name.
fn check_tokens(state: &State) -> Result<(), String> {
    let mut issued = BTreeSet::new();
    let mut ended = BTreeSet::new();
    for event in state.audit() {
        if ended.contains(event.identity.as_str()) {
            return Err(format!("invariant 301: {} acts at {}", event.identity, event.raft_index));
        }
        match event.kind {
            AuditType::TokenIssue => issued.extend(event.payload.get("name").map(String::as_str)),
            AuditType::ClusterRekeyed => ended.append(&mut issued),
            _ => {}
        }
    }
    Ok(())
}
