//! [`Driver`]: performs the effects of the membership core.

use crate::address::private_addresses;
use crate::calls::{ListMembers, Renew, StandingRequest};
use crate::candidates::{Listeners, request_connections};
use crate::error::{internal, random_error};
use crate::peer_port::{describe, roster_entry};
use crate::{AddressFaults, Addresses, Host, PeerPort};
use jaco_endpoints::STANDING_PATH;
use jaco_kit::{Entropy, Mailbox, task};
use jaco_membership_core::messages::{PeerRecord, Standing};
use jaco_membership_core::{
    AddressCheck, Certificate, Effect, Fence, Input, KeptAddress, Lookup, Notice,
};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::pki::{NodeKey, is_issued_by, spki_digest};
use jaco_peers::rpc::{Raw, Rpc};
use jaco_peers::transport::Peers;
use jaco_peers::{NodeFiles, Pins, join_call};
use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use tokio::sync::watch;
use zeroize::Zeroizing;

/// The reason why a member ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The node was removed from its cluster.
    Removed,
    /// A rescued cluster has removed the node. Its containers go, and its log stays.
    LeftBehind,
    /// The next start finds a fence, another address or a prepared transition.
    Restart,
    /// The node has found an address after a start without one, or goes back to its former one. The
    /// daemon must start again even without a service manager.
    AddressFound,
}

/// The membership I/O of a running member. Clones share it, on one thread.
#[derive(Clone)]
pub struct Driver {
    pub(crate) host: Rc<Host>,
    pub(crate) rpc: Rpc,
    /// Tells this daemon from another one with the same key.
    pub(crate) daemon: u64,
    mailbox: Mailbox<Input>,
    exit: watch::Sender<Option<Exit>>,
    port: Rc<OnceCell<PeerPort>>,
    listeners: Rc<RefCell<Listeners>>,
    join_token_key: Rc<OnceCell<Zeroizing<[u8; 32]>>>,
}

/// Omits the key of join tokens.
impl std::fmt::Debug for Driver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Driver").field("port", &self.port).finish_non_exhaustive()
    }
}

impl Driver {
    /// `exit` is set when this member must end.
    pub fn new(
        host: Host,
        rpc: Rpc,
        mailbox: Mailbox<Input>,
        exit: watch::Sender<Option<Exit>>,
    ) -> Self {
        Driver {
            daemon: Entropy.seed().unwrap_or_else(|_| host.now().0),
            host: Rc::new(host),
            rpc,
            mailbox,
            exit,
            port: Rc::default(),
            listeners: Rc::default(),
            join_token_key: Rc::default(),
        }
    }

    /// Starts discovery and renewal on an open port. A member does that at most once.
    pub fn attach(&self, port: PeerPort) {
        self.mailbox.send(Input::PortsOpened(self.host.node_dir().peers()));
        self.mailbox.send(Input::CertificateChanged(port.certificate.clone()));
        self.mailbox.send(Input::AddressSet(port.addresses.public_peer.clone()));
        self.mailbox.send(Input::LineageSet(port.lineage));
        self.host.keep(&port.addresses);
        self.port.get_or_init(|| port);
    }

    /// Reports the host's addresses to the core, and returns the faults of those in use.
    pub fn check_addresses(&self) -> AddressFaults {
        let Some(used) = self.addresses() else { return AddressFaults::default() };
        if let Some(kept) = self.host.node_dir().kept_address() {
            let check = AddressCheck { kept, present: private_addresses() };
            // The check is repeated, so dropping on a full mailbox is safe.
            self.mailbox.try_send(Input::AddressesChecked(check));
        }
        used.faults()
    }

    pub(crate) fn peers(&self) -> Option<Peers> {
        self.port.get().map(|port| port.peers.clone())
    }

    /// Tells the core if a peer answers at the address that it has stated, and not at the dialled one.
    pub(crate) async fn follow(self, node: NodeId, stated: String) {
        let Some(peers) = self.peers() else { return };
        let Some(dialled) = peers.address_of(&node) else { return };
        if dialled != stated
            && peers.reaches(&node, &stated).await
            && !peers.reaches(&node, &dialled).await
        {
            self.mailbox.send(Input::PeerMoved(node, stated));
        }
    }

    /// Returns the addresses in use, or `None` while the ports are closed.
    pub fn addresses(&self) -> Option<&Addresses> {
        self.port.get().map(|port| &port.addresses)
    }

    /// Returns true if a daemon answers as the node of `record`, at the address of that record.
    pub(crate) async fn reaches(&self, record: &PeerRecord) -> bool {
        let Some(port) = self.port.get() else { return false };
        crate::duplicate::answers(record, &port.identity.roots()).await
    }

    /// Returns the key from which join tokens derive. It is never stored, because their seeds are in
    /// the log, of which a removed host may have kept a copy.
    pub(crate) fn join_token_key(&self) -> Result<&[u8; 32], Fault> {
        let new = Zeroizing::new(Entropy.bytes().map_err(random_error)?);
        Ok(self.join_token_key.get_or_init(|| new))
    }

    /// Stops this node from serving after its next start, until it has rejoined.
    pub fn fence(&self, why: &Fence) {
        if self.host.opens_ports {
            self.host.node_dir().fence(why);
        }
    }

    pub fn perform(&self, effect: Effect) {
        match (effect, self.port.get()) {
            (Effect::StorePeers(peers), _) if self.host.opens_ports => {
                self.host.node_dir().store_peers(&peers);
            }
            (Effect::StorePeers(_), _) | (_, None) => {}
            (Effect::SetRoster(roster), Some(port)) => {
                port.peers.set_roster(roster.into_iter().map(roster_entry).collect());
            }
            (Effect::QueryMembers(node), Some(port)) => self.query_members(node, port),
            (Effect::ListenAlso(candidates), Some(port)) => {
                self.listeners.borrow_mut().set(&self.host, &port.peers, &candidates);
            }
            (Effect::RequestConnections { candidates, peers }, _) => {
                self.start_operation(request_connections(self.clone(), candidates, peers));
            }
            (Effect::Adopt(kept), Some(port)) => self.adopt(&kept, port),
            (Effect::LookUp(lookups), _) => self.start_operation(look_up(lookups)),
            (Effect::QueryStanding { node, address, key }, Some(port)) => {
                let standing = query_standing(port.me.clone(), address, port.identity.roots(), key);
                self.start_operation(async move { Input::StandingReported(node, standing.await) });
            }
            (Effect::Leave { confirmations }, _) => {
                tracing::warn!(confirmations, "other members report that this node was removed");
                self.exit.send_replace(Some(Exit::Removed));
            }
            (Effect::QueryLineage(peer), Some(port)) => {
                let me = port.me.clone();
                let roots = port.identity.roots();
                self.start_operation(async move {
                    let report = crate::lineage::query(&me, &roots, &peer).await;
                    Input::LineageReported(peer.node, report)
                });
            }
            (Effect::QueryDuplicate(listed), Some(port)) => {
                self.start_operation(query_duplicate(listed, port.identity.roots(), self.daemon));
            }
            (Effect::Fence(fence), _) => {
                tracing::error!(?fence, "another copy of this node's data directory is the member");
                self.fence(&fence);
                self.exit.send_replace(Some(Exit::Restart));
            }
            // The router passes these to raft.
            (Effect::AllowCampaign | Effect::ConfirmRekey(_), _) => {}
            (Effect::Yield { epoch, is_removed }, _) => {
                tracing::warn!(epoch, "the cluster was rescued; exiting to follow it");
                self.fence(&Fence::Superseded(epoch));
                self.exit.send_replace(Some(if is_removed {
                    Exit::LeftBehind
                } else {
                    Exit::Restart
                }));
            }
            (Effect::Renew { leader, new_ca }, Some(port)) => {
                let renewal = self.clone().renew(leader, new_ca, port.clone());
                self.start_operation(async move {
                    renewal.await.map(Input::CertificateChanged).unwrap_or_else(|fault| {
                        tracing::warn!(%fault, "the node's certificate was not renewed");
                        Input::RenewalFailed
                    })
                });
            }
            (Effect::Log(notice), _) => log(notice),
        }
    }

    fn query_members(&self, node: NodeId, port: &PeerPort) {
        let Addresses { public_peer, public_api, .. } = port.addresses.clone();
        let request = ListMembers { address: public_peer, api_address: public_api };
        let list = self.rpc.call(&node, request);
        self.start_operation(async move { Input::MembersReported(node, list.await.ok()) });
    }

    fn adopt(&self, kept: &KeptAddress, port: &PeerPort) {
        let node_dir = self.host.node_dir();
        node_dir.keep_address(Some(kept));
        // After a failed write, a restart would change nothing.
        if node_dir.kept_address().as_ref() == Some(kept) {
            tracing::warn!(address = %kept.ip, "the host's address changed; exiting to restart");
            let is_loss = port.had_addresses && !port.addresses.are_assigned();
            self.exit.send_replace(Some(if is_loss { Exit::Restart } else { Exit::AddressFound }));
        }
    }

    fn start_operation(&self, result: impl Future<Output = Input> + 'static) {
        let mailbox = self.mailbox.clone();
        task::spawn_local(task::operation(async move { mailbox.send(result.await) }));
    }

    /// Obtains a certificate, stores it and switches to it. The key stays the same (ADR 0046).
    async fn renew(
        self,
        leader: NodeId,
        new_ca: Option<String>,
        port: PeerPort,
    ) -> Result<Certificate, Fault> {
        let data_dir = &self.host.config.data_dir;
        let wanted_names = port.certificate.wanted_names;
        let old = NodeFiles::read(data_dir).map_err(internal)?;
        let old = old.ok_or_else(|| Fault::new(ErrorCode::StorageFailed, "node.crt is missing"))?;
        let csr = NodeKey::from_pem(&old.key).map_err(internal)?.csr_der;
        let request = Renew { csr, names: wanted_names.clone() };
        let Raw(certificate) = self.rpc.call(&leader, request).await?;
        let certificate = String::from_utf8(certificate).map_err(internal)?;
        if new_ca.as_ref().is_some_and(|ca| !is_issued_by(&certificate, ca)) {
            let message = "the leader has another cluster CA than this node's state";
            return Err(Fault::new(ErrorCode::CaDigestMismatch, message));
        }
        let files = NodeFiles { certificate, roots: new_ca.unwrap_or(old.roots), key: old.key };
        files.write(data_dir).map_err(internal)?;
        port.identity.replace(&files.roots, &files.certificate, &files.key).map_err(internal)?;
        describe(&files, wanted_names).map_err(internal)
    }
}

async fn look_up(lookups: Vec<Lookup>) -> Input {
    let mut found = Vec::new();
    for lookup in lookups {
        found.extend(new_address(&lookup).await.map(|address| (lookup, address)));
    }
    Input::LookedUp(found)
}

/// Resolves the name with the known port. Returns `None` unless this yields a new address.
async fn new_address(Lookup { name, known, .. }: &Lookup) -> Option<String> {
    let (_, port) = known.rsplit_once(':')?;
    let found = tokio::net::lookup_host(format!("{name}:{port}")).await.ok()?;
    let mut others = found.filter(|at| !at.ip().is_loopback()).map(|at| at.to_string());
    others.next().filter(|found| found != known)
}

async fn query_duplicate(listed: PeerRecord, roots: String, own_daemon: u64) -> Input {
    let has_duplicate = crate::duplicate::another_answers(&listed, &roots, own_daemon).await;
    Input::DuplicateReported(has_duplicate.then_some(listed))
}

async fn query_standing(
    node: NodeId,
    address: String,
    roots: String,
    key: Option<String>,
) -> Option<Standing> {
    let pins = Pins { ca: spki_digest(&roots).ok()?, key };
    let body = serde_json::to_vec(&StandingRequest { node }).ok()?;
    let (status, bytes) = join_call(&address, &pins, STANDING_PATH, body).await.ok()?;
    if status != 200 {
        return None;
    }
    serde_json::from_slice(&bytes).ok()
}

fn log(notice: Notice) {
    match notice {
        Notice::Expired => {
            tracing::warn!("the node's certificate has expired; requesting a new one")
        }
        Notice::Renewed => tracing::info!("the node's certificate was renewed"),
        Notice::Ignored => {
            tracing::error!(
                "two clusters run: a member goes on in another, which has removed this node"
            )
        }
        Notice::ClocksApart => {
            tracing::warn!("the clocks of this node and the leader are far apart")
        }
    }
}
