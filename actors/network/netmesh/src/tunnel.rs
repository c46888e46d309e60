//! The [`Tunnel`] trait, and the selection of kernel or userspace WireGuard.

use crate::kernel::Kernel;
use crate::userspace::Userspace;
use crate::{Config, Error};
use jaco_model::entity::MeshKind;
use jaco_netmesh_core::{InstalledPeer, PeerChange, PublicKey};
use std::collections::BTreeMap;
use std::future::Future;

/// The current configuration of a tunnel.
#[derive(Debug, Default)]
pub(crate) struct TunnelStatus {
    /// UDP listen port.
    pub(crate) port: u16,
    pub(crate) peers: BTreeMap<PublicKey, InstalledPeer>,
}

/// A WireGuard interface with this node's key.
pub(crate) trait Tunnel {
    /// Reads the configuration; `None` if the interface is missing or has another type or key.
    fn status(&self) -> impl Future<Output = Result<Option<TunnelStatus>, Error>> + Send;

    /// Creates the interface if necessary and sets its listen port.
    fn ensure(&self, port: u16) -> impl Future<Output = Result<(), Error>> + Send;

    /// Changes peers, in this order.
    fn change(&self, changes: Vec<PeerChange>) -> impl Future<Output = Result<(), Error>> + Send;

    /// Removes the interface if it exists.
    fn remove(&self) -> impl Future<Output = Result<(), Error>> + Send;
}

/// The tunnel of this host.
#[derive(Debug)]
pub(crate) enum AnyTunnel {
    Kernel(Box<Kernel>),
    Userspace(Box<Userspace>),
}

impl AnyTunnel {
    /// Selects the configured implementation, or else the kernel's if it is supported.
    pub(crate) async fn choose(config: &Config, key: PublicKey) -> AnyTunnel {
        let wants_kernel = match config.kind {
            Some(kind) => kind == MeshKind::Kernel,
            None => Kernel::is_supported().await,
        };
        if wants_kernel {
            AnyTunnel::Kernel(Box::new(Kernel::new(config, key)))
        } else {
            AnyTunnel::Userspace(Box::new(Userspace::new(config, key)))
        }
    }

    pub(crate) fn kind(&self) -> MeshKind {
        match self {
            AnyTunnel::Kernel(_) => MeshKind::Kernel,
            AnyTunnel::Userspace(_) => MeshKind::Userspace,
        }
    }
}

impl Tunnel for AnyTunnel {
    async fn status(&self) -> Result<Option<TunnelStatus>, Error> {
        match self {
            AnyTunnel::Kernel(tunnel) => tunnel.status().await,
            AnyTunnel::Userspace(tunnel) => tunnel.status().await,
        }
    }

    async fn ensure(&self, port: u16) -> Result<(), Error> {
        match self {
            AnyTunnel::Kernel(tunnel) => tunnel.ensure(port).await,
            AnyTunnel::Userspace(tunnel) => tunnel.ensure(port).await,
        }
    }

    async fn change(&self, changes: Vec<PeerChange>) -> Result<(), Error> {
        match self {
            AnyTunnel::Kernel(tunnel) => tunnel.change(changes).await,
            AnyTunnel::Userspace(tunnel) => tunnel.change(changes).await,
        }
    }

    async fn remove(&self) -> Result<(), Error> {
        match self {
            AnyTunnel::Kernel(tunnel) => tunnel.remove().await,
            AnyTunnel::Userspace(tunnel) => tunnel.remove().await,
        }
    }
}
