//! The owner object of a target: the one cluster that may write, and a check of the password.

use crate::store::random_text;
use crate::{Login, Store};
use argon2::{Algorithm, Argon2, Params, Version};
use jaco_kit::task;
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use serde::{Deserialize, Serialize};

const FILE: &str = "jaco-owner.json";

/// The format of the file. It fixes the parameters of the hash.
const VERSION: u32 = 1;

/// The secrets of a target, which the content store holds as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Secrets {
    /// Opens all repositories in the target.
    pub password: SecretText,
    pub login: Login,
}

/// A cluster in one of its epochs. A restore or a rescue makes another owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub cluster: String,
    pub epoch: u64,
    /// The id of the lineage, because two restores of one backup have the same epoch.
    pub lineage: u64,
}

#[derive(Serialize, Deserialize)]
struct Record {
    version: u32,
    #[serde(flatten)]
    owner: Owner,
    salt: String,
    /// The hash of the password, in hex.
    argon2id: String,
}

/// Returns true if a password has the form of those that `jaco volume target add` makes: 128 random
/// bits in hex.
pub fn is_generated(password: &str) -> bool {
    password.len() == 32 && password.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
}

/// Makes `us` the owner of a new target, or checks the password of an existing one. Returns true if
/// `us` is the owner. `is_new_password` means that the user gave none.
pub async fn claim(
    store: &dyn Store,
    us: &Owner,
    password: &SecretText,
    is_new_password: bool,
    take_over: bool,
) -> Result<bool, Fault> {
    if password.reveal().is_empty() {
        return Err(Fault::new(ErrorCode::ValidationFailed, "the target's password is empty"));
    }
    let record = match read(store).await? {
        // A new target would hide that the URL is wrong, or that a share is not mounted.
        None if take_over => {
            let hint = "check the URL; without --take-over, this place becomes a new target";
            return Err(missing().with("hint", hint));
        }
        None => {
            let salt = random_text();
            let argon2id = hash(password, &salt).await?;
            Record { version: VERSION, owner: us.clone(), salt, argon2id }
        }
        // The retry of a request has the new password of its first attempt.
        Some(it) if is_new_password && hash(password, &it.salt).await? != it.argon2id => {
            let hint =
                format!("give it with --password-file; if no backup is there, delete {FILE}");
            let message = "this place is a target already, and needs its password";
            return Err(Fault::new(ErrorCode::WrongPassword, message).with("hint", hint));
        }
        Some(record) => {
            if hash(password, &record.salt).await? != record.argon2id {
                let hint = "give the password that `jaco volume target add` printed the first time";
                let message = "the password does not open this target";
                return Err(Fault::new(ErrorCode::WrongPassword, message).with("hint", hint));
            }
            if record.owner == *us || !take_over {
                return Ok(record.owner == *us);
            }
            Record { owner: us.clone(), ..record }
        }
    };
    let json = serde_json::to_vec_pretty(&record).expect("the record has only text and numbers");
    // Reading it back also reveals a cluster that has claimed the target at the same time.
    store.write_verified(FILE, json.into()).await.map(|()| true)
}

/// Returns the cluster that may write. Fails if the target is gone.
pub async fn owner_of(store: &dyn Store) -> Result<Owner, Fault> {
    Ok(read(store).await?.ok_or_else(missing)?.owner)
}

/// Fails if the target is gone, or if `writer` is not its owner.
pub async fn check_owner(store: &dyn Store, writer: Option<&Owner>) -> Result<(), Fault> {
    let owner = owner_of(store).await?;
    let Some(writer) = writer.filter(|it| **it != owner) else { return Ok(()) };
    let other = match owner.cluster == writer.cluster {
        true => format!("this cluster before a rescue, or another copy (epoch {})", owner.epoch),
        false => format!("the cluster {}", owner.cluster.escape_debug()),
    };
    let message = format!("the target can only be read, because it belongs to {other}");
    let hint = "if that cluster is gone, repeat `jaco volume target add` with --take-over";
    Err(Fault::new(ErrorCode::TargetNotOwned, message).with("hint", hint))
}

async fn read(store: &dyn Store) -> Result<Option<Record>, Fault> {
    let Some(json) = store.read(FILE).await? else { return Ok(None) };
    let record = serde_json::from_slice(&json).ok().filter(|it: &Record| it.version == VERSION);
    record.map(Some).ok_or_else(|| {
        let message = format!("{FILE} in the target is damaged, or from a newer release");
        let hint = "if it is damaged, delete it and add the target again with --password-file";
        Fault::new(ErrorCode::TargetUnavailable, message)
            .with("reason", "damaged")
            .with("hint", hint)
    })
}

fn missing() -> Fault {
    Fault::new(ErrorCode::TargetMissing, format!("the target has no {FILE}"))
        .with("hint", "check that its share is mounted, and that its files were not moved")
}

async fn hash(password: &SecretText, salt: &str) -> Result<String, Fault> {
    let (password, salt) = (password.clone(), salt.to_owned());
    let hashed = task::blocking(move || {
        // OWASP's minimum: 19 MiB and two passes.
        let (params, mut hash) = (Params::new(19 << 10, 2, 1, None)?, [0; 32]);
        Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
            .hash_password_into(password.reveal().as_bytes(), salt.as_bytes(), &mut hash)
            .map(|()| hex::encode(hash))
    });
    let damaged = |error| format!("{FILE} in the target is damaged: {error}");
    hashed.await.map_err(|error| Fault::new(ErrorCode::TargetUnavailable, damaged(error)))
}
