//! Makes the key file of a new repository.
//!
//! rustic's own would cost each agent 128 MiB and the full time of scrypt, whatever the password.

use super::{closed, fault};
use crate::backend::{Files, locked};
use bytes::Bytes;
use jaco_kit::Entropy;
use jaco_model::{ErrorCode, Fault};
use rustic_core::repofile::{ConfigFile, KeyFile, MasterKey, SnapshotFile};
use rustic_core::{
    BackupOptions, BytesList, Credentials, FileType, Id, KeyOptions, ReadBackend, RusticResult,
    WriteBackend,
};
use sha2::{Digest, Sha256};
use std::sync::{Arc, Mutex};

/// The nonce before a ciphertext and the MAC after it.
const OVERHEAD_BYTES: usize = 32;

/// Returns the master key for a new repository, once a key file has it.
pub(super) fn find_or_add(files: &Files, password: &str) -> Result<MasterKey, Fault> {
    // An interrupted creation may have left a key, and restic uses the first one that it opens.
    for (id, _) in files.list(FileType::Key)? {
        let file = files.read(FileType::Key, &id, None)?;
        let file = file.and_then(|it| serde_json::from_slice::<KeyFile>(&it).ok());
        if let Some(key) = file.and_then(|it| it.key_from_password(&password).ok()) {
            return Ok(master_key(key.to_keys()));
        }
    }
    let salt: [u8; 64] =
        Entropy.bytes().map_err(|error| Fault::new(ErrorCode::Internal, error.to_string()))?;
    // Nobody guesses a random password. Any other gets about the cost that restic chooses.
    let (n, p) = if jaco_targets::is_generated(password) { (1 << 10, 1) } else { (1 << 15, 4) };
    let mut file = KeyFile {
        hostname: None,
        username: None,
        created: None,
        kdf: "scrypt".to_owned(),
        n,
        r: 8,
        p,
        data: Vec::new(),
        salt: salt.to_vec(),
    };
    let (key, derived) = (MasterKey::new(), file.kdf_key(&password).map_err(fault)?);
    let json = serde_json::to_vec(&key).expect("a key is JSON");
    file.data = encrypt(master_key(derived.to_keys()), json).map_err(fault)?;
    file.key_from_data(&derived).map_err(fault)?;
    let file = serde_json::to_vec(&file).expect("a key file is JSON");
    files.write(FileType::Key, &Id::new(Sha256::digest(&file).into()), &[file.into()])?;
    Ok(key)
}

fn master_key(parts: (Vec<u8>, Vec<u8>, Vec<u8>)) -> MasterKey {
    let mut key = MasterKey::new();
    (key.encrypt, key.mac.k, key.mac.r) = parts;
    key
}

/// Encrypts a short text. rustic does not export its cipher, but a pack without compression begins
/// with the ciphertext of its first file.
fn encrypt(key: MasterKey, text: Vec<u8>) -> RusticResult<Vec<u8>> {
    let (pack, length) = (Arc::new(LastPack::default()), text.len() + OVERHEAD_BYTES);
    let chunker = Some(rustic_core::repofile::Chunker::FixedSize);
    let config = ConfigFile { version: 1, chunker, ..ConfigFile::default() };
    let repository = closed(pack.clone())?
        .init_with_config(&Credentials::Masterkey(key), &KeyOptions::default(), config)?
        .to_indexed_ids()?;
    let source = crate::backup::Source::of_file(text);
    repository.archive(
        &BackupOptions::default(),
        &source,
        SnapshotFile::default(),
        &["/".into()],
    )?;
    Ok(locked(&pack.0).iter().take(length).copied().collect())
}

/// An empty repository that keeps only the last pack of data.
#[derive(Default)]
struct LastPack(Mutex<Vec<u8>>);

impl ReadBackend for LastPack {
    fn location(&self) -> String {
        "memory".to_owned()
    }

    fn list_with_size(&self, _: FileType) -> RusticResult<Vec<(Id, u32)>> {
        Ok(Vec::new())
    }

    fn read_full(&self, _: FileType, _: &Id) -> RusticResult<Bytes> {
        Ok(Bytes::new())
    }

    fn read_partial(&self, _: FileType, _: &Id, _: bool, _: u32, _: u32) -> RusticResult<Bytes> {
        Ok(Bytes::new())
    }

    fn warmup_path(&self, _: FileType, _: &Id) -> String {
        String::new()
    }
}

impl WriteBackend for LastPack {
    fn write_bytes(
        &self,
        kind: FileType,
        _: &Id,
        is_tree: bool,
        pieces: BytesList,
    ) -> RusticResult<()> {
        if kind == FileType::Pack && !is_tree {
            *locked(&self.0) = pieces.slice().concat();
        }
        Ok(())
    }

    fn remove(&self, _: FileType, _: &Id, _: bool) -> RusticResult<()> {
        Ok(())
    }
}
