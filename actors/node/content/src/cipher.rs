//! XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha-03), on the assembly code of `ring`.
//!
//! HChaCha20 derives a key from the first 16 bytes of the nonce. ChaCha20-Poly1305 (RFC 8439) uses
//! that key, and the last 8 bytes as its nonce.

use chacha20::R20;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use zeroize::Zeroizing;

pub(crate) const NONCE: usize = 24;
pub(crate) const TAG: usize = 16;

/// The cipher for one message.
pub(crate) struct Cipher {
    key: LessSafeKey,
    nonce: Nonce,
}

impl Cipher {
    pub(crate) fn new(key: &[u8; 32], nonce: &[u8; NONCE]) -> Cipher {
        let (first, last) = nonce.split_first_chunk::<16>().expect("the nonce has 24 bytes");
        let key = chacha20::hchacha::<R20>(key.into(), first.into());
        let key = Zeroizing::new(<[u8; 32]>::from(key));
        let key = UnboundKey::new(&CHACHA20_POLY1305, &*key).expect("the key has 32 bytes");
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(last);
        Cipher { key: LessSafeKey::new(key), nonce: Nonce::assume_unique_for_key(nonce) }
    }

    /// Returns `prefix`, the ciphertext and the tag.
    pub(crate) fn seal(self, associated: &[u8], prefix: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
        let mut bytes = [prefix, plain, &[0; TAG]].concat();
        let (text, space) = bytes[prefix.len()..].split_at_mut(plain.len());
        let tag = self.key.seal_in_place_separate_tag(self.nonce, Aad::from(associated), text);
        space.copy_from_slice(tag.ok()?.as_ref());
        Some(bytes)
    }

    /// Decrypts the bytes after a prefix of this length. It works in place, because the kernel has
    /// to clear each page of a second large buffer.
    pub(crate) fn open(
        self,
        associated: &[u8],
        prefix: usize,
        mut bytes: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let plain = self.key.open_within(self.nonce, Aad::from(associated), &mut bytes, prefix..);
        let length = plain.ok()?.len();
        bytes.truncate(length);
        Some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chacha20poly1305::XChaCha20Poly1305;
    use chacha20poly1305::aead::{Aead, KeyInit, Payload};

    #[test]
    fn another_implementation_gives_the_same_bytes() {
        let mut noise = blake3::Hasher::new().finalize_xof();
        for length in (0..1_100).chain([1 << 20]) {
            let mut key = [0; 32];
            let mut nonce = [0; NONCE];
            let mut plain = vec![0; length];
            for bytes in [&mut key[..], &mut nonce, &mut plain] {
                noise.fill(bytes);
            }
            let payload = Payload { msg: &plain, aad: b"name" };
            let other =
                XChaCha20Poly1305::new(&key.into()).encrypt(&nonce.into(), payload).unwrap();
            let sealed = Cipher::new(&key, &nonce).seal(b"name", b"head", &plain).unwrap();
            assert!(sealed == [b"head", other.as_slice()].concat(), "{length}");
            assert!(Cipher::new(&key, &nonce).open(b"name", 4, sealed) == Some(plain), "{length}");
        }
    }
}
