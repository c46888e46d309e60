//! The run in which `jaco cluster reboot` takes three guests with systemd through their reboots.
//!
//! A lab host is the user's laptop. The guests hang on a bridge in its network namespace and have no
//! route, so they reach nothing else. Their script is `reboots.sh`.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::install::reboot::{form_cluster, hosts_in, with_ledger};
use jaco_it::install::site::Site;
use jaco_lab::ledger::Database;
use jaco_lab::{ChildGuard, Host, Lab, LabOptions, Laptop, output, until_every};

use super::debian::{Base, Debian};
use super::guest::{self, Member};
use super::packages::System;

/// The filter that selects this run.
pub(super) const RUN: &str = "reboots";

const GUESTS: [u8; 3] = [1, 2, 3];
const ENTRY: u8 = 100;
const LAPTOP: u8 = 254;

/// Three emulated guests load an image and install JACO at once.
const SET_UP_TIMEOUT: Duration = Duration::from_mins(30);
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The guests have no udev, without which systemd-networkd configures nothing.
const NETWORK_UNIT: &str = "[Unit]
Before=network.target docker.service jaco.service ssh.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=modprobe -a virtio_pci virtio_net
ExecStart=ip address add ${ADDRESS}/24 dev eth0
ExecStart=ip link set eth0 up
";

pub(super) fn test(cache: &Path, system: &System) -> Result<()> {
    let lab = Lab::up(LabOptions::new(RUN, 1))?;
    let host = &lab.hosts()[0];
    let laptop = Laptop::new(host, &[])?;
    Database::Postgres.import(&lab)?;
    let debian = stage(cache, system, host)?;
    make_bridge(host)?;
    println!("==> boot three guests; it is slow, see {}/serial-guest-*.log", cache.display());
    let guests = GUESTS.iter().map(|number| start(cache, system, &debian, host, *number));
    let guests = guests.collect::<Result<Vec<_>>>()?;

    // The guests have installed this very file, so it is not copied to them.
    let site = Site { jaco: debian.root.join("opt/jaco-new"), laptop, servers: &[] };
    reboot_under_load(&site)?;
    println!("ok: three guests have rebooted without a failed request or a lost write");
    drop(guests);
    lab.down()
}

fn reboot_under_load(site: &Site<'_>) -> Result<()> {
    let hosts = GUESTS.map(|number| address(number).to_string());
    let ssh = |host: &str, line: &str| output(site.laptop.command("ssh").args([host, line]));
    for host in &hosts {
        until_every("the set-up of a guest", SET_UP_TIMEOUT, POLL_INTERVAL, || {
            Ok(ssh(host, "test -e /root/is-set-up").ok())
        })?;
    }
    form_cluster(site, &hosts, address(ENTRY).into())?;
    with_ledger(site, address(ENTRY).into(), || {
        let report = site.ok("--request-timeout 60s cluster reboot")?;
        ensure!(hosts_in(&report, "rebooted")?.len() == hosts.len(), "{report:#}");
        Ok(())
    })?;
    for host in &hosts {
        let boots = ssh(host, "cat /root/boots")?;
        ensure!(boots.lines().count() == 2, "{host} has had these boots:\n{boots}");
    }
    Ok(())
}

fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 168, 7, number)
}

/// Adds the image, the network and the laptop's key to Debian, and makes its host key known.
fn stage<'a>(cache: &Path, system: &'a System, laptop: &Host) -> Result<Debian<'a>> {
    let debian = Debian::stage(cache, system, &Base::PLAIN, include_str!("reboots.sh"))?;
    let root = &debian.root;
    let archive = root.join("opt/ledger.tar").display().to_string();
    laptop.run_docker(&["save", "--output", &archive, Database::Postgres.image()])?;

    let units = root.join("etc/systemd/system");
    fs::write(units.join("address.service"), NETWORK_UNIT)?;
    symlink("../address.service", units.join("multi-user.target.wants/address.service"))?;

    fs::create_dir_all(root.join("root/.ssh"))?;
    fs::copy(laptop.path("/root/.ssh/id_ed25519.pub"), root.join("root/.ssh/authorized_keys"))?;
    let host_key = fs::read_to_string(root.join("etc/ssh/ssh_host_ed25519_key.pub"))?;
    let addresses = GUESTS.map(|number| address(number).to_string()).join(",");
    fs::write(laptop.path("/root/.ssh/known_hosts"), format!("{addresses} {host_key}"))?;
    Ok(debian)
}

fn make_bridge(laptop: &Host) -> Result<()> {
    // The firewall of this host's engine would drop the packets between the guests.
    let script = format!(
        "echo 0 >/proc/sys/net/bridge/bridge-nf-call-iptables
        ip link add guests type bridge
        ip address add {}/24 dev guests
        ip link set guests up",
        address(LAPTOP)
    );
    laptop.run_script(&script).map(drop)
}

fn start(
    cache: &Path,
    system: &System,
    debian: &Debian<'_>,
    laptop: &Host,
    number: u8,
) -> Result<ChildGuard> {
    let name = format!("guest-{number}");
    laptop.run_script(&format!(
        "ip tuntap add {name} mode tap; ip link set {name} master guests up"
    ))?;
    let disk = cache.join(format!("{name}.ext4"));
    debian.make_disk(&disk, &[RUN])?;
    let kernel_arguments = format!(
        "systemd.hostname={name} systemd.machine_id={number:032x} systemd.setenv=ADDRESS={}",
        address(number)
    );
    let member = Member {
        disk: &disk,
        tap: &name,
        mac_address: &format!("52:54:00:00:00:{number:02x}"),
        kernel_arguments: &kernel_arguments,
        log: &cache.join(format!("serial-{name}.log")),
    };
    guest::start(system, laptop, &member).with_context(|| format!("cannot start {name}"))
}
