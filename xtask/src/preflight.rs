//! Tries what labs need, before a task installs anything or compiles the product.
//!
//! The user id says too little: root in a container usually can create neither a namespace nor a
//! control group. So each check performs the operation, with programs that every Debian has. Each
//! error says what to run instead.

mod disk_space;
mod sudo;

use std::env;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use jaco_lab::{CpuGroup, DATA_ROOT};
use rustix::thread::{CapabilitySet, capabilities};

pub(crate) use disk_space::check_build_space;

const WITHOUT_LABS: &str = "Labs are simulated hosts (docs/testing.md). `cargo test` needs none.";

/// Fails unless the product can be built and run in any lab here.
pub(crate) fn check() -> Result<()> {
    check_for_one_host()?;
    disk_space::check_space_for_copies()
}

/// Like [`check`], for a lab that copies no volume to another host.
pub(crate) fn check_for_one_host() -> Result<()> {
    check_privileges()?;
    // The probe and the binaries of releases are built for this processor.
    ensure!(env::consts::ARCH == "x86_64", "labs need an x86-64 processor.\n{WITHOUT_LABS}");
    check_build_space()?;
    disk_space::check_lab_space()
}

/// Fails unless this process may create the hosts of a lab.
pub(crate) fn check_privileges() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        bail!(
            "labs need root. This installs Docker if it is missing, and builds again:\n    {}\n\
             {WITHOUT_LABS}",
            sudo::same_task()?
        );
    }
    if let Err(cause) = try_namespaces().and_then(|()| try_control_group()) {
        bail!(
            "labs need a root with all privileges, and this one may be in a container: {cause:#}.\n\
             Use the host or a virtual machine, or run this in the clone on the host:\n    \
             docker run --rm --init --privileged --cgroupns=host -v {DATA_ROOT} \
             -v \"$PWD:/jaco\" -w /jaco -e CARGO_TARGET_DIR=/jaco/target/root rust:{rust}-bookworm {task}\n{WITHOUT_LABS}",
            rust = env!("CARGO_PKG_RUST_VERSION"),
            task = sudo::task_line(),
        );
    }
    // A plain `su` keeps the user's PATH, in which neither dpkg nor a lab finds its programs.
    let search = env::var_os("PATH").unwrap_or_default();
    ensure!(
        env::split_paths(&search).any(|directory| directory == Path::new("/usr/sbin")),
        "labs need /usr/sbin in PATH. Run:\n    PATH=\"$PATH:/usr/sbin:/sbin\" {}",
        sudo::task_line()
    );
    Ok(())
}

fn try_namespaces() -> Result<()> {
    // Creating a link would need `ip`, which may not be installed yet.
    let may_create_links = capabilities(None)?.effective.contains(CapabilitySet::NET_ADMIN);
    ensure!(may_create_links, "it lacks CAP_NET_ADMIN");
    // Each engine turns on forwarding in its namespace, which a read-only /proc/sys prevents.
    let mut unshare = Command::new("unshare");
    unshare.args([
        "--net",
        "--uts",
        "--mount",
        "sh",
        "-c",
        "echo 1 >/proc/sys/net/ipv4/ip_forward",
    ]);
    let output = unshare.output().context("cannot start unshare, of the package util-linux")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "it cannot set up a namespace ({})", error.trim());
    Ok(())
}

fn try_control_group() -> Result<()> {
    let name = format!("jaco-preflight-{}", std::process::id());
    let group = CpuGroup::create(&name).context("it cannot create a control group")?;
    // Where no hierarchy is mounted, the group is an ordinary directory without counters.
    let time = group.time();
    group.remove_if_empty();
    time.map(drop).context("it has no control groups in /sys/fs/cgroup")
}
