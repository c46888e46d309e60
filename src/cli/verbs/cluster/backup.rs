//! `jaco backup`: downloads a backup of the cluster into a file, or has it stored in a target.

use crate::connect::client::Client;
use crate::output::{OutputFile, notice, show};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{BackupImages, BackupRequest, BackupView, UploadBackupRequest};
use jaco_endpoints::{TakeBackup, UploadBackup};
use jaco_model::{ErrorCode, Fault};
use serde::Serialize;
use std::io::{self, IsTerminal, Write};

/// back up the cluster itself, without the data in volumes
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "backup")]
pub(crate) struct Backup {
    /// write the backup to this file, or to standard output for -; use -o for the format of the
    /// result
    #[argh(option, arg_name = "FILE")]
    output: Option<String>,
    /// store the backup in this backup target instead of a file
    #[argh(option, arg_name = "TARGET")]
    to: Option<String>,
    /// also encrypt the backup to this public age key; may be repeated
    #[argh(option, arg_name = "KEY")]
    recipient: Vec<String>,
    /// do not encrypt the backup, even if the cluster has a recovery key
    #[argh(switch)]
    plaintext: bool,
    /// the images to include: none, all, or needed for those that are in no registry (default:
    /// needed)
    #[argh(
        option,
        arg_name = "WHICH",
        default = "BackupImages::Needed",
        from_str_fn(parse_images)
    )]
    images: BackupImages,
}

fn parse_images(text: &str) -> Result<BackupImages, String> {
    serde_json::from_value(text.into()).map_err(|_| "expected none, needed or all".to_owned())
}

/// JSON output of `backup`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Written {
    file: String,
    bytes: u64,
    snapshot_index: u64,
    cluster_id: String,
    encrypted: bool,
    recipients: Vec<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Backup) -> Outcome {
    let Backup { output, to, recipient: recipients, plaintext, images } = verb;
    match (output, to) {
        (Some(file), None) => {
            download(globals, client, file, BackupRequest { recipients, plaintext, images })
        }
        (None, Some(_)) if plaintext => {
            Err(Failure::usage("a backup in a target is always encrypted; leave out --plaintext"))
        }
        (None, Some(target)) => {
            upload(globals, client, UploadBackupRequest { target, recipients, images })
        }
        _ => Err(Failure::usage("give either --output FILE or --to TARGET")),
    }
}

fn upload(globals: &Globals, client: &Client, body: UploadBackupRequest) -> Outcome {
    let target = body.target.clone();
    let call = client.request(UploadBackup { body });
    let view = client.until_interrupted(call).ok_or(Failure::Silent(130))??;
    warn_if_stale(globals, &view.backup);
    show(globals, &view, || {
        format!("Stored {} in {target} as {}\n", amount(view.bytes), view.name)
    });
    missing_parts(&view.backup).map_or(Ok(()), |fault| Err(fault.into()))
}

/// Formats a size: rounded for a terminal, and exact for a pipe.
fn amount(bytes: u64) -> String {
    if io::stdout().is_terminal() {
        crate::verbs::observe::stats::size(bytes)
    } else {
        format!("{bytes} bytes")
    }
}

fn download(globals: &Globals, client: &Client, file: String, body: BackupRequest) -> Outcome {
    let plaintext = body.plaintext;
    let failed = |error| file_fault(&file, &error);
    let mut target = OutputFile::open(&file).map_err(failed)?;
    let mut bytes = 0;
    let download = client.download(TakeBackup { body }, |part| {
        bytes += part.len() as u64;
        Ok(target.file.write_all(part).map_err(failed)?)
    });
    let view = client.until_interrupted(download).ok_or(Failure::Silent(130))??;
    target.finish().map_err(failed)?;
    if view.recipients.is_empty() && !plaintext {
        let warning = "warning: the backup is not encrypted, and has every secret and the cluster's \
                       CA; `jaco cluster recovery-key create` encrypts the next ones";
        notice(globals, warning);
        notice(globals, &crate::verbs::advice_on_tokens("This file"));
    }
    warn_if_stale(globals, &view);
    let missing = missing_parts(&view);
    let line = format!("Wrote {} to {file}", amount(bytes));
    let BackupView { snapshot_index, cluster_id, recipients, .. } = view;
    if target.is_standard_output() {
        notice(globals, &format!("Wrote {bytes} bytes to standard output"));
    } else {
        let encrypted = !recipients.is_empty();
        let written = Written { file, bytes, snapshot_index, cluster_id, encrypted, recipients };
        show(globals, &written, || line + "\n");
    }
    missing.map_or(Ok(()), |fault| Err(fault.into()))
}

fn warn_if_stale(globals: &Globals, view: &BackupView) {
    if view.stale {
        notice(
            globals,
            "warning: the node has no leader, so the backup may lack the latest changes",
        );
    }
}

fn missing_parts(view: &BackupView) -> Option<Fault> {
    let more = view.missing_count.saturating_sub(view.missing.len() as u64);
    let more = (more > 0).then(|| format!("and {more} more, which meta.json lists"));
    let list = Vec::from_iter(view.missing.iter().cloned().chain(more)).join("\n");
    let message = "the backup was written, but lacks parts that no reachable node has";
    let hint = "start their nodes and Docker there, or apply or create these again; then repeat it";
    let fault = Fault::new(ErrorCode::BackupIncomplete, message).with("missing", list);
    (view.missing_count > 0).then(|| fault.with("hint", hint))
}

/// Returns the error for a file that the user has named.
pub fn file_fault(path: &str, error: &io::Error) -> Fault {
    let code = match error.kind() {
        io::ErrorKind::NotFound => ErrorCode::NotFound,
        io::ErrorKind::AlreadyExists => ErrorCode::AlreadyExists,
        io::ErrorKind::PermissionDenied => ErrorCode::PermissionDenied,
        _ => ErrorCode::StorageFailed,
    };
    Fault::new(code, format!("{path}: {error}")).with_path(path)
}
