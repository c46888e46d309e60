//! The errors of this crate, and their form for users.

use ipnet::Ipv4Net;
use jaco_kit::error_chain;
use jaco_model::{ErrorCode, Fault};
use jaco_netmesh_core::InUse;
use std::net::IpAddr;

/// An error opening or creating the storage of a member.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot use the data directory")]
    Store(#[from] jaco_raft::Error),
    #[error("cannot read the state")]
    State(#[from] jaco_wiring::Error),
    #[error("cannot use this node's certificate")]
    Identity(#[from] jaco_peers::Error),
    /// A file of the data directory keeps the daemon from starting.
    #[error("{finding}; {remedy}")]
    Damaged { finding: String, remedy: String },
    #[error("the address pool {pool} overlaps {other}")]
    Pool { pool: Ipv4Net, other: InUse },
    #[error("{key}: {ip} is not an address of this host")]
    ForeignAddress { key: &'static str, ip: IpAddr },
    #[error("cannot rescue the cluster: {0}")]
    Rescue(Fault),
    #[error("a system call failed")]
    System(#[from] std::io::Error),
}

impl From<Error> for Fault {
    fn from(error: Error) -> Fault {
        match &error {
            Error::Pool { pool, other } => Fault::new(ErrorCode::PoolConflict, error.to_string())
                .with("pool", pool)
                .with("interface", &other.interface)
                .with("hint", "set ipam_pool in jacod.yaml to a prefix that no host uses"),
            Error::ForeignAddress { key, ip } => {
                let hint = format!(
                    "correct {key} in jacod.yaml and restart the daemon, or bring up the link or \
                     VPN that has {ip}"
                );
                Fault::new(ErrorCode::ValidationFailed, error.to_string()).with("hint", hint)
            }
            _ => storage_failed(error),
        }
    }
}

/// Wraps an error and its causes as an internal error.
pub(crate) fn internal(error: impl std::error::Error) -> Fault {
    Fault::new(ErrorCode::Internal, error_chain(&error))
}

pub(crate) fn storage_failed(error: impl std::error::Error) -> Fault {
    Fault::new(ErrorCode::StorageFailed, error_chain(&error))
}

pub(crate) fn random_error(error: std::io::Error) -> Fault {
    Fault::new(ErrorCode::Internal, format!("cannot read random bytes from the kernel: {error}"))
}
