//! `jaco volume restore --output`: downloads a backup of volumes into a file.

use super::group::{Group, Subject};
use super::restore::Choice;
use crate::connect::client::Client;
use crate::output::{OutputFile, notice, show};
use crate::verbs::data::at::At;
use crate::verbs::deploy::apply::print_warning;
use crate::verbs::file_fault;
use crate::wait::operations;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{ExportView, VolumeBackupView};
use jaco_endpoints::{ExportQuery, ExportVolumeBackup};
use jaco_model::{ErrorCode, Fault};
use serde::Serialize;
use std::io::Write;

/// JSON output of `volume restore --output`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Exported {
    file: String,
    bytes: u64,
    group: String,
    target: String,
    backup: VolumeBackupView,
    dump: bool,
}

/// The flags of an export.
#[derive(Debug)]
pub(super) struct Export<'a> {
    pub(super) choice: Choice<'a>,
    /// `-` is standard output.
    pub(super) file: &'a str,
    pub(super) dump: bool,
}

pub(super) fn run(
    globals: &Globals,
    client: &Client,
    subject: Subject,
    flags: &Export<'_>,
) -> Outcome {
    let Export { choice, file, dump } = *flags;
    let Group { deployment, service, replica } = only_group(globals, subject, choice)?;
    let at = At::resolve(client, choice.at)?;
    let target = choice.target.map(str::to_owned);
    let query = ExportQuery {
        service,
        replica,
        target,
        backup: at.id,
        at: at.time,
        cluster_time: at.is_cluster_time,
        dump,
    };
    write(globals, client, deployment, query, file)
}

/// Refuses a deployment with several groups, because a file holds one backup.
fn only_group(
    globals: &Globals,
    mut subject: Subject,
    choice: Choice<'_>,
) -> Result<Group, Failure> {
    let groups = if choice.target.is_some() {
        subject.into_groups()
    } else {
        subject.prefer_targets();
        subject.into_backed_up(globals)
    };
    if let [only] = groups.as_slice() {
        return Ok(only.clone());
    }
    let names = Vec::from_iter(groups.iter().map(Group::name)).join(", ");
    Err(Failure::usage(format!("--output writes one backup, so name one of {names}")))
}

fn write(
    globals: &Globals,
    client: &Client,
    deployment: String,
    query: ExportQuery,
    file: &str,
) -> Outcome {
    let failed = |error| file_fault(file, &error);
    let mut output = OutputFile::open(file).map_err(failed)?;
    let mut bytes = 0;
    let download = client.download(ExportVolumeBackup { name: deployment, query }, |part| {
        bytes += part.len() as u64;
        Ok(output.file.write_all(part).map_err(failed)?)
    });
    let interrupted = Failure::Silent(ErrorCode::Canceled.exit_code());
    let view = client.until_interrupted(download).ok_or(interrupted)?;
    let ExportView { group, target, backup, dump, warnings } =
        view.map_err(|failure| explain_cut(failure, bytes))?;
    output.finish().map_err(failed)?;
    warnings.iter().for_each(|warning| print_warning(globals, warning));
    let form = if dump { "the dump" } else { "a tar" };
    let line = format!("Wrote {form} of {group}, {}, {bytes} bytes", operations::name(&backup));
    if output.is_standard_output() {
        notice(globals, &format!("{line}, to standard output"));
    } else {
        let exported = Exported { file: file.to_owned(), bytes, group, target, backup, dump };
        show(globals, &exported, || format!("{line}, to {file}\n"));
    }
    Ok(())
}

/// A daemon that cannot read the rest of a backup can only close the connection.
fn explain_cut(failure: Failure, bytes: u64) -> Failure {
    let Some(cause) = failure.fault() else { return failure };
    if bytes == 0 || cause.code != ErrorCode::Unreachable {
        return failure;
    }
    let message = format!("the export was cut after {bytes} bytes, which are of no use");
    let fault = Fault::new(ErrorCode::RestoreFailed, message).with("cause", &cause.message);
    fault.with("hint", "if the connection was sound, the daemon's log has the reason").into()
}
