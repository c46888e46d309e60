//! Names, addresses and paths of a lab, all derived from its number.
//!
//! Teardown works from the number alone, so a lab can be removed whatever state its owner left.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// Runtime directory of all labs. Kept short because socket paths are limited to 107 bytes.
pub(crate) const RUN_ROOT: &str = "/run/jaco-lab";

/// Default directory for the engines' images and containers.
pub const DATA_ROOT: &str = "/var/lib/jaco-lab";

/// Every mount under these directories belongs to a lab.
pub(crate) const LAB_DIRECTORIES: [&str; 2] = [RUN_ROOT, DATA_ROOT];

/// Numbers a lab may have; the number is the third byte of its subnet.
pub const NUMBERS: RangeInclusive<u8> = 1..=250;

/// Largest number of hosts: the bridge itself has the address .254.
pub(crate) const HOSTS_MAX: u8 = 99;

/// A lab's number and data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LabLayout {
    pub(crate) number: u8,
    pub(crate) data_dir: PathBuf,
}

impl LabLayout {
    pub(crate) fn run_dir(&self) -> PathBuf {
        Path::new(RUN_ROOT).join(self.number.to_string())
    }

    /// Name of the bridge; interface names are limited to 15 bytes.
    pub(crate) fn bridge(&self) -> String {
        format!("jacolab{}", self.number)
    }

    pub(crate) fn bridge_address(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 213, self.number, 254)
    }

    /// Returns one of 50 addresses that neither a host nor the bridge has.
    pub(crate) fn spare_address(&self, index: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 213, self.number, 200 + index % 50)
    }

    /// Parent of all control groups of the lab's containers.
    pub(crate) fn cgroup(&self) -> String {
        format!("jacolab{}", self.number)
    }

    pub(crate) fn host(&self, index: u8) -> HostLayout {
        let name = format!("node-{index}");
        HostLayout {
            veth: format!("jacolab{}-{index}", self.number),
            address: Ipv4Addr::new(10, 213, self.number, index),
            run_dir: self.run_dir().join(&name),
            data_dir: self.data_dir.join(&name),
            cgroup: self.cgroup(),
            name,
        }
    }
}

/// Names, address and paths of one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostLayout {
    pub(crate) name: String,
    /// The end of the veth pair that is on the bridge.
    pub(crate) veth: String,
    pub(crate) address: Ipv4Addr,
    pub(crate) run_dir: PathBuf,
    pub(crate) data_dir: PathBuf,
    pub(crate) cgroup: String,
}

impl HostLayout {
    pub(crate) fn net_namespace(&self) -> PathBuf {
        self.run_dir.join("net")
    }

    pub(crate) fn uts_namespace(&self) -> PathBuf {
        self.run_dir.join("uts")
    }

    /// Only a host in a user namespace has this file.
    pub(crate) fn user_namespace(&self) -> PathBuf {
        self.run_dir.join("user")
    }

    /// Private mount that holds the mount namespace file.
    pub(crate) fn mount_directory(&self) -> PathBuf {
        self.run_dir.join("mounts")
    }

    pub(crate) fn mount_namespace(&self) -> PathBuf {
        self.mount_directory().join("mnt")
    }

    /// Holds all that the host itself stores. Logs and the other files of the lab are outside, so
    /// that a power cut spares them.
    pub(crate) fn disk_dir(&self) -> PathBuf {
        self.data_dir.join("disk")
    }

    pub(crate) fn disk_image(&self) -> PathBuf {
        self.data_dir.join("system.img")
    }

    pub(crate) fn docker_dir(&self) -> PathBuf {
        self.disk_dir().join("docker")
    }

    pub(crate) fn containerd_dir(&self) -> PathBuf {
        self.disk_dir().join("containerd")
    }

    /// Holds the directories that the host does not share with the machine.
    pub(crate) fn private_root(&self) -> PathBuf {
        self.disk_dir().join("private")
    }

    /// JSON file with the engine settings chosen by a test.
    pub(crate) fn engine_settings(&self) -> PathBuf {
        self.run_dir.join("engine-settings.json")
    }

    /// File with the name of the engine's release.
    pub(crate) fn engine_release(&self) -> PathBuf {
        self.run_dir.join("engine-release")
    }

    pub(crate) fn docker_socket(&self) -> PathBuf {
        self.run_dir.join("docker.sock")
    }

    pub(crate) fn docker_pid_file(&self) -> PathBuf {
        self.run_dir.join("docker.pid")
    }

    pub(crate) fn containerd_socket(&self) -> PathBuf {
        self.run_dir.join("containerd.sock")
    }

    pub(crate) fn log(&self, daemon: &str) -> PathBuf {
        self.data_dir.join(format!("{daemon}.log"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_names_fit_the_kernel() {
        let layout = LabLayout { number: *NUMBERS.end(), data_dir: DATA_ROOT.into() };
        let host = layout.host(HOSTS_MAX);
        assert!(layout.bridge().len() <= 15);
        assert!(host.veth.len() <= 15);
        assert!(host.docker_socket().as_os_str().len() <= 107);
        assert_eq!(host.address.to_string(), "10.213.250.99");
    }
}
