//! Files for images that are made of this machine's programs.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::run::Run;

/// A program under the path `name`, and its libraries under their own paths.
///
/// # Errors
/// When one of them cannot be read.
pub fn with_libraries(program: &Path, name: &str) -> Result<Vec<(String, Vec<u8>)>> {
    let listed = Run::of(Command::new("ldd").arg(program))?.exits(0)?.stdout;
    let mut files = vec![(name.to_owned(), fs::read(program)?)];
    for path in listed.split_whitespace().filter_map(|word| word.strip_prefix('/')) {
        files.push((path.to_owned(), fs::read(Path::new("/").join(path))?));
    }
    files.push(("etc/nsswitch.conf".to_owned(), b"hosts: files dns\n".to_vec()));
    Ok(files)
}
