//! Files on the machine that labs and tasks list or make.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::output;

/// Lists the files in a directory and in all below it.
pub fn files_below(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_below(&path)?);
        } else {
            files.push(path);
        }
    }
    Ok(files)
}

/// Writes a self-signed certificate to `STEM.crt` and its key to `STEM.key`. Returns both as PEM.
pub fn self_signed(directory: &Path, stem: &str, domain: &str) -> Result<String> {
    let options = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN={domain} \
         -addext subjectAltName=DNS:{domain} -keyout {stem}.key -out {stem}.crt"
    );
    output(Command::new("openssl").current_dir(directory).args(options.split(' ')))?;
    let read = |extension| fs::read_to_string(directory.join(stem).with_extension(extension));
    Ok(read("crt")? + &read("key")?)
}
