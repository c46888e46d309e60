//! Tokens, which authenticate callers of the API over TLS.

use crate::access::Rights;
use crate::{ErrorCode, Fault, Identity, TokenId, WallMs};
use serde::{Deserialize, Serialize};

const DAY_MS: u64 = 86_400_000;

/// The record of a token. Its secret is not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// SHA-256 of the secret, as hex.
    pub secret_hash: String,
    /// The name, unique among live tokens.
    pub identity: Identity,
    pub rights: Rights,
    pub issued_at: WallMs,
    /// Expiry in cluster time.
    pub expires_at: Option<WallMs>,
    pub revoked_at: Option<WallMs>,
    pub issuer: Identity,
    /// The token that issued this one or, once that is no longer stored, its nearest ancestor.
    pub parent: Option<TokenId>,
    /// The first use on the latest day (UTC) with a use.
    pub last_used_at: Option<WallMs>,
}

impl Token {
    pub fn id(&self) -> TokenId {
        Token::id_of(&self.secret_hash)
    }

    /// Returns the id of the token whose secret has this hash.
    pub fn id_of(secret_hash: &str) -> TokenId {
        TokenId::new(secret_hash.get(..32).unwrap_or(secret_hash))
    }

    /// Returns the time of the revocation or expiry, unless the token is live at `now`.
    pub fn ended_at(&self, now: WallMs) -> Option<WallMs> {
        self.revoked_at.or(self.expires_at.filter(|at| *at <= now))
    }

    pub fn is_live(&self, now: WallMs) -> bool {
        self.ended_at(now).is_none()
    }

    /// Fails with `token_revoked` or `token_expired` unless the token is live at `now`.
    pub fn check_live(&self, now: WallMs) -> Result<(), Fault> {
        let Some(at) = self.ended_at(now) else { return Ok(()) };
        let (code, verb, detail) = match self.revoked_at {
            Some(_) => (ErrorCode::TokenRevoked, "was revoked", "revoked_at"),
            None => (ErrorCode::TokenExpired, "expired", "expired_at"),
        };
        let message = format!("the token \"{}\" {verb} at {at}", self.identity);
        Err(Fault::new(code, message)
            .with("identity", &self.identity)
            .with(detail, at)
            .with("hint", "an admin can make a new one with `jaco token issue`"))
    }

    /// Returns true if a use on the day of `now` is recorded.
    pub fn is_use_recorded(&self, now: WallMs) -> bool {
        self.last_used_at.is_some_and(|at| at.0 / DAY_MS >= now.0 / DAY_MS)
    }

    /// Returns the error for a token that is `missing`, `malformed` or `unknown`.
    pub fn invalid(reason: &str, message: &str) -> Fault {
        Fault::new(ErrorCode::TokenInvalid, message).with("kind", "operator").with("reason", reason)
    }

    /// Returns the error for a token that is not stored.
    pub fn unknown() -> Fault {
        Token::invalid("unknown", "this cluster does not know the token")
    }
}
