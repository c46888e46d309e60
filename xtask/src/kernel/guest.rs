//! Boots a guest in qemu and reads its serial console.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::{ChildGuard, Host, wrapped};

use super::packages::System;
use super::report::Report;

/// A guest without output for this long counts as hung. Every test prints a line when it ends, but
/// emulation is ten to twenty times slower than native code.
const OUTPUT_TIMEOUT: Duration = Duration::from_mins(10);

/// A kernel panic reboots at once, which `-no-reboot` turns into an exit.
const KERNEL_ARGUMENTS: &str = "console=ttyS0 panic=-1 quiet mitigations=off root=/dev/nvme0n1 rw";

/// The file system that a guest starts from.
#[derive(Clone, Copy)]
pub(super) enum Root<'a> {
    /// An initial RAM disk.
    Memory(&'a Path),
    /// An ext4 image that persists across boots.
    Disk { image: &'a Path, kernel_arguments: &'a str },
    /// An initial RAM disk, with an ext4 image beside it. The guest's only reachable address is
    /// 10.0.2.100:1, which leads to a socket of this machine.
    Connected { memory: &'a Path, disk: &'a Path, socket: &'a Path },
}

/// One of several guests on a bridge.
pub(super) struct Member<'a> {
    pub(super) disk: &'a Path,
    /// The name of its interface on the bridge.
    pub(super) tap: &'a str,
    pub(super) mac_address: &'a str,
    pub(super) kernel_arguments: &'a str,
    /// Receives the serial console.
    pub(super) log: &'a Path,
}

/// Starts a guest in the network of a lab host. It runs, also through reboots, until it is dropped.
pub(super) fn start(system: &System, host: &Host, member: &Member<'_>) -> Result<ChildGuard> {
    let Member { disk, tap, mac_address, kernel_arguments, log } = member;
    let mut qemu = emulator(system)?;
    qemu.args(["-smp", "1", "-m", "1024", "-serial", &format!("file:{}", log.display())]);
    qemu.arg("-append").arg(format!("{KERNEL_ARGUMENTS} {kernel_arguments}"));
    qemu.args(disk_options(disk));
    qemu.args(["-netdev", &format!("tap,id=lan,ifname={tap},script=no,downscript=no")]);
    qemu.args(["-device", &format!("virtio-net-pci,netdev=lan,romfile=,mac={mac_address}")]);
    let mut in_host = wrapped(host.command("env"), &qemu);
    Ok(ChildGuard(in_host.stdin(Stdio::null()).spawn().context("cannot start qemu")?))
}

/// Boots a guest and collects its output until it powers off.
pub(super) fn boot(log: &Path, system: &System, root: Root<'_>) -> Result<Report> {
    let mut qemu = emulator(system)?;
    qemu.args(["-smp", "2", "-m", "1536", "-no-reboot", "-serial", "stdio"]).stdout(Stdio::piped());
    let further =
        if let Root::Disk { kernel_arguments, .. } = root { kernel_arguments } else { "" };
    qemu.arg("-append").arg(format!("{KERNEL_ARGUMENTS} {further}"));
    match root {
        Root::Memory(image) => qemu.arg("-initrd").arg(image),
        Root::Disk { image, .. } => qemu.args(disk_options(image)),
        Root::Connected { memory, disk, socket } => {
            let socat = system.file("usr/bin/socat")?;
            let relay = format!("{} STDIO UNIX-CONNECT:{}", socat.display(), socket.display());
            qemu.arg("-initrd").arg(memory).args(disk_options(disk));
            qemu.args(["-device", "virtio-net-pci,netdev=relay,romfile=", "-netdev"])
                .arg(format!("user,id=relay,restrict=on,guestfwd=tcp:10.0.2.100:1-cmd:{relay}"))
        }
    };
    let mut guest = ChildGuard(qemu.spawn().context("cannot start qemu")?);
    let output = guest.0.stdout.take().context("qemu has no output")?;
    let mut log = File::create(log).with_context(|| format!("cannot create {}", log.display()))?;
    let (send, lines) = channel();
    std::thread::spawn(move || {
        let mut output = BufReader::new(output);
        let mut line = Vec::new();
        while output.read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
            let text = String::from_utf8_lossy(&line).trim_end().to_owned();
            line.clear();
            if send.send(text).is_err() {
                return;
            }
        }
    });
    let mut report = Report::default();
    loop {
        match lines.recv_timeout(OUTPUT_TIMEOUT) {
            Ok(line) => {
                println!("{line}");
                writeln!(log, "{line}").context("write the guest's log")?;
                report.line(&line);
            }
            Err(RecvTimeoutError::Disconnected) => return Ok(report),
            Err(RecvTimeoutError::Timeout) => {
                eprintln!("the guest stopped printing output; killing it");
                return Ok(report);
            }
        }
    }
}

/// Returns qemu with the kernel, and without any device.
fn emulator(system: &System) -> Result<Command> {
    let mut qemu = system.command(system.file("usr/bin/qemu-system-x86_64")?);
    for place in ["usr/share/qemu", "usr/share/seabios"] {
        qemu.arg("-L").arg(system.directory(place));
    }
    qemu.args(["-accel", "tcg,thread=multi", "-cpu", "max"]);
    qemu.args(["-nodefaults", "-no-user-config", "-display", "none"]);
    qemu.arg("-kernel").arg(system.kernel());
    Ok(qemu)
}

/// The kernel needs no module for NVMe.
fn disk_options(image: &Path) -> [String; 4] {
    let drive = format!("id=root,if=none,format=raw,cache=unsafe,file={}", image.display());
    ["-device", "nvme,drive=root,serial=root", "-drive", &drive].map(str::to_owned)
}
