//! TLS session tickets that any node can resume (RFC 8446, 4.6.1).
//!
//! Keys are derived from a cluster-wide secret and the time, and are never stored. They rotate
//! every 12 h; the previous key stays valid for another 12 h.
//!
//! TLS 1.2 sessions get no ticket. It would contain the session's master secret, so the long-lived
//! cluster secret would defeat forward secrecy. They resume from the session cache of their node.

use arc_swap::ArcSwapOption;
use jaco_kit::{Clock, Entropy};
use jaco_kit_core::Wall;
use jaco_queries::TicketSecret;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::ProtocolVersion;
use rustls::server::ProducesTickets;
use std::fmt;
use std::sync::Arc;

/// Key rotation period in milliseconds.
const PERIOD_MS: u64 = 12 * 60 * 60 * 1_000;
/// Length of the random salt, which gives each ticket its own key.
const SALT_LEN: usize = 32;
const HEAD_LEN: usize = 8 + SALT_LEN;
/// Above the size of any ticket that we issue; a server name has at most 255 bytes.
const MAX_TICKET_LEN: usize = 1024;

/// Encrypts and decrypts tickets once a secret is set.
pub(crate) struct Ticketer {
    secret: ArcSwapOption<TicketSecret>,
    wall: Box<dyn Fn() -> Wall + Send + Sync>,
}

impl fmt::Debug for Ticketer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticketer").field("enabled", &self.enabled()).finish_non_exhaustive()
    }
}

impl Ticketer {
    /// Creates a ticketer that is disabled until it gets a secret.
    pub(crate) fn new(clock: Clock) -> Ticketer {
        Ticketer { secret: ArcSwapOption::empty(), wall: Box::new(move || clock.wall()) }
    }

    pub(crate) fn set_secret(&self, secret: Option<TicketSecret>) {
        self.secret.store(secret.map(Arc::new));
    }

    fn period(&self) -> u64 {
        (self.wall)().0 / PERIOD_MS
    }

    fn key(&self, head: &[u8]) -> Option<LessSafeKey> {
        let secret = self.secret.load();
        let key = blake3::keyed_hash(&secret.as_ref()?.0, head);
        Some(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.as_bytes()).ok()?))
    }
}

/// A constant nonce is safe, because each key encrypts only one ticket.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// Returns true for a TLS 1.3 session. rustls encodes an SNI flag, the name's length, the name and
/// then the version; any other layout gets no ticket.
fn is_tls13(session: &[u8]) -> bool {
    let after = match session {
        [0, rest @ ..] => Some(rest),
        [1, length, rest @ ..] => rest.get(usize::from(*length)..),
        _ => None,
    };
    let version = u16::from(ProtocolVersion::TLSv1_3).to_be_bytes();
    after.is_some_and(|after| after.starts_with(&version))
}

impl ProducesTickets for Ticketer {
    fn enabled(&self) -> bool {
        self.secret.load().is_some()
    }

    fn lifetime(&self) -> u32 {
        u32::try_from(PERIOD_MS / 1_000).unwrap_or(u32::MAX)
    }

    fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>> {
        if !is_tls13(plain) || HEAD_LEN + plain.len() + AES_256_GCM.tag_len() > MAX_TICKET_LEN {
            return None;
        }
        let salt: [u8; SALT_LEN] = Entropy.bytes().ok()?;
        let mut ticket = self.period().to_be_bytes().to_vec();
        ticket.extend_from_slice(&salt);
        let key = self.key(&ticket)?;
        ticket.extend_from_slice(plain);
        let sealed = key.seal_in_place_separate_tag(nonce(), Aad::empty(), &mut ticket[HEAD_LEN..]);
        ticket.extend_from_slice(sealed.ok()?.as_ref());
        Some(ticket)
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        if ticket.len() > MAX_TICKET_LEN {
            return None;
        }
        let (head, sealed) = ticket.split_at_checked(HEAD_LEN)?;
        let made = u64::from_be_bytes(*head.first_chunk()?);
        // Accept the next period too, because the issuing node's clock may be ahead.
        if self.period().abs_diff(made) > 1 {
            return None;
        }
        let key = self.key(head)?;
        let mut plain = sealed.to_vec();
        let length = key.open_in_place(nonce(), Aad::empty(), &mut plain).ok()?.len();
        plain.truncate(length);
        Some(plain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    const SESSION: &[u8] = b"\x01\x06a.test\x03\x04 and what else there is";

    fn tickets(secret: u8) -> (Ticketer, Arc<AtomicU64>) {
        let now = Arc::new(AtomicU64::new(1_000 * PERIOD_MS + PERIOD_MS / 2));
        let clock = now.clone();
        let wall = Box::new(move || Wall(clock.load(Ordering::Relaxed)));
        let secret = ArcSwapOption::from_pointee(TicketSecret([secret; 32]));
        (Ticketer { secret, wall }, now)
    }

    #[test]
    fn nodes_with_the_same_secret_decrypt_each_others_tickets() {
        let one = tickets(1).0;
        let other = tickets(1).0;
        let stranger = tickets(2).0;
        let ticket = one.encrypt(SESSION).unwrap();
        assert_eq!(other.decrypt(&ticket).as_deref(), Some(SESSION));
        assert_eq!(stranger.decrypt(&ticket), None);
        assert_ne!(
            one.encrypt(SESSION).unwrap()[HEAD_LEN..],
            ticket[HEAD_LEN..],
            "no two are alike"
        );
        let shown = format!("{one:?}");
        assert_eq!(shown, "Ticketer { enabled: true, .. }");
    }

    #[test]
    fn keys_rotate_and_the_previous_key_stays_valid() {
        let (tickets, now) = tickets(1);
        let begin = 1_000 * PERIOD_MS;
        now.store(begin, Ordering::Relaxed);
        let ticket = tickets.encrypt(SESSION).unwrap();
        for (later, is_good) in
            [(0, true), (PERIOD_MS - 1, true), (2 * PERIOD_MS - 1, true), (2 * PERIOD_MS, false)]
        {
            now.store(begin + later, Ordering::Relaxed);
            assert_eq!(tickets.decrypt(&ticket).is_some(), is_good, "{later}");
        }
        let next = tickets.encrypt(SESSION).unwrap();
        assert_ne!(next[..8], ticket[..8]);
    }

    #[test]
    fn a_modified_ticket_is_rejected() {
        let (tickets, _) = tickets(1);
        let ticket = tickets.encrypt(SESSION).unwrap();
        for at in 0..ticket.len() {
            let mut changed = ticket.clone();
            changed[at] ^= 1;
            assert_eq!(tickets.decrypt(&changed), None, "{at}");
            assert_eq!(tickets.decrypt(&ticket[..at]), None, "{at}");
        }
        assert_eq!(tickets.decrypt(&vec![0; MAX_TICKET_LEN + 1]), None);
    }

    #[test]
    fn no_ticket_is_issued_without_a_secret_or_for_tls_1_2() {
        let (tickets, _) = tickets(1);
        for session in
            [&b"\x01\x06a.test\x03\x03 old"[..], b"", b"\x00\x03", b"\x02\x03\x04", b"\x01\x09a"]
        {
            assert_eq!(tickets.encrypt(session), None, "{session:?}");
        }
        assert!(tickets.encrypt(b"\x00\x03\x04 no name").is_some());
        assert_eq!(tickets.encrypt(&[SESSION, &[0; MAX_TICKET_LEN]].concat()), None);
        let ticket = tickets.encrypt(SESSION).unwrap();
        tickets.set_secret(None);
        assert!(!tickets.enabled());
        assert_eq!((tickets.encrypt(SESSION), tickets.decrypt(&ticket)), (None, None));
    }
}
