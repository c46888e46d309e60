//! The owner object of a target: the one cluster that may write, and a check of the password.

use crate::store::random_text;
use crate::{Login, Store};
use argon2::{Algorithm, Argon2, Params, Version};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use jaco_kit::task;
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{Answer, StoreRequest};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const FILE: &str = "jaco-owner.json";

/// The format of the file. It fixes the parameters of the hash.
const VERSION: u32 = 1;

/// The secrets of a target, which the content store keeps as JSON.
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
    password.len() == 32 && password.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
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
    let Some(record) = read(store).await? else {
        if take_over {
            return Err(nothing_to_take_over());
        }
        let salt = random_text();
        let argon2id = hash(password, &salt).await?;
        write(store, &Record { version: VERSION, owner: us.clone(), salt, argon2id }).await?;
        return Ok(true);
    };
    // Even a new password may match: the retry of a request has that of its first attempt.
    if hash(password, &record.salt).await? != record.argon2id {
        return Err(if is_new_password { needs_password() } else { wrong_password() });
    }
    if record.owner == *us {
        return Ok(true);
    }
    if !take_over {
        return Ok(false);
    }
    write(store, &Record { owner: us.clone(), ..record }).await?;
    Ok(true)
}

/// Returns the cluster that may write. Fails if the target is gone.
pub async fn owner_of(store: &dyn Store) -> Result<Owner, Fault> {
    Ok(read(store).await?.ok_or_else(missing)?.owner)
}

/// Fails if the target is gone, or if `writer` is not its owner.
pub async fn check_owner(store: &dyn Store, writer: Option<&Owner>) -> Result<(), Fault> {
    let owner = owner_of(store).await?;
    match writer {
        Some(writer) if *writer != owner => Err(not_owned(&owner, writer)),
        _ => Ok(()),
    }
}

/// Returns the `root` of a target in which each removal first checks that `us` is the owner. Work
/// that has waited for the target may find that another cluster has taken it over.
pub fn guard_removals(root: Arc<dyn Store>, us: Owner) -> Arc<dyn Store> {
    Arc::new(Guarded { root, us })
}

struct Guarded {
    root: Arc<dyn Store>,
    us: Owner,
}

impl Store for Guarded {
    fn call(
        &self,
        request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
        Box::pin(async move {
            if matches!(request, StoreRequest::Remove { .. }) {
                check_owner(&*self.root, Some(&self.us)).await?;
            }
            self.root.call(request, payload).await
        })
    }
}

async fn read(store: &dyn Store) -> Result<Option<Record>, Fault> {
    let Some(json) = store.read(FILE).await? else { return Ok(None) };
    match serde_json::from_slice::<Record>(&json) {
        Ok(record) if record.version == VERSION => Ok(Some(record)),
        _ => Err(unreadable()),
    }
}

async fn write(store: &dyn Store, record: &Record) -> Result<(), Fault> {
    let json = serde_json::to_vec_pretty(record).expect("the record has only text and numbers");
    // Reading it back also reveals a cluster that has claimed the target at the same time.
    store.write_verified(FILE, json.into()).await
}

/// A new target would hide that the URL is wrong, or that a share is not mounted.
fn nothing_to_take_over() -> Fault {
    missing().with("hint", "check the URL; without --take-over, this place becomes a new target")
}

fn needs_password() -> Fault {
    let hint = format!("give it with --password-file; if no backup is there, delete {FILE}");
    Fault::new(ErrorCode::WrongPassword, "this place is a target already, and needs its password")
        .with("hint", hint)
}

fn wrong_password() -> Fault {
    Fault::new(ErrorCode::WrongPassword, "the password does not open this target")
        .with("hint", "give the password that `jaco volume target add` printed the first time")
}

fn not_owned(owner: &Owner, writer: &Owner) -> Fault {
    let other = if owner.cluster == writer.cluster {
        format!("this cluster before a rescue, or another copy (epoch {})", owner.epoch)
    } else {
        format!("the cluster {}", owner.cluster.escape_debug())
    };
    let message = format!("the target can only be read, because it belongs to {other}");
    let hint = "if that cluster is gone, repeat `jaco volume target add` with --take-over";
    Fault::new(ErrorCode::TargetNotOwned, message).with("hint", hint)
}

fn unreadable() -> Fault {
    let message = format!("{FILE} in the target is damaged, or from a newer release");
    let hint = "if it is damaged, delete it and add the target again with --password-file";
    Fault::new(ErrorCode::TargetUnavailable, message).with_damaged_file().with("hint", hint)
}

fn missing() -> Fault {
    Fault::new(ErrorCode::TargetMissing, format!("the target has no {FILE}"))
        .with("hint", "check that its share is mounted, and that its files were not moved")
}

async fn hash(password: &SecretText, salt: &str) -> Result<String, Fault> {
    let password = password.clone();
    let salt = salt.to_owned();
    let hashed = task::blocking(move || {
        // OWASP's minimum: 19 MiB and two passes.
        let params = Params::new(19 << 10, 2, 1, None)?;
        let mut hash = [0; 32];
        Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
            .hash_password_into(password.reveal().as_bytes(), salt.as_bytes(), &mut hash)
            .map(|()| hex::encode(hash))
    });
    let damaged = |error| format!("{FILE} in the target is damaged: {error}");
    hashed.await.map_err(|error| Fault::new(ErrorCode::TargetUnavailable, damaged(error)))
}
