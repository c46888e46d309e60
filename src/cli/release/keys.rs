//! The keys whose releases this machine trusts.

use crate::Globals;
use crate::output::notice;
use jaco_release::Key;
use jaco_text::Form;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub(super) const DIRECTORY: &str = "/etc/jaco/release-keys";

/// Returns the key of this binary's own release, and those that root has added. Warns about files
/// that it passes over.
pub(super) fn trusted(globals: &Globals) -> Vec<Key> {
    let mut keys = Vec::from_iter(jaco_release::RELEASE_KEY.and_then(Key::parse));
    let files = fs::read_dir(DIRECTORY).into_iter().flatten().flatten().map(|entry| entry.path());
    for file in files.filter(|file| file.extension().is_some_and(|extension| extension == "pub")) {
        match read(&file) {
            Ok(key) => keys.push(key),
            Err(why) => notice(globals, &format!("warning: ignoring {}: {why}", file.display())),
        }
    }
    keys
}

fn read(file: &Path) -> Result<Key, String> {
    // The daemon's user may not choose what root installs.
    let is_only_roots = |path: &Path| {
        path.metadata().is_ok_and(|metadata| metadata.uid() == 0 && metadata.mode() & 0o022 == 0)
    };
    if let Some(path) = file.ancestors().find(|path| !is_only_roots(path)) {
        return Err(format!("only root may own and write {}", path.display()));
    }
    let text = fs::File::open(file).and_then(|file| jaco_text::read(file, Form::Lines));
    let text = text.map_err(|error| error.to_string())?;
    Key::parse(&text).ok_or_else(|| "it is not a public key of minisign".to_owned())
}
