//! The notices about a project. An apply leaves out those that the last one has printed, which a
//! file in the user's cache directory records.

use crate::connect::client::Client;
use crate::project::manifest::Checked;
use crate::{Globals, notice};
use sha2::{Digest, Sha256};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Prints notices. The default has no memory, and prints all.
#[derive(Debug, Default)]
pub struct Notices {
    file: Option<PathBuf>,
    /// The digests of the notices of the last apply, and of this one.
    last: String,
    current: String,
}

impl Notices {
    /// Recalls the last apply of this project to this cluster.
    pub(crate) fn since_last_apply(client: &Client, checked: &Checked) -> Notices {
        let cluster = client.context().map_or_else(|| client.server().to_string(), str::to_owned);
        let directory = checked.loaded.compose_dir.display();
        let name = digest(&format!("{cluster}\n{directory}\n{}", checked.documents.name));
        let file = cache_directory().map(|cache| cache.join("jaco/notices").join(name));
        let last = file.as_ref().and_then(|file| fs::read_to_string(file).ok());
        Notices { file, last: last.unwrap_or_default(), current: String::new() }
    }

    pub(crate) fn print(&mut self, globals: &Globals, text: &str) {
        let digest = digest(text);
        let is_known = self.last.contains(&digest);
        if !is_known || globals.verbose {
            notice(globals, text);
        }
        if is_known || !globals.quiet {
            self.current.push_str(&format!("{digest}\n"));
        }
    }

    /// Records the notices of an apply that was accepted. If that fails, the next one repeats them.
    pub(crate) fn remember(self) {
        if self.current == self.last {
            return;
        }
        let Some(file) = self.file else { return };
        let Some(directory) = file.parent().filter(|directory| is_own(directory)) else { return };
        let _ = fs::create_dir_all(directory).and_then(|()| fs::write(&file, self.current));
    }
}

pub(crate) fn digest(text: &str) -> String {
    hex::encode(&Sha256::digest(text)[..16])
}

pub(crate) fn cache_directory() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")))
}

/// Returns false below another user's directory, where `sudo` would leave files that belong to root.
pub(crate) fn is_own(path: &Path) -> bool {
    let nearest = path.ancestors().find_map(|ancestor| fs::metadata(ancestor).ok());
    nearest.is_some_and(|metadata| metadata.uid() == rustix::process::geteuid().as_raw())
}
