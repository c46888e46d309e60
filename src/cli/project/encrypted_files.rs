//! The encrypted files of secrets and configs. Loading has already decrypted those of variables.

#[cfg(test)]
pub(crate) mod tests;

use crate::project::manifest::OsFiles;
use jaco_manifest::node::{FileId, Node, Position};
use jaco_manifest::{
    BuildStep, Decryption, FileKind, Files, Loaded, ObjectSource, Outcome, Problems, UploadSource,
};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeSet;

/// The largest decrypted secret of a build, in bytes. Linux limits a variable to 128 KiB.
const BUILD_SECRET_MAX: usize = 100 << 10;

/// Checks that the files which services and routes use can be decrypted, before anything is built
/// or sent. An unused file needs no key.
pub(crate) fn check_used(loaded: &Loaded, outcome: &Outcome) -> Result<(), Problems> {
    if !loaded.decryption.is_enabled {
        return Ok(());
    }
    let mut problems = Problems::default();
    for path in used_files(outcome) {
        let Some(bytes) = read_if_encrypted(loaded, &OsFiles, path) else { continue };
        let file = FileId(u16::try_from(problems.files.len()).unwrap_or(u16::MAX));
        if let Err(problem) = loaded.decryption.open(&bytes, Position { file, line: 0, column: 0 })
        {
            problems.files.push(shown(path).to_owned());
            problems.errors.push(problem);
        }
    }
    problems.finish();
    if problems.errors.is_empty() { Ok(()) } else { Err(problems) }
}

/// Refuses to use an encrypted file as it is. Nobody reads a follow's notices, so a commit that
/// encrypts a file or drops the setting would turn the ciphertext into the password.
pub(crate) fn refuse_ciphertext(
    loaded: &Loaded,
    outcome: &Outcome,
    files: &dyn Files,
) -> Result<(), Problems> {
    if !loaded.decryption.refuses_ciphertext() {
        return Ok(());
    }
    let env_file = loaded.decryption.skipped_env_files.first().map(String::as_str);
    let object = used_files(outcome)
        .into_iter()
        .find(|path| read_if_encrypted(loaded, files, path).is_some());
    let Some(path) = env_file.or(object) else { return Ok(()) };
    let at = Position { file: FileId(0), line: 0, column: 0 };
    Err(Problems {
        files: vec![shown(path).to_owned()],
        errors: vec![Decryption::refusal(at)],
        warnings: Vec::new(),
    })
}

fn used_files(outcome: &Outcome) -> BTreeSet<&str> {
    let mounted = outcome.uploads.values().filter_map(|upload| match &upload.source {
        UploadSource::Object(source) => Some(source),
        UploadSource::Path(_) => None,
    });
    let of_routes = outcome.needed_secrets.values().chain(outcome.needed_configs.values());
    let files = mounted.chain(of_routes).filter_map(|source| match source {
        ObjectSource::File(path) => Some(path.as_str()),
        ObjectSource::Environment(_) | ObjectSource::Content(_) => None,
    });
    files.collect()
}

/// Returns a notice for each encrypted secret or config of a project that does not decrypt.
pub(crate) fn notices(loaded: &Loaded, files: &dyn Files) -> Vec<String> {
    if loaded.decryption.is_enabled {
        return Vec::new();
    }
    let sections = ["secrets", "configs"].into_iter().filter_map(|key| loaded.compose.get(key));
    let declared = sections.flat_map(Node::entries);
    let paths = BTreeSet::from_iter(declared.filter_map(|entry| entry.value.get("file")?.text()));
    let encrypted =
        paths.into_iter().filter(|path| read_if_encrypted(loaded, files, path).is_some());
    encrypted.map(|path| Decryption::notice(shown(path))).collect()
}

/// Replaces each encrypted file among the secrets of a build with its text. Docker then gets it in
/// a variable, so that it is never on a disk.
pub(crate) fn decrypt_build_secrets(loaded: &Loaded, step: &mut BuildStep) -> Result<(), Fault> {
    if !loaded.decryption.is_enabled {
        return Ok(());
    }
    for (_, source) in &mut step.secrets {
        let ObjectSource::File(path) = source else { continue };
        let Some(bytes) = read_if_encrypted(loaded, &OsFiles, path) else { continue };
        let file = shown(path);
        let opened = loaded.decryption.open(&bytes, Position::default());
        match String::from_utf8(opened.map_err(|problem| problem.fault(file))?) {
            Ok(text) if text.len() <= BUILD_SECRET_MAX && !text.contains('\0') => {
                *source = ObjectSource::Content(text);
            }
            Ok(_) | Err(_) => return Err(unfit_for_build(file)),
        }
    }
    Ok(())
}

fn unfit_for_build(file: &str) -> Fault {
    let message = format!("{file}: an encrypted secret of a build must be text of at most 100 KiB");
    let hint = "decrypt it before the build, and name the result as the secret's `file`";
    Fault::new(ErrorCode::Unsupported, message).with("file", file).with("hint", hint)
}

/// Leaves out pipes and `/dev/stdin`, which can be read only once. The upload decrypts those, and
/// reports a file that cannot be read.
fn read_if_encrypted(loaded: &Loaded, files: &dyn Files, path: &str) -> Option<Vec<u8>> {
    let path = loaded.compose_dir.join(path);
    let is_descriptor = path.starts_with("/dev/stdin") || path.starts_with("/dev/fd");
    if is_descriptor || files.kind(&path).ok()? != FileKind::File {
        return None;
    }
    files.read(&path).ok().filter(|bytes| loaded.decryption.is_encrypted(bytes))
}

fn shown(path: &str) -> &str {
    path.trim_start_matches("./")
}

/// Hides the decrypted variables in the messages about a project.
pub(crate) fn hide_values(loaded: &mut Loaded, outcome: &mut Outcome) {
    let values = &loaded.decryption.values;
    values.hide_in_problems(&mut outcome.problems);
    outcome.unimplemented.iter_mut().for_each(|problem| values.hide_in_problem(problem));
    for notice in &mut loaded.notices {
        *notice = values.hide_in_text(notice);
    }
}
