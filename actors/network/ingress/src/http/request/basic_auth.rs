//! HTTP basic authentication (RFC 7617) against bcrypt, Argon2 and legacy hashes.
//!
//! These hashes are slow by design, so they are verified on blocking threads with limited
//! concurrency. Accepted credentials are cached as hashes under a per-process key.

use argon2::{Argon2, PasswordHash, PasswordVerifier};
use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use jaco_model::spec::BasicAuth;
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use tokio::sync::Semaphore;

/// Capacity of the cache of accepted credentials.
const CACHE_CAPACITY: usize = 1024;
const MAX_CONCURRENT_HASHES: usize = 2;

/// Verifies passwords and caches the successes.
#[derive(Debug)]
pub(crate) struct Authenticator {
    key: [u8; 32],
    accepted: Mutex<BTreeSet<[u8; 32]>>,
    permits: Semaphore,
}

impl Authenticator {
    pub(crate) fn new(key: [u8; 32]) -> Authenticator {
        Authenticator {
            key,
            accepted: Mutex::default(),
            permits: Semaphore::new(MAX_CONCURRENT_HASHES),
        }
    }

    /// Returns true if the request has valid credentials.
    pub(crate) async fn verify(&self, auth: &BasicAuth, headers: &HeaderMap) -> bool {
        let Some((name, password)) = credentials(headers) else { return false };
        // Verify a hash for unknown users too, so that timing does not reveal user names.
        let known = auth.users.get(&name);
        let Some(hash) = known.or_else(|| auth.users.values().next()).cloned() else {
            return false;
        };
        let is_known = known.is_some();
        let cache_key = self.cache_key(&hash, &password);
        if is_known && self.cache().contains(&cache_key) {
            return true;
        }
        let Ok(_permit) = self.permits.acquire().await else { return false };
        let check = tokio::task::spawn_blocking(move || verify_hash(&hash, &password));
        let passes = check.await.unwrap_or(false) && is_known;
        if passes {
            let mut cache = self.cache();
            if cache.len() >= CACHE_CAPACITY {
                cache.clear();
            }
            cache.insert(cache_key);
        }
        passes
    }

    fn cache(&self) -> std::sync::MutexGuard<'_, BTreeSet<[u8; 32]>> {
        self.accepted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cache_key(&self, hash: &str, password: &[u8]) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_keyed(&self.key);
        // Including the stored hash invalidates the entry when the password changes.
        hasher.update(&(hash.len() as u64).to_le_bytes()).update(hash.as_bytes()).update(password);
        *hasher.finalize().as_bytes()
    }
}

fn verify_hash(hash: &str, password: &[u8]) -> bool {
    if hash.starts_with("$argon2") {
        return PasswordHash::new(hash)
            .is_ok_and(|hash| Argon2::default().verify_password(password, &hash).is_ok());
    }
    if BasicAuth::is_legacy_hash(hash) {
        return super::legacy_hash::verify(hash, password);
    }
    bcrypt::verify(password, hash).unwrap_or(false)
}

fn credentials(headers: &HeaderMap) -> Option<(String, Vec<u8>)> {
    let value = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, value) = value.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let bytes = decode_base64(value.trim())?;
    let colon = bytes.iter().position(|byte| *byte == b':')?;
    let name = String::from_utf8(bytes[..colon].to_vec()).ok()?;
    Some((name, bytes[colon + 1..].to_vec()))
}

/// Decodes Base64 (RFC 4648, 4), with any padding. Bits that complete no byte are ignored.
fn decode_base64(text: &str) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurpose =
        GeneralPurpose::new(&STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
    let mut digits = text.trim_end_matches('=');
    if digits.len() % 4 == 1 {
        digits = digits.strip_suffix(|last: char| STANDARD.as_str().contains(last))?;
    }
    LENIENT.decode(digits).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_64_is_read() {
        assert_eq!(decode_base64("YWxpY2U6c2VjcmV0").as_deref(), Some(&b"alice:secret"[..]));
        for text in ["Zg==", "Zg=", "Zg", "Zh"] {
            assert_eq!(decode_base64(text).as_deref(), Some(&b"f"[..]), "{text}");
        }
        assert_eq!(decode_base64("Zm9vZ").as_deref(), Some(&b"foo"[..]));
        for text in ["a*b", "Zm9v*", "Zg==Zg"] {
            assert_eq!(decode_base64(text), None, "{text}");
        }
    }
}
