//! Labs: multiple hosts on one machine, for tests, the demo and benchmarks.
//!
//! Each host has its own network namespace, hostname, containerd and dockerd, and a veth pair to
//! the lab's bridge. No other engine or bridge is used or changed. A lab whose owner died is
//! removed when the next lab starts.
//!
//! Each host has its own `/home`, `/root`, `/srv` and `/dev/shm`. Other paths and all PIDs are the
//! machine's. Daemons run as an unprivileged user with the capabilities of the systemd unit.

#![forbid(unsafe_code)]

pub mod applications;
mod binaries;
mod child_guard;
mod clients;
mod command;
mod cpu_group;
pub mod cpu_log;
mod hosts;
mod images;
mod inventory;
mod lab;
mod layout;
pub mod ledger;
mod network;
mod packages;
mod process;
mod report;
mod run;
mod servers;
mod teardown;
mod wait;

pub use binaries::artifacts::{
    Profile, STATIC_TARGET, build_static, cargo, probe_binary, release_command,
};
pub use binaries::build_paths::BuildPaths;
pub use binaries::dev_build::{DevBuild, FEATURE_PACKAGES, symbols_of};
pub use binaries::release::Release;
pub use child_guard::ChildGuard;
pub use clients::browser::{Browser, Ui, dashboard_tools};
pub use clients::laptop::Laptop;
pub use clients::tmux::Tmux;
pub use clients::visitor::{Visit, Visitor};
pub use command::{quoted, shell_line, wrapped};
pub use cpu_group::CpuGroup;
pub use hosts::container_process::ContainerProcess;
pub use hosts::daemon::Daemon;
pub use hosts::disk::{Frozen, SmallDisk};
pub use hosts::engine_api::{Engine, Response, read_response};
pub use hosts::engine_release::EngineRelease;
pub use hosts::fd_store::FdStore;
pub use hosts::host::Host;
pub use hosts::service_user::SERVICE_USER;
pub use hosts::ssh::SUDO_USER;
pub use images::files::ImageFiles;
pub use inventory::{Owner, Record, list, remove_abandoned_labs};
pub use lab::{Lab, LabOptions};
pub use layout::{DATA_ROOT, NUMBERS};
pub use network::addresses::ipv6_of;
pub use network::faults::Traffic;
pub use network::port::reserve_port;
pub use packages::debian::{Program, has_micromamba};
pub use packages::debian_suite::unpack_packages;
pub use packages::python::{
    alembic_packages, python, python_linters, python_with_asyncssh, receiver_packages,
};
pub use packages::tools::{
    ensure_basic_test_tools, ensure_programs, ensure_ssh_tools, ensure_test_tools, ensure_tools,
};
pub use run::output;
pub use servers::git::{GitBehaviour, GitRepository, GitServer, GitSshServer, Gitea};
pub use servers::http_relay::{HttpRelay, Relayed, Treatment};
pub use servers::mock_dns::{MockDns, loopback};
pub use servers::pebble::{Pebble, PebbleOptions};
pub use servers::s3_server::S3Server;
pub use servers::server::Server;
pub use servers::sftp_server::{SftpDisk, SftpServer};
pub use wait::{until, until_every, until_true};
