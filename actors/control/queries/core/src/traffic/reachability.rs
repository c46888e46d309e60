//! Challenge and response to prove that a domain points to this cluster. Any node responds to a
//! nonce with a hash keyed by a cluster secret, which no other server or cluster can compute.

use super::ticket_secret::TicketSecret;

/// Requests for this prefix followed by a nonce get the proof as their response.
const PATH: &str = "/.well-known/jaco/";

/// Number of hex digits in a nonce. All other paths go to the services.
const NONCE_LENGTH: usize = 32;

/// BLAKE3 key derivation context; must be the same on all nodes.
const KEY_CONTEXT: &str = "jaco 2026 proof that a name leads to this cluster";

/// A reachability request and its expected response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReachProbe {
    pub path: String,
    /// The expected response body.
    pub proof: String,
}

impl ReachProbe {
    /// Creates a probe with a fresh nonce. `unique` must differ on each call.
    pub fn new(secret: &TicketSecret, unique: &str) -> ReachProbe {
        let nonce = keyed(secret, unique);
        let path = format!("{PATH}{nonce}");
        ReachProbe { path, proof: keyed(secret, &nonce) }
    }
}

/// Returns the proof for a request path, or `None` if it is not a probe or there is no secret.
pub fn reach_proof(secret: Option<&TicketSecret>, path: &str) -> Option<String> {
    let nonce = path.strip_prefix(PATH)?;
    let is_nonce = nonce.len() == NONCE_LENGTH && nonce.bytes().all(|b| b.is_ascii_hexdigit());
    is_nonce.then(|| secret.map(|secret| keyed(secret, nonce))).flatten()
}

fn keyed(secret: &TicketSecret, text: &str) -> String {
    let key = blake3::derive_key(KEY_CONTEXT, &secret.0);
    let mut hash = blake3::keyed_hash(&key, text.as_bytes()).to_hex().to_string();
    hash.truncate(NONCE_LENGTH);
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proof_needs_the_cluster_secret() {
        let (ours, theirs) = (TicketSecret([1; 32]), TicketSecret([2; 32]));
        let probe = ReachProbe::new(&ours, "a.test 1");
        assert_eq!(reach_proof(Some(&ours), &probe.path), Some(probe.proof.clone()));
        assert_ne!(reach_proof(Some(&theirs), &probe.path), Some(probe.proof.clone()));
        assert_ne!(ReachProbe::new(&ours, "a.test 2").path, probe.path);
    }

    #[test]
    fn other_paths_are_left_to_the_services() {
        let secret = TicketSecret([1; 32]);
        let nonce = "0".repeat(NONCE_LENGTH);
        for path in ["/", "/.well-known/jaco/health", "/.well-known/jaco/", &format!("/x/{nonce}")]
        {
            assert_eq!(reach_proof(Some(&secret), path), None, "{path}");
        }
        assert_eq!(reach_proof(None, &format!("{PATH}{nonce}")), None, "no secret yet");
    }
}
