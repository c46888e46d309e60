//! `jaco cluster recovery-key`: makes the key that opens backups. Only its public half is sent.

use crate::connect::client::Client;
use crate::output::prompt::{has_terminal, read_hidden};
use crate::output::{eprint_line, show};
use crate::verbs::{advice_on_tokens, file_fault};
use crate::{Failure, Globals, Outcome};
use age::secrecy::ExposeSecret;
use age::x25519::Identity;
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::ChangeSettingsRequest;
use jaco_endpoints::{ChangeSettings, GetSettings};
use jaco_model::entity::ClusterMeta;
use jaco_model::{ErrorCode, Fault};
use serde::Serialize;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;

/// manage the key that encrypts the cluster's backups
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "recovery-key")]
pub(super) struct RecoveryKey {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Create(Create),
    Rotate(Rotate),
}

/// create the first recovery key
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "create")]
struct Create {
    /// save the private key in this new file; without it, the key is shown and you must type it
    /// back
    #[argh(option, arg_name = "FILE")]
    key_file: Option<String>,
}

/// replace the recovery key
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rotate")]
struct Rotate {
    /// save the private key in this new file; without it, the key is shown and you must type it
    /// back
    #[argh(option, arg_name = "FILE")]
    key_file: Option<String>,
}

/// JSON output of `cluster recovery-key`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Recorded {
    public_key: String,
    /// The public key of earlier backups.
    previous: Option<String>,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: RecoveryKey) -> Outcome {
    let setting = client.call(GetSettings {})?.settings.remove(ClusterMeta::RECOVERY_KEY);
    let previous = setting.map(|setting| setting.value);
    let key_file = match (verb.verb, &previous) {
        (Verb::Create(Create { key_file }), None)
        | (Verb::Rotate(Rotate { key_file }), Some(_)) => key_file,
        (Verb::Create(_), Some(key)) => {
            let fault = Fault::new(ErrorCode::AlreadyExists, format!("the recovery key is {key}"));
            return Err(fault.with("hint", "jaco cluster recovery-key rotate").into());
        }
        (Verb::Rotate(_), None) => {
            let fault = Fault::new(ErrorCode::NotFound, "the cluster has no recovery key");
            return Err(fault.with("hint", "jaco cluster recovery-key create").into());
        }
    };
    #[expect(deprecated, reason = "nodes of earlier releases encrypt only to X25519 keys")]
    let key = Identity::generate();
    match &key_file {
        Some(path) => write_key(path, &key).map_err(|error| file_fault(path, &error))?,
        None => have_typed_back(&key)?,
    }
    let public_key = key.to_public().to_string();
    let set = [(ClusterMeta::RECOVERY_KEY.to_owned(), public_key.clone())].into();
    let body = ChangeSettingsRequest { set, ..Default::default() };
    client.call(ChangeSettings { body }).inspect_err(|_| {
        eprint_line(&format!(
            "Keep the key, and record it with: jaco cluster set recovery_key={public_key}"
        ));
    })?;
    let mut text = format!("Backups are now encrypted to {public_key}\n");
    text += "Keep the private key outside the cluster: without it, no backup can be restored.\n";
    text.extend(
        previous.iter().map(|old| format!("Earlier backups still need the key of {old}\n")),
    );
    if previous.is_some() {
        text += &(advice_on_tokens("The old key with an earlier backup") + "\n");
    }
    show(globals, &Recorded { public_key, previous }, || text);
    Ok(())
}

/// Writes a key file as `age-keygen` does. It never replaces one, which older backups may need.
fn write_key(path: &str, key: &Identity) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    writeln!(file, "# public key: {}\n{}", key.to_public(), key.to_string().expose_secret())?;
    file.sync_all()?;
    let path = std::path::absolute(path)?;
    File::open(path.parent().unwrap_or(&path))?.sync_all()
}

fn have_typed_back(key: &Identity) -> Outcome {
    if !has_terminal() {
        return Err(Failure::usage("recovery-key needs --key-file without a terminal"));
    }
    let secret = key.to_string();
    eprint_line(&format!("Store this private key now:\n\n  {}\n", secret.expose_secret()));
    let typed = read_hidden("Paste it back from where you have stored it:");
    if typed.is_ok_and(|typed| typed.trim() == secret.expose_secret()) {
        Ok(())
    } else {
        Err(Failure::usage("that is not the key; nothing was changed"))
    }
}
