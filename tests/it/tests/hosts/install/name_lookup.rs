//! The released binary uses the name service modules of a host only if that has its own glibc.

use std::env;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_it::Run;
use jaco_it::install::release::PACKAGES_VARIABLE;

/// Downloads from `localhost` without a network, on a host that lists only a module which it lacks.
/// The name resolves only if that list is ignored. Before the second try, the host's glibc changes.
const SCRIPT: &str = r#"
tar -xzf "$1"/jaco-*-linux-amd64.tar.gz --strip-components 1
download() { ./jaco self-upgrade --dry-run --url http://localhost/a 2>&1 | grep Error; }
echo 'hosts: absent' >nsswitch.conf
mount --bind nsswitch.conf /etc/nsswitch.conf
download
printf '#!/bin/sh\necho glibc 9.9\n' >getconf
chmod +x getconf
mount --bind getconf /usr/bin/getconf
download
"#;

#[test]
fn the_modules_of_another_glibc_are_not_loaded() -> Result<()> {
    let packages = env::var_os(PACKAGES_VARIABLE);
    let packages = packages.context("no release; run `cargo xtask test --install`")?;
    let directory = tempfile::tempdir()?;
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "--net", "sh", "-ec", SCRIPT, "sh"]).arg(std::path::absolute(packages)?);
    let run = Run::of(shell.current_dir(&directory))?.exits(0)?;
    let (same_glibc, other_glibc) = run.stdout.split_once('\n').context("no output")?;
    ensure!(same_glibc.contains("dns error"), "{same_glibc}");
    // A development build uses the host's own glibc, and so always its modules.
    let libraries = Run::of(Command::new("ldd").arg(directory.path().join("jaco")))?.stdout;
    let expected = if libraries.contains("libc.so") { "dns error" } else { "tcp connect error" };
    ensure!(other_glibc.contains(expected), "{other_glibc}");
    Ok(())
}
