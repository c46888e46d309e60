//! Debian's keepalived with its default timers, which moves an address of its own by VRRP.

use std::env::{self, consts::ARCH};
use std::fs;
use std::net::IpAddr;
use std::process::Stdio;

use anyhow::{Context, Result};
use jaco_it::entry::{self, TIMEOUT};
use jaco_lab::{Host, Lab, Program, Server, until};

/// The priority of the master, and the default priority of a backup.
const MASTER: usize = 150;
const BACKUP: usize = 100;

/// One keepalived on each host.
pub(super) struct Keepalived {
    servers: Vec<Server>,
    pub(super) address: IpAddr,
}

impl Keepalived {
    /// Returns once `master` has the address. Each `round` has its own address and router ID.
    pub(super) fn start(lab: &Lab, master: usize, round: u8) -> Result<Keepalived> {
        let address = lab.spare_address(round).into();
        let mut keepalived = Keepalived { servers: Vec::new(), address };
        let count = lab.hosts().len();
        // Backups of equal priority would take over at the same moment.
        for (rank, priority) in [MASTER, BACKUP, BACKUP - 10].into_iter().enumerate().take(count) {
            let host = &lab.hosts()[(master + rank) % count];
            keepalived.servers.push(spawn(host, address, round, priority)?);
        }
        entry::await_holder(lab, address, |holder| holder == master)?;
        Ok(keepalived)
    }

    /// The process that speaks VRRP removes the address when its parent has ended.
    pub(super) fn stop(self, lab: &Lab, lost: usize) -> Result<()> {
        drop(self.servers);
        until("the end of keepalived", TIMEOUT, || {
            let holders = entry::holders(lab, self.address)?;
            Ok(holders.iter().all(|holder| *holder == lost).then_some(()))
        })
    }
}

fn spawn(host: &Host, address: IpAddr, round: u8, priority: usize) -> Result<Server> {
    let file = |extension: &str| host.run_dir().join(format!("keepalived-{round}.{extension}"));
    let config = format!(
        "vrrp_instance site {{\ninterface eth0\nvirtual_router_id {round}\npriority {priority}\n\
         virtual_ipaddress {{\n{address}\n}}\n}}\n"
    );
    fs::write(file("conf"), config)?;
    let program = Program::fetch("keepalived", "keepalived")?;
    let mut command = host.command(program.path());
    // The program is ROOT/usr/sbin/keepalived. Unlike most libraries, libnl is below ROOT/lib.
    let root = program.path().ancestors().nth(3).context("keepalived's directory")?;
    let libraries = ["usr/lib", "lib"].map(|name| root.join(format!("{name}/{ARCH}-linux-gnu")));
    command.env("LD_LIBRARY_PATH", env::join_paths(libraries)?);
    command.args(["--vrrp", "--dont-fork", "--dont-respawn", "--no-syslog"]);
    command.arg("--use-file").arg(file("conf")).arg("--pid").arg(file("pid"));
    command.arg("--vrrp_pid").arg(file("vrrp"));
    Ok(command.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?.into())
}
