//! Manages the `jaco` user, its groups and the systemd service through the system's own tools.

use super::Error;
use jaco_cli::{Globals, eprint_line};
use jaco_daemon::find_id;
use std::fs::Permissions;
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

pub(crate) fn require_root() -> Result<(), Error> {
    if rustix::process::geteuid().is_root() { Ok(()) } else { Err(Error::NotRoot) }
}

/// Creates user and group `jaco` and adds the user to group `docker`. Returns warnings.
pub(super) fn create_user(sysusers: &str) -> Result<Vec<String>, Error> {
    match run_tool("systemd-sysusers", &["-"], Some(sysusers)) {
        Err(Error::Tool { .. }) | Ok(ToolStatus::Missing) => create_user_with_shadow()?,
        Err(error) => return Err(error),
        Ok(ToolStatus::Done) => {}
    }
    // The unit does not start without the group. A Docker that is installed later adopts it.
    if id_of("/etc/group", "docker")?.is_none() {
        run_required("groupadd", &["--system", "docker"])?;
    }
    run_required("usermod", &["-a", "-G", "docker", "jaco"])?;
    Ok(vec![
        "members of group jaco are administrators of the cluster, like root on this host".into(),
        "user jaco is now in group docker, which equals root on this host".into(),
    ])
}

/// Creates user and group with the shadow tools, for hosts without systemd-sysusers.
fn create_user_with_shadow() -> Result<(), Error> {
    if id_of("/etc/group", "jaco")?.is_none() {
        run_required("groupadd", &["--system", "jaco"])?;
    }
    if id_of("/etc/passwd", "jaco")?.is_none() {
        run_required(
            "useradd",
            &[
                "--system",
                "--gid",
                "jaco",
                "--no-create-home",
                "--home-dir",
                "/var/lib/jaco",
                "--shell",
                "/usr/sbin/nologin",
                "jaco",
            ],
        )?;
    }
    Ok(())
}

/// Removes user and group `jaco`.
pub(super) fn remove_user() -> Result<(), Error> {
    if id_of("/etc/passwd", "jaco")?.is_some() {
        run_required("userdel", &["jaco"])?;
    }
    // Most systems remove a user's own group with the user.
    if id_of("/etc/group", "jaco")?.is_some() {
        run_required("groupdel", &["jaco"])?;
    }
    Ok(())
}

/// Returns the id of a group that must exist.
pub(super) fn group_id(name: &str) -> Result<u32, Error> {
    let found = id_of("/etc/group", name)?;
    let missing = || io::Error::new(io::ErrorKind::NotFound, format!("no group {name}"));
    found.ok_or_else(|| Error::file(Path::new("/etc/group"), missing()))
}

fn id_of(file: &str, name: &str) -> Result<Option<u32>, Error> {
    let text = std::fs::read_to_string(file);
    let text = text.map_err(|error| Error::file(Path::new(file), error))?;
    Ok(find_id(&text, name))
}

/// Creates the data directory, owned by `jaco`. Mode 0711 lets others reach the CA certificate.
pub(super) fn create_state_dir(dir: &Path) -> Result<(), Error> {
    let made = std::fs::create_dir_all(dir)
        .and_then(|()| std::fs::set_permissions(dir, Permissions::from_mode(0o711)));
    made.map_err(|error| Error::file(dir, error))?;
    let user = id_of("/etc/passwd", "jaco")?;
    chown(dir, user, Some(group_id("jaco")?)).map_err(|error| Error::file(dir, error))
}

/// Starts the daemon unless it runs. One that is still starting begins again if files have `changed`.
pub(super) fn start(changed: bool) -> Result<(), Error> {
    if changed {
        systemctl(&["try-restart", "jaco.service"])?;
    }
    systemctl(&["start", "jaco.socket", "jaco.service"])
}

/// Returns the output of a query, unless it fails.
pub(super) fn systemctl_output(args: &[&str]) -> Option<String> {
    let output = command("systemctl", args).stdout(Stdio::piped()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(super) fn spawn_systemctl(args: &[&str]) -> io::Result<Child> {
    command("systemctl", args).spawn()
}

pub(super) fn systemctl(args: &[&str]) -> Result<(), Error> {
    run_required("systemctl", args)
}

/// Enables the service at boot. Prints a notice without systemd, and a warning on failure.
pub(crate) fn enable(globals: &Globals) {
    match run_tool("systemctl", &["enable", "jaco.service"], None) {
        Ok(ToolStatus::Done) => {}
        Ok(ToolStatus::Missing) => {
            jaco_cli::notice(globals, "notice: no systemctl here; nothing starts jacod at boot");
        }
        Err(error) => eprint_line(&format!("warning: jacod does not start at boot: {error}")),
    }
}

/// The result of running a tool that may not be installed.
enum ToolStatus {
    Done,
    Missing,
}

fn run_required(program: &str, args: &[&str]) -> Result<(), Error> {
    match run_tool(program, args, None)? {
        ToolStatus::Done => Ok(()),
        ToolStatus::Missing => {
            Err(Error::Tool { command: program.to_owned(), reason: "not found".to_owned() })
        }
    }
}

/// Builds a silent command, in a process group that Ctrl-C does not reach.
fn command(program: &str, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(args).process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// Runs a tool to completion, with `input` on its standard input.
fn run_tool(program: &str, args: &[&str], input: Option<&str>) -> Result<ToolStatus, Error> {
    let failed = |reason| Error::Tool { command: format!("{program} {}", args.join(" ")), reason };
    let stdin = if input.is_some() { Stdio::piped() } else { Stdio::null() };
    let child = command(program, args).stdin(stdin).stderr(Stdio::piped()).spawn();
    let mut child = match child {
        Ok(child) => child,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(ToolStatus::Missing),
        Err(error) => return Err(failed(error.to_string())),
    };
    if let (Some(mut stdin), Some(input)) = (child.stdin.take(), input) {
        stdin.write_all(input.as_bytes()).map_err(|error| failed(error.to_string()))?;
    }
    let output = child.wait_with_output().map_err(|error| failed(error.to_string()))?;
    if output.status.success() {
        return Ok(ToolStatus::Done);
    }
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(failed(if stderr.is_empty() { output.status.to_string() } else { stderr }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_find_their_ids() {
        let text = "root:x:0:0:root:/root:/bin/sh\njaco:x:990:989::/var/lib/jaco:/bin/false\n";
        assert_eq!(find_id(text, "jaco"), Some(990));
        assert_eq!(find_id(text, "jac"), None);
    }
}
