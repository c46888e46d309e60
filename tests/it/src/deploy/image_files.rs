//! Collects the files for images built from local programs.

use std::fs;

use anyhow::Result;

use jaco_lab::Program;

/// Returns the program at path `name`, and its shared libraries at their original paths.
pub fn with_libraries(program: &Program, name: &str) -> Result<Vec<(String, Vec<u8>)>> {
    let mut files = Vec::new();
    for (inside, source) in program.files()? {
        let path =
            if source == program.path() { name.to_owned() } else { inside.display().to_string() };
        files.push((path, fs::read(source)?));
    }
    files.push(("etc/nsswitch.conf".to_owned(), b"hosts: files dns\n".to_vec()));
    Ok(files)
}
