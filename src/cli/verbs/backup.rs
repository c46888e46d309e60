//! `jaco backup`: downloads a backup of the cluster into a file.

use crate::client::Client;
use crate::output::{notice, show};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::TakeBackup;
use jaco_model::view::{BackupImages, BackupRequest, BackupView};
use jaco_model::{ErrorCode, Fault};
use serde::Serialize;
use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// write the cluster's state, secrets, project files and own images into one file
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "backup")]
pub(crate) struct Backup {
    /// the file to write; - is standard output. Use -o for the format of the result
    #[argh(option)]
    output: String,
    /// a public age key that opens the backup, besides the recovery key; may be repeated
    #[argh(option)]
    recipient: Vec<String>,
    /// do not encrypt, although there is a key
    #[argh(switch)]
    plaintext: bool,
    /// none, needed for those that no registry serves, or all (default: needed)
    #[argh(option, default = "BackupImages::Needed", from_str_fn(parse_images))]
    images: BackupImages,
}

fn parse_images(text: &str) -> Result<BackupImages, String> {
    serde_json::from_value(text.into()).map_err(|_| "expected none, needed or all".to_owned())
}

/// JSON output of `backup`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct Written {
    file: String,
    bytes: u64,
    snapshot_index: u64,
    cluster_id: String,
    encrypted: bool,
    recipients: Vec<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Backup) -> Outcome {
    let Backup { output: file, recipient: recipients, plaintext, images } = verb;
    let failed = |error| file_fault(&file, &error);
    let (mut target, mut bytes) = (Target::open(&file).map_err(failed)?, 0);
    let call = TakeBackup { body: BackupRequest { recipients, plaintext, images } };
    let download = client.download(call, |part| {
        bytes += part.len() as u64;
        Ok(target.file.write_all(part).map_err(failed)?)
    });
    let view = client.until_interrupted(download).ok_or(Failure::Silent(130))??;
    target.finish().map_err(failed)?;
    if view.recipients.is_empty() && !plaintext {
        let warning = "warning: the backup is not encrypted, and has every secret and the cluster's \
                       CA; `jaco cluster recovery-key create` encrypts the next ones";
        notice(globals, warning);
    }
    if view.stale {
        notice(
            globals,
            "warning: the node has no leader, so the backup may lack the latest changes",
        );
    }
    let (missing, line) = (missing_parts(&view), format!("Wrote {bytes} bytes to {file}"));
    let BackupView { snapshot_index, cluster_id, recipients, .. } = view;
    if file == "-" {
        notice(globals, &format!("Wrote {bytes} bytes to standard output"));
    } else {
        let encrypted = !recipients.is_empty();
        let written = Written { file, bytes, snapshot_index, cluster_id, encrypted, recipients };
        show(globals, &written, || line + "\n");
    }
    missing.map_or(Ok(()), |fault| Err(fault.into()))
}

fn missing_parts(view: &BackupView) -> Option<Fault> {
    let more = view.missing_count.saturating_sub(view.missing.len() as u64);
    let more = (more > 0).then(|| format!("and {more} more, which meta.json lists"));
    let list = Vec::from_iter(view.missing.iter().cloned().chain(more)).join("\n");
    let message = "the backup was written, but lacks parts that no reachable node has";
    let hint = "start their nodes and engines, or apply or create these again; then repeat it";
    let fault = Fault::new(ErrorCode::BackupIncomplete, message).with("missing", list);
    (view.missing_count > 0).then(|| fault.with("hint", hint))
}

/// Returns the error for a file that the user has named.
pub(crate) fn file_fault(path: &str, error: &io::Error) -> Fault {
    let code = match error.kind() {
        io::ErrorKind::NotFound => ErrorCode::NotFound,
        io::ErrorKind::AlreadyExists => ErrorCode::AlreadyExists,
        io::ErrorKind::PermissionDenied => ErrorCode::PermissionDenied,
        _ => ErrorCode::StorageFailed,
    };
    Fault::new(code, format!("{path}: {error}")).with("path", path)
}

/// The place of a backup. A regular file appears only when it is whole.
struct Target {
    file: File,
    /// The temporary path and the final one.
    paths: Option<(PathBuf, PathBuf)>,
}

impl Target {
    fn open(name: &str) -> io::Result<Target> {
        if name == "-" {
            if io::stdout().is_terminal() {
                return Err(io::Error::other("standard output is a terminal; redirect it"));
            }
            return Ok(Target {
                file: io::stdout().as_fd().try_clone_to_owned()?.into(),
                paths: None,
            });
        }
        // A rename would replace a pipe or a device.
        if fs::metadata(name).is_ok_and(|it| !it.is_file()) {
            return Ok(Target { file: File::options().write(true).open(name)?, paths: None });
        }
        let path = fs::canonicalize(name).or_else(|_| std::path::absolute(name))?;
        let partial = path.with_added_extension(format!("{}.partial", std::process::id()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&partial)?;
        Ok(Target { file, paths: Some((partial, path)) })
    }

    fn finish(&self) -> io::Result<()> {
        let Some((partial, path)) = &self.paths else { return Ok(()) };
        self.file.sync_all()?;
        fs::rename(partial, path)?;
        File::open(path.parent().unwrap_or(Path::new("/")))?.sync_all()
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        // After `finish`, there is no such file.
        let _ = self.paths.as_ref().map(|(partial, _)| fs::remove_file(partial));
    }
}
