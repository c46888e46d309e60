//! The secret that all nodes share for TLS session tickets and reachability proofs.

use jaco_state::State;

/// BLAKE3 key derivation context; must be the same on all nodes.
const KEY_CONTEXT: &str = "jaco 2026 secret of TLS session tickets";

/// The cluster-wide secret from which TLS session ticket keys are derived.
#[derive(Clone, PartialEq, Eq)]
pub struct TicketSecret(pub [u8; 32]);

impl std::fmt::Debug for TicketSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(ticket secret)")
    }
}

/// Derives the secret from the key of the cluster CA, which only nodes have.
pub fn ticket_secret(state: &State) -> Option<TicketSecret> {
    let trust = state.cluster.as_ref()?.trust.as_ref()?;
    Some(TicketSecret(blake3::derive_key(KEY_CONTEXT, trust.key.as_bytes())))
}
