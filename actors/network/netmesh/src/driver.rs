//! Executes the core's operations and delivers their results.

use crate::host_prefixes::is_ours;
use crate::keys::KeyPair;
use crate::probe_socket::ProbeSocket;
use crate::tunnel::{AnyTunnel, Tunnel};
use crate::{Error, links, monitor, sysctls};
use jaco_kit::{Branch, task};
use jaco_model::entity::{MeshFacts, MeshKind};
use jaco_netmesh_core::{
    Change, Device, Effect, Input, Installed, Notice, PeerChange, Probe, PublicKey,
};
use rtnetlink::Handle as Netlink;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::runtime::Handle;
use tokio::sync::RwLock;

/// Configuration of the mesh driver.
#[derive(Clone, Debug)]
pub struct Config {
    /// The daemon's data directory; the key and the helper's files are below it.
    pub data_dir: PathBuf,
    /// Name of the tunnel's interface: `wg-jaco`.
    pub interface: String,
    /// The WireGuard implementation; `None` selects the kernel's if it is available.
    pub kind: Option<MeshKind>,
    /// The command that starts the userspace helper.
    pub helper: HelperCommand,
}

/// A command that calls [`crate::helper::run`] with the arguments appended after `args`.
#[derive(Clone, Debug)]
pub struct HelperCommand {
    pub program: PathBuf,
    /// Overrides `argv[0]`.
    pub name: Option<OsString>,
    /// Arguments that precede the helper's own.
    pub args: Vec<OsString>,
}

impl HelperCommand {
    /// Runs the current executable as `jacod mesh-helper`, even if its file has been replaced.
    pub fn current_exe() -> HelperCommand {
        HelperCommand {
            program: PathBuf::from("/proc/self/exe"),
            name: Some("jacod".into()),
            args: vec!["mesh-helper".into()],
        }
    }
}

/// Delivers an input to the core. Must not block.
type Deliver = Arc<dyn Fn(Input) + Send + Sync>;

/// A shared handle to the running driver. Dropping the last clone stops the netlink monitor but
/// leaves the tunnel up.
#[derive(Clone)]
pub struct DriverHandle {
    inner: Arc<Inner>,
    runtime: Handle,
    _watch: Arc<task::AbortOnDrop>,
}

impl DriverHandle {
    /// Loads or generates the key, selects the WireGuard implementation and starts the netlink
    /// monitor. `deliver` must not block. The tunnel is created later, when the core requests it.
    ///
    /// # Errors
    /// Fails if the private key cannot be read or created.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub async fn spawn(
        config: Config,
        deliver: impl Fn(Input) + Send + Sync + 'static,
    ) -> Result<DriverHandle, Error> {
        let runtime = Handle::current();
        let deliver: Deliver = Arc::new(deliver);
        let key = KeyPair::read_or_generate(&config.data_dir)?.public;
        let tunnel = AnyTunnel::choose(&config, key).await;
        let changed = deliver.clone();
        let interface = config.interface.clone();
        let watch = runtime.spawn(task::restarting(Branch::Network, "netmesh-watch", move || {
            let changed = changed.clone();
            monitor::watch(interface.clone(), move || changed(Input::KernelChanged))
        }));
        let watch = Arc::new(task::AbortOnDrop::of(&watch));
        let inner = Inner {
            interface: config.interface,
            key,
            tunnel,
            is_removed: RwLock::new(false),
            probes: Mutex::new(None),
            deliver,
        };
        Ok(DriverHandle { inner: Arc::new(inner), runtime, _watch: watch })
    }

    /// Executes an effect. Operations run in the background, and each yields exactly one input.
    ///
    /// `PublishStatus` is ignored; the caller handles it.
    pub fn run(&self, effect: Effect) {
        let inner = self.inner.clone();
        match effect {
            Effect::SendProbe { to, probe, size } => inner.send(to, &probe, size),
            Effect::Notify(notice) => log_notice(&notice),
            Effect::PublishStatus(_) => {}
            Effect::Observe { op, towards } => {
                self.runtime.spawn(task::operation(async move {
                    let result =
                        inner.observe(&towards).await.map_err(|error| error.fault("observe"));
                    (inner.deliver)(Input::Observed { op, result });
                }));
            }
            Effect::Apply { op, changes } => {
                self.runtime.spawn(task::operation(async move {
                    let result = inner.apply(changes).await.map_err(|error| error.fault("apply"));
                    (inner.deliver)(Input::Applied { op, result });
                }));
            }
            Effect::Listen { op, address } => {
                self.runtime.spawn(task::operation(async move {
                    let result = inner.listen(address).await.map_err(|error| error.fault("listen"));
                    (inner.deliver)(Input::Listening { op, result });
                }));
            }
        }
    }

    /// Reads the installed configuration without involving the core.
    ///
    /// # Errors
    /// Fails if a request to the kernel or the helper fails.
    pub async fn observe(&self) -> Result<Installed, Error> {
        self.inner.observe(&BTreeSet::new()).await
    }

    /// Returns the WireGuard implementation in use.
    pub fn kind(&self) -> MeshKind {
        self.inner.tunnel.kind()
    }

    pub fn public_key(&self) -> PublicKey {
        self.inner.key
    }

    /// Returns this node's mesh facts for the replicated state. `path_mtu` is the core's
    /// `MeshView::path_mtu`; no facts should be published before it is known.
    pub fn facts(&self, port: u16, path_mtu: u16) -> MeshFacts {
        MeshFacts { public_key: self.inner.key.to_string(), port, kind: self.kind(), mtu: path_mtu }
    }

    /// Removes the tunnel and our routes from a node that left the cluster. Its containers must
    /// have stopped. The driver then rejects all changes, because the core would recreate both.
    ///
    /// # Errors
    /// Fails if the helper does not exit or the interface cannot be deleted.
    pub async fn remove(&self) -> Result<(), Error> {
        *self.inner.is_removed.write().await = true;
        *lock(&self.inner.probes) = None;
        self.inner.tunnel.remove().await?;
        // The tunnel route went with the interface; the unreachable route remains.
        let netlink = links::connect()?;
        for route in links::our_routes(&links::routes(&netlink).await?, None) {
            links::remove_route(&netlink, route, 0).await?;
        }
        Ok(())
    }
}

impl fmt::Debug for DriverHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DriverHandle")
            .field("kind", &self.kind())
            .field("key", &self.inner.key)
            .finish_non_exhaustive()
    }
}

struct Inner {
    interface: String,
    key: PublicKey,
    tunnel: AnyTunnel,
    /// Held for reading while changes are applied, so that a removal waits for them.
    is_removed: RwLock<bool>,
    probes: Mutex<Option<ProbeSocket>>,
    deliver: Deliver,
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Inner {
    async fn observe(&self, towards: &BTreeSet<IpAddr>) -> Result<Installed, Error> {
        let netlink = links::connect()?;
        let link = links::find(&netlink, &self.interface).await?;
        let index = link.map(|link| link.index);
        let routes = links::routes(&netlink).await?;
        let is_ours = |name: &str| name == self.interface || is_ours(name);
        let mut installed = Installed {
            routes: links::our_routes(&routes, index),
            sysctls: sysctls::read_all(&self.interface),
            underlay_mtu: links::underlay_mtu(&netlink, towards, index).await?,
            in_use: links::in_use(&netlink, &routes, &is_ours).await?,
            ..Installed::default()
        };
        let (Some(link), Some(status)) = (link, self.tunnel.status().await?) else {
            return Ok(installed);
        };
        installed.addresses = links::addresses(&netlink, link.index).await?;
        installed.device = Some(Device { port: status.port, mtu: link.mtu, is_up: link.is_up });
        installed.peers = status.peers;
        Ok(installed)
    }

    async fn apply(&self, changes: Vec<Change>) -> Result<(), Error> {
        let is_removed = self.is_removed.read().await;
        if *is_removed {
            return Err(Error::Tunnel("this node has left the cluster".to_owned()));
        }
        let netlink = links::connect()?;
        let mut peers: Vec<PeerChange> = Vec::new();
        for change in changes {
            match change {
                Change::Peer(change) => peers.push(change),
                other => {
                    self.change_peers(&mut peers).await?;
                    self.change(&netlink, other).await?;
                }
            }
        }
        self.change_peers(&mut peers).await
    }

    /// Applies consecutive peer changes as one batch.
    async fn change_peers(&self, peers: &mut Vec<PeerChange>) -> Result<(), Error> {
        if peers.is_empty() {
            return Ok(());
        }
        tracing::debug!(count = peers.len(), "changing mesh peers");
        self.tunnel.change(std::mem::take(peers)).await
    }

    async fn change(&self, netlink: &Netlink, change: Change) -> Result<(), Error> {
        tracing::debug!(?change, "applying a mesh change");
        let index = match &change {
            Change::EnsureDevice { port } => return self.tunnel.ensure(*port).await,
            Change::SetSysctl(sysctl) => return sysctls::set(*sysctl, &self.interface),
            _ => links::find(netlink, &self.interface).await?.map(|link| link.index),
        };
        let require_index = || {
            let source = std::io::Error::from(std::io::ErrorKind::NotFound);
            index.ok_or(Error::Io { what: "find the interface", source })
        };
        match change {
            Change::SetMtu(mtu) => links::set_mtu(netlink, require_index()?, mtu).await,
            Change::SetUp(is_up) => links::set_up(netlink, require_index()?, is_up).await,
            Change::AddAddress(address) => {
                links::add_address(netlink, require_index()?, address).await
            }
            Change::RemoveAddress(net) => {
                links::remove_address(netlink, require_index()?, net).await
            }
            // The unreachable route needs no interface and is added before the tunnel exists.
            Change::AddRoute(route) => links::add_route(netlink, route, index.unwrap_or(0)).await,
            Change::RemoveRoute(route) => {
                links::remove_route(netlink, route, index.unwrap_or(0)).await
            }
            Change::Peer(_) | Change::EnsureDevice { .. } | Change::SetSysctl(_) => Ok(()),
        }
    }

    async fn listen(&self, address: Ipv4Addr) -> Result<(), Error> {
        // A rebuilt core asks for the socket that its predecessor opened.
        if lock(&self.probes).as_ref().is_some_and(|probes| probes.address == address) {
            return Ok(());
        }
        let deliver = self.deliver.clone();
        let on_probe = move |from, probe| deliver(Input::Probed { from, probe });
        let probes = ProbeSocket::open(address, on_probe).await?;
        *lock(&self.probes) = Some(probes);
        Ok(())
    }

    fn send(&self, to: Ipv4Addr, probe: &Probe, size: Option<u16>) {
        if let Some(probes) = lock(&self.probes).as_ref() {
            probes.send(to, probe, size);
        }
    }
}

fn log_notice(notice: &Notice) {
    match notice {
        Notice::PathDegraded { node, condition } => {
            tracing::warn!(%node, condition, "a mesh path is down");
        }
        Notice::MtuLowered { node, mtu } => {
            tracing::warn!(%node, mtu, "full-size packets were lost; lowered the MTU");
        }
        Notice::PoolConflict(other) => {
            tracing::error!(%other, "the address pool conflicts with another network");
        }
        Notice::DataplaneImpaired { broken, of } => {
            tracing::error!(broken, of, "most mesh paths are down");
        }
    }
}
