//! `jaco diff`: compares local files with the current revision, or two revisions.

use crate::connect::client::Client;
use crate::output::unified_diff::unified_diff;
use crate::output::{notice, show};
use crate::project::input_flags::with_input_flags;
use crate::project::manifest::{Checked, load_valid};
use crate::project::{self, upload};
use crate::verbs::deploy::plan::EXIT_CHECK_FAILED;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{DiffFile, DiffView, MountedFileView, ProjectFiles};
use jaco_endpoints::{CompareFiles, DeploymentQuery, GetDeployment};
use jaco_manifest::node::Node;
use jaco_manifest::{DecryptedValues, Loaded, ObjectSource, UploadSource};
use jaco_model::{ContentId, ErrorCode};
use std::collections::BTreeMap;

with_input_flags! {
    /// compare your files with what is deployed
    #[derive(Clone, Debug, FromArgs, ArgsInfo)]
    #[argh(subcommand, name = "diff")]
    pub(crate) struct Diff {
        /// the files of a project, or one or two revisions such as shop@3 or @3 (default: .)
        #[argh(positional, arg_name = "PATH|REVISION")]
        what: Vec<String>,
        /// also show decrypted variables and values that look like secrets
        #[argh(switch)]
        reveal: bool,
        /// exit with code 5 if there is a difference
        #[argh(switch)]
        exit_code: bool,
    }
}

/// One side of a comparison.
#[derive(Default)]
struct Side {
    deployment: String,
    label: String,
    compose: String,
    jaco: String,
    files: Vec<MountedFileView>,
}

pub(crate) fn run(globals: &Globals, client: &Client, mut verb: Diff) -> Outcome {
    // `@3` is a revision of this directory's project.
    let selected = globals.with_project(verb.input_flags(globals, None));
    for what in verb.what.iter_mut().filter(|what| what.starts_with('@')) {
        what.insert_str(0, &project::deployment(&selected, None)?);
    }
    let (from, to) = match verb.what.as_slice() {
        [left, right] => {
            let left = revision(client, left, verb.reveal)?;
            // A bare number on the right is a revision of the same deployment.
            let same = right.parse::<u64>().map(|number| format!("{}@{number}", left.deployment));
            (left, revision(client, same.as_deref().unwrap_or(right), verb.reveal)?)
        }
        [one] if one.contains('@') => {
            let left = revision(client, one, verb.reveal)?;
            let right = revision(client, &left.deployment.clone(), verb.reveal)?;
            (left, right)
        }
        [] | [_] => files(globals, client, &verb)?,
        _ => {
            return Err(Failure::usage("diff takes a PATH, or one or two <deployment>@<revision>"));
        }
    };
    let view = compare(&from, &to);
    show(globals, &view, || view.files.iter().map(|file| file.diff.as_str()).collect());
    if view.differs && verb.exit_code { Err(Failure::Silent(EXIT_CHECK_FAILED)) } else { Ok(()) }
}

/// Fetches `<deployment>@<revision>`, or the current revision of `<deployment>`.
fn revision(client: &Client, text: &str, reveal: bool) -> Result<Side, Failure> {
    let (deployment, number) = match text.split_once('@') {
        Some((deployment, number)) => {
            let number: u64 = number
                .parse()
                .map_err(|_| Failure::usage(format!("{text}: the revision is not a number")))?;
            (deployment, Some(number))
        }
        None => (text, None),
    };
    let query = DeploymentQuery { revision: number, reveal };
    let view = client.call(GetDeployment { name: deployment.to_owned(), query })?;
    Ok(Side {
        deployment: view.name,
        label: view.applied_revision.to_string(),
        compose: view.compose_yaml,
        jaco: view.jaco_yaml,
        files: view.files,
    })
}

/// Returns the current revision and the local files. A missing deployment counts as empty.
fn files(globals: &Globals, client: &Client, verb: &Diff) -> Result<(Side, Side), Failure> {
    let mut checked = load_valid(globals, &verb.input_flags(globals, verb.what.first()))?;
    let name = checked.documents.name.clone();
    let mut from = match revision(client, &name, verb.reveal) {
        Ok(side) => side,
        Err(failure) if failure.is(ErrorCode::DeploymentNotFound) => {
            Side { label: "0".to_owned(), ..Side::default() }
        }
        Err(failure) => return Err(failure),
    };
    // A revision from before feature level 6 lacks the disabled services of unchanged files.
    if !from.compose.contains(jaco_manifest::DISABLED_KEY) {
        checked.loaded.compose.remove(jaco_manifest::DISABLED_KEY);
    }
    // The server masks its side, so unmasked local secrets would show up as differences.
    if !verb.reveal {
        jaco_manifest::redact(&mut checked.loaded.compose);
        if let Some(overlay) = &mut checked.loaded.overlay
            && jaco_manifest::redact(overlay)
        {
            checked.documents.jaco = jaco_manifest::emit(overlay);
        }
    }
    let mut to = Side {
        deployment: name,
        label: "files".to_owned(),
        files: local_versions(globals, client, &checked, &from.files)?,
        compose: jaco_manifest::emit(&checked.loaded.compose),
        jaco: checked.documents.jaco,
    };
    let Loaded { compose, overlay, decryption, .. } = checked.loaded;
    if decryption.is_enabled && !verb.reveal {
        (from.compose, to.compose) =
            hide_decrypted(&from.compose, Some(compose), &decryption.values);
        (from.jaco, to.jaco) = hide_decrypted(&from.jaco, overlay, &decryption.values);
    }
    Ok((from, to))
}

/// Returns the texts of a deployed and a local document without their decrypted values.
fn hide_decrypted(
    deployed: &str,
    local: Option<Node>,
    values: &DecryptedValues,
) -> (String, String) {
    let deployed = jaco_manifest::parse_document(deployed, "").ok().filter(|root| !root.is_null());
    let deployed = deployed.map(|mut root| {
        jaco_manifest::redact_deployed(&mut root, local.as_ref(), values);
        jaco_manifest::emit(&root)
    });
    let local = local.map(|mut root| {
        values.hide_in_document(&mut root);
        jaco_manifest::emit(&root)
    });
    (deployed.unwrap_or_default(), local.unwrap_or_default())
}

/// Returns the versions of the deployed files that an apply would mount.
fn local_versions(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
    deployed: &[MountedFileView],
) -> Result<Vec<MountedFileView>, Failure> {
    let mut files = Vec::new();
    let mut local = Vec::new();
    for file in deployed {
        match (upload::source_of(checked, &file.name), file.newest.clone()) {
            (Some(source), _) => local.push((file, source)),
            (None, Some(content)) => files.push(MountedFileView { content, ..file.clone() }),
            (None, None) => {}
        }
    }
    // Digests are keyed, so only the daemon can compute one.
    let sent = upload::sources(client, checked, local.iter().map(|(_, source)| source))?;
    let mut changed = BTreeMap::new();
    for ((file, source), sent) in local.into_iter().zip(sent) {
        let content = match sent {
            Ok(content) => {
                if content != file.content {
                    changed.insert(file.name.clone(), content.clone());
                }
                content
            }
            Err(reason) => {
                notice(globals, &format!("warning: {} is not compared: {reason}", file.name));
                unreadable_content(file, &source)
            }
        };
        files.push(MountedFileView { content, ..file.clone() });
    }
    let kept = kept_files(client, checked, changed)?;
    files.retain(|file| !kept.contains(&file.name));
    Ok(files)
}

/// A pipeline may compare the files without having the secrets in its environment. Any other source
/// that cannot be read differs.
fn unreadable_content(deployed: &MountedFileView, source: &UploadSource) -> ContentId {
    if matches!(source, UploadSource::Object(ObjectSource::Environment(_))) {
        return deployed.content.clone();
    }
    "".into()
}

/// Returns the names of the uploads in whose place an apply would keep the deployed version.
fn kept_files(
    client: &Client,
    checked: &Checked,
    content: BTreeMap<String, ContentId>,
) -> Result<Vec<String>, Failure> {
    let Some(project) = checked.documents.project.clone() else { return Ok(Vec::new()) };
    if content.is_empty() {
        return Ok(Vec::new());
    }
    let name = checked.documents.name.clone();
    let body = ProjectFiles { content, ..project };
    client.call(CompareFiles { name, body })
}

fn compare(from: &Side, to: &Side) -> DiffView {
    let pairs = [("compose.yaml", &from.compose, &to.compose), ("jaco.yaml", &from.jaco, &to.jaco)];
    let mut files: Vec<DiffFile> = pairs
        .into_iter()
        .map(|(name, old, new)| DiffFile {
            name: name.to_owned(),
            diff: unified_diff(
                (&format!("{name} {}", from.label), old),
                (&format!("{name} {}", to.label), new),
            ),
        })
        .collect();
    // A file that only one side mounts shows in the documents. Content may be secret or binary.
    let is_changed = |old: &&MountedFileView| {
        to.files.iter().any(|new| new.name == old.name && new.content != old.content)
    };
    files.extend(from.files.iter().filter(is_changed).map(|MountedFileView { name, .. }| {
        DiffFile {
            name: name.clone(),
            diff: format!("{name} differs between {} and {}\n", from.label, to.label),
        }
    }));
    DiffView {
        deployment: to.deployment.clone(),
        from: from.label.clone(),
        to: to.label.clone(),
        differs: files.iter().any(|file| !file.diff.is_empty()),
        files,
    }
}
