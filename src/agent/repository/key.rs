//! Makes the key file of a new repository.
//!
//! rustic's own would cost each agent 128 MiB and the full time of scrypt, whatever the password.

use super::fault;
use crate::backend::Files;
use aes256ctr_poly1305aes::aead::Aead;
use aes256ctr_poly1305aes::{Aes256CtrPoly1305Aes, Key};
use jaco_kit::Entropy;
use jaco_model::{ErrorCode, Fault};
use rustic_core::repofile::{KeyFile, MasterKey};
use rustic_core::{FileType, Id};
use sha2::{Digest, Sha256};

/// The keys for AES and the two for Poly1305-AES. rustic does not export the type that has them.
type Keys = (Vec<u8>, Vec<u8>, Vec<u8>);

/// Returns the master key for a new repository, once a key file has it.
pub(super) fn find_or_add(files: &Files, password: &str) -> Result<MasterKey, Fault> {
    // An interrupted creation may have left a key, and restic uses the first one that it opens.
    match find(files, password)? {
        Some(key) => Ok(key),
        None => add(files, password),
    }
}

fn find(files: &Files, password: &str) -> Result<Option<MasterKey>, Fault> {
    for (id, _) in files.list(FileType::Key)? {
        if let Some(json) = files.read(FileType::Key, &id, None)?
            && let Ok(file) = serde_json::from_slice::<KeyFile>(&json)
            && let Ok(key) = file.key_from_password(&password)
        {
            return Ok(Some(master_key(key.to_keys())));
        }
    }
    Ok(None)
}

fn add(files: &Files, password: &str) -> Result<MasterKey, Fault> {
    // Nobody guesses a random password. Any other gets about the cost that restic chooses.
    let (cost, parallelism) =
        if jaco_targets::is_generated(password) { (1 << 10, 1) } else { (1 << 15, 4) };
    let mut file = KeyFile {
        hostname: None,
        username: None,
        created: None,
        kdf: "scrypt".to_owned(),
        n: cost,
        r: 8,
        p: parallelism,
        data: Vec::new(),
        salt: random::<64>()?.to_vec(),
    };
    let key = MasterKey::new();
    let derived = file.kdf_key(&password).map_err(fault)?;
    let json = serde_json::to_vec(&key).expect("a key is JSON");
    file.data = encrypt(derived.to_keys(), &json)?;
    file.key_from_data(&derived).map_err(fault)?;
    let file = serde_json::to_vec(&file).expect("a key file is JSON");
    files.write(FileType::Key, &Id::new(Sha256::digest(&file).into()), &[file.into()])?;
    Ok(key)
}

fn master_key(parts: Keys) -> MasterKey {
    let mut key = MasterKey::new();
    (key.encrypt, key.mac.k, key.mac.r) = parts;
    key
}

/// Returns the nonce, the ciphertext and the MAC, as restic stores them.
pub(super) fn encrypt((aes, mac_k, mac_r): Keys, text: &[u8]) -> Result<Vec<u8>, Fault> {
    let cipher = Aes256CtrPoly1305Aes::new(Key::from_slice(&[aes, mac_k, mac_r].concat()));
    let nonce = random::<16>()?;
    let sealed = cipher.encrypt(&nonce.into(), text).expect("the cipher has no limit");
    Ok([&nonce[..], &sealed].concat())
}

fn random<const N: usize>() -> Result<[u8; N], Fault> {
    Entropy.bytes().map_err(|error| Fault::new(ErrorCode::Internal, error.to_string()))
}
