//! Starts the user's browser.
//!
//! Other users can read a command line, so the browser gets the name of a private file that
//! redirects to the address.

use super::login::secret;
use crate::Failure;
use crate::connect::contexts::io_fault;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::Stdio;
use tokio::process::Command;

/// The file that leads to the address. It is removed when this is dropped.
pub(super) struct Redirect(PathBuf);

impl Drop for Redirect {
    fn drop(&mut self) {
        // Its key ends with this process in any case.
        let _ = fs::remove_file(&self.0);
    }
}

/// Returns the program that opens a page, if there is one.
pub(super) fn program() -> Option<OsString> {
    let variable = |name| std::env::var_os(name).filter(|text| !text.is_empty());
    match variable("BROWSER") {
        Some(program) => Some(program),
        None if cfg!(target_os = "macos") => Some("open".into()),
        // Without a display, xdg-open would start a text browser.
        None => variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).map(|_| "xdg-open".into()),
    }
}

/// Starts `program` for `url`, which must need no escapes in HTML.
pub(super) fn open(program: &OsStr, url: &str) -> Result<Redirect, Failure> {
    let (mut command, redirect) = prepare(program, url)?;
    command.spawn().map_err(|error| io_fault("start", program.as_ref(), &error))?;
    Ok(redirect)
}

fn prepare(program: &OsStr, url: &str) -> Result<(Command, Redirect), Failure> {
    let path = std::env::temp_dir().join(format!("jaco-ui-{}.html", secret()?));
    let unwritten = |error| io_fault("write", &path, &error);
    let file = File::options().write(true).create_new(true).mode(0o600).open(&path);
    let mut file = file.map_err(unwritten)?;
    let redirect = Redirect(path.clone());
    writeln!(file, r#"<!doctype html><meta http-equiv="refresh" content="0;url={url}">"#)
        .map_err(unwritten)?;
    let mut command = Command::new(program);
    command.arg(&path).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // In a process group of its own, the browser outlives Ctrl-C.
    command.env_remove("JACO_TOKEN").process_group(0);
    Ok((command, redirect))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn the_key_is_only_in_a_private_file_that_is_removed() {
        let url = "http://127.0.0.1:7080/?key=hush";
        let (command, redirect) = prepare("browser".as_ref(), url).unwrap();
        let path = redirect.0.clone();
        assert_eq!(Vec::from_iter(command.as_std().get_args()), [&path]);
        assert!(fs::read_to_string(&path).unwrap().contains(url));
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        drop(redirect);
        assert!(!path.try_exists().unwrap());
    }
}
