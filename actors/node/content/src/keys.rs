//! The cryptography: data keys seal content, and each node's seal key unwraps the data keys.

use crate::cipher::{Cipher, NONCE, TAG};
use crate::disk::write_durably;
use crate::uploads::ChunkOwner;
use hpke::aead::ChaCha20Poly1305;
use hpke::kdf::HkdfSha256;
use hpke::kem::X25519HkdfSha256;
use hpke::{Deserializable, Kem, OpModeR, OpModeS, Serializable};
use jaco_kit::Entropy;
use jaco_model::entity::Keyring;
use jaco_model::{ClusterId, ContentId};
use std::io;
use std::path::{Path, PathBuf};
use zeroize::{Zeroize, Zeroizing};

type Key = [u8; 32];

/// The first byte of everything sealed.
const FORMAT: u8 = 1;
/// Format and key number.
pub(crate) const HEADER: usize = 5;
/// The bytes that sealing adds: header, nonce and tag.
pub(crate) const OVERHEAD: usize = HEADER + NONCE + TAG;
const CHUNK_NAMES: &str = "jaco chunk names 1";
const HPKE_INFO: &[u8] = b"jaco data keys 1";

/// A node's X25519 key pair.
pub(crate) struct SealKey {
    private: <X25519HkdfSha256 as Kem>::PrivateKey,
    /// In hex.
    pub(crate) public: String,
}

impl SealKey {
    pub(crate) fn path(data_dir: &Path) -> PathBuf {
        data_dir.join("keys/seal.key")
    }

    /// Reads the key's file. The error has the kind `InvalidData` if the file holds no key.
    pub(crate) fn read(path: &Path) -> io::Result<SealKey> {
        let bytes = Zeroizing::new(std::fs::read(path)?);
        let seed = <&Key>::try_from(bytes.as_slice()).map_err(|_| io::ErrorKind::InvalidData)?;
        let (private, public) = X25519HkdfSha256::derive_keypair(seed);
        Ok(SealKey { private, public: hex::encode(public.to_bytes()) })
    }

    /// Reads the key's file, or makes a new key if there is none. A damaged file is kept beside it.
    pub(crate) fn read_or_create(path: &Path) -> io::Result<SealKey> {
        match SealKey::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                std::fs::rename(path, path.with_added_extension("damaged"))?;
            }
            found => return found,
        }
        write_durably(path, &*Zeroizing::new(Entropy.bytes::<32>()?))?;
        SealKey::read(path)
    }

    /// Returns true if an error of [`SealKey::read`] shows that the key is gone.
    pub(crate) fn is_lost(error: &io::Error) -> bool {
        matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData)
    }

    /// Returns the data keys that are wrapped for this key.
    pub(crate) fn entry_in<'a>(&self, keyring: &'a Keyring) -> Option<&'a String> {
        let own = keyring.members.values().filter(|member| member.public_key == self.public);
        own.filter_map(|member| member.wrapped.as_ref()).min()
    }

    /// Decrypts what [`DataKeys::wrap`] made for this key.
    pub(crate) fn unwrap(&self, cluster: &ClusterId, wrapped: &str) -> Option<DataKeys> {
        let wrapped = hex::decode(wrapped).ok()?;
        let (encapsulated, ciphertext) = wrapped.split_at_checked(32)?;
        let encapsulated = Deserializable::from_bytes(encapsulated).ok()?;
        let plain = hpke::single_shot_open::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
            &OpModeR::Base,
            &self.private,
            &encapsulated,
            HPKE_INFO,
            ciphertext,
            cluster.as_str().as_bytes(),
        )
        .map(Zeroizing::new)
        .ok()?;
        DataKeys::from_bytes(cluster, &plain)
    }
}

/// The cluster's keys in the clear.
#[derive(Clone)]
pub(crate) struct DataKeys {
    cluster: ClusterId,
    /// Never rotated: new names would replace every container that mounts a file.
    naming: Key,
    /// Oldest first. The last one seals.
    sealing: Vec<Key>,
}

impl Drop for DataKeys {
    fn drop(&mut self) {
        self.naming.zeroize();
        self.sealing.zeroize();
    }
}

/// The reason why decryption failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DecryptError {
    /// The header names a format or a key that this node does not have yet.
    TooNew,
    Damaged,
}

impl DataKeys {
    /// Makes keys of this generation, from 1. After a reset, files under the lost keys thereby count
    /// as damaged instead of too new, and are removed.
    pub(crate) fn generate(cluster: &ClusterId, generation: u32) -> io::Result<DataKeys> {
        let sealing = (0..generation).map(|_| Entropy.bytes()).collect::<io::Result<_>>()?;
        Ok(DataKeys { cluster: cluster.clone(), naming: Entropy.bytes()?, sealing })
    }

    /// Returns `None` unless the bytes are the naming key and at least one more.
    pub(crate) fn from_bytes(cluster: &ClusterId, bytes: &[u8]) -> Option<DataKeys> {
        let ([naming, sealing @ ..], []) = bytes.as_chunks() else { return None };
        let keys =
            DataKeys { cluster: cluster.clone(), naming: *naming, sealing: sealing.to_vec() };
        (keys.generation() > 0).then_some(keys)
    }

    pub(crate) fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new([&self.naming, self.sealing.as_flattened()].concat())
    }

    pub(crate) fn generation(&self) -> u32 {
        self.sealing.len() as u32
    }

    pub(crate) fn rotated(self) -> io::Result<DataKeys> {
        // Growing the vector would leave a copy of the keys in freed memory.
        let sealing = [&self.sealing[..], &[Entropy.bytes()?]].concat();
        Ok(DataKeys { cluster: self.cluster.clone(), naming: self.naming, sealing })
    }

    /// Encrypts all keys to a node's public key (HPKE base mode, RFC 9180). `None` for a bad key.
    pub(crate) fn wrap(&self, public_key: &str) -> Option<String> {
        let public_key = Deserializable::from_bytes(&hex::decode(public_key).ok()?).ok()?;
        let plain = self.to_bytes();
        let (encapsulated, ciphertext) =
            hpke::single_shot_seal::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
                &OpModeS::Base,
                &public_key,
                HPKE_INFO,
                &plain,
                self.cluster.as_str().as_bytes(),
            )
            .ok()?;
        Some(hex::encode([&encapsulated.to_bytes()[..], &ciphertext].concat()))
    }

    /// A hasher for names. It is keyed, so that a name does not confirm a guessed password.
    pub(crate) fn hasher(&self) -> blake3::Hasher {
        blake3::Hasher::new_keyed(&self.naming)
    }

    /// Returns the name of a chunk's file. Its key is derived, so that no content has that name.
    pub(crate) fn chunk_name(&self, owner: &ChunkOwner, id: &ContentId) -> ContentId {
        let key = blake3::derive_key(CHUNK_NAMES, &self.naming);
        let text = format!("{} {} {id}", owner.0.len(), owner.0);
        ContentId::new(blake3::keyed_hash(&key, text.as_bytes()).to_string())
    }

    /// The first bytes of everything that the newest key seals.
    pub(crate) fn header(&self) -> [u8; HEADER] {
        let [a, b, c, d] = (self.generation() - 1).to_be_bytes();
        [FORMAT, a, b, c, d]
    }

    /// Returns true if a header of a known format names a later key.
    pub(crate) fn lacks_key_of(&self, header: &[u8; HEADER]) -> bool {
        header[0] <= FORMAT && self.key(header).is_none()
    }

    /// Encrypts `plain` so that it opens only in this cluster and under this name.
    pub(crate) fn seal(&self, name: &str, plain: &[u8]) -> io::Result<Vec<u8>> {
        let header = self.header();
        let nonce = Entropy.bytes::<NONCE>()?;
        let associated = self.associated_data(&header, name);
        let prefix = [&header[..], &nonce].concat();
        let seal = |key| Cipher::new(key, &nonce).seal(&associated, &prefix, plain);
        self.key(&header).and_then(seal).ok_or_else(|| io::Error::other("cannot encrypt"))
    }

    pub(crate) fn open(&self, name: &str, bytes: Vec<u8>) -> Result<Vec<u8>, DecryptError> {
        let (&header, rest) = bytes.split_first_chunk().ok_or(DecryptError::Damaged)?;
        let nonce = rest.first_chunk().ok_or(DecryptError::Damaged)?;
        Cipher::new(self.key(&header).ok_or(DecryptError::TooNew)?, nonce)
            .open(&self.associated_data(&header, name), HEADER + NONCE, bytes)
            .ok_or(DecryptError::Damaged)
    }

    fn key(&self, [format, number @ ..]: &[u8; HEADER]) -> Option<&Key> {
        if *format > FORMAT {
            return None;
        }
        self.sealing.get(u32::from_be_bytes(*number) as usize)
    }

    fn associated_data(&self, header: &[u8; HEADER], name: &str) -> Vec<u8> {
        [header, format!("{}/{name}", self.cluster).as_bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sealed_bytes_open_only_unchanged_under_their_name_in_their_cluster() {
        let keys = DataKeys::generate(&"one".into(), 1).unwrap();
        let sealed = keys.seal("chunks/a", b"hush").unwrap();
        let newer = keys.clone().rotated().unwrap();
        assert_eq!(newer.open("chunks/a", sealed.clone()).unwrap(), b"hush");
        assert_eq!(keys.open("chunks/b", sealed.clone()), Err(DecryptError::Damaged));
        assert_eq!(
            keys.open("chunks/a", newer.seal("chunks/a", b"hush").unwrap()),
            Err(DecryptError::TooNew)
        );
        for index in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[index] ^= 1;
            assert!(
                newer.open("chunks/a", changed).is_err()
                    && keys.open("chunks/a", sealed[..index].to_vec()).is_err()
            );
        }
        let mut other = keys;
        other.cluster = "two".into();
        assert_eq!(other.open("chunks/a", sealed), Err(DecryptError::Damaged));
    }

    #[test]
    fn format_1_opens() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/format-1.txt");
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("key"), [7; 32]).unwrap();
        let seal_key = SealKey::read(&directory.path().join("key")).unwrap();
        let text = std::fs::read_to_string(path).unwrap();
        let [wrapped, name, sealed] = text.lines().collect::<Vec<_>>()[..] else {
            panic!("{text}")
        };
        let keys = seal_key.unwrap(&"one".into(), wrapped).unwrap();
        assert_eq!(keys.hasher().update(b"hush").finalize().to_string(), name);
        assert_eq!(keys.open("chunks/a", hex::decode(sealed).unwrap()).unwrap(), b"hush");
        assert!(
            SealKey::read_or_create(&directory.path().join("other"))
                .unwrap()
                .unwrap(&"one".into(), wrapped)
                .is_none()
        );
    }
}
