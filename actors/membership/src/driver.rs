//! [`Driver`]: performs the effects of the membership core.

use crate::calls::{ListMembers, Renew, StandingRequest};
use crate::error::internal;
use crate::peer_port::roster_entry;
use crate::{Addresses, Host, PeerPort};
use jaco_endpoints::STANDING_PATH;
use jaco_kit::{Mailbox, task};
use jaco_membership_core::messages::Standing;
use jaco_membership_core::{Effect, Fence, Input, Lookup, Notice, Validity};
use jaco_model::{Fault, NodeId};
use jaco_peers::pki::{JoinToken, NodeKey, spki_digest};
use jaco_peers::rpc::{Raw, Rpc};
use jaco_peers::tls::Identity;
use jaco_peers::{NodeFiles, join_call};
use std::cell::OnceCell;
use std::rc::Rc;
use tokio::sync::watch;

/// The membership I/O of a running member. Clones share it, on one thread.
#[derive(Clone, Debug)]
pub struct Driver {
    pub(crate) host: Rc<Host>,
    pub(crate) rpc: Rpc,
    mailbox: Mailbox<Input>,
    removed: watch::Sender<bool>,
    port: Rc<OnceCell<PeerPort>>,
}

impl Driver {
    /// `removed` is set when the peers confirm that this node was removed.
    pub fn new(
        host: Host,
        rpc: Rpc,
        mailbox: Mailbox<Input>,
        removed: watch::Sender<bool>,
    ) -> Self {
        Driver { host: Rc::new(host), rpc, mailbox, removed, port: Rc::default() }
    }

    /// Starts discovery and renewal on an open port. A member does that at most once.
    pub fn attach(&self, port: PeerPort) {
        self.mailbox.send(Input::PortsOpened(self.host.node_dir().peers()));
        self.mailbox.send(Input::CertificateChanged(validity(&port.identity)));
        self.port.get_or_init(|| port);
    }

    /// Returns the addresses in use, or `None` while the ports are closed.
    pub fn addresses(&self) -> Option<&Addresses> {
        self.port.get().map(|port| &port.addresses)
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
            (Effect::QueryMembers(node), Some(port)) => {
                let Addresses { public_peer, public_api, .. } = port.addresses.clone();
                let request = ListMembers { address: public_peer, api_address: public_api };
                let list = self.rpc.call(&node, request);
                self.start_operation(async move { Input::MembersReported(node, list.await.ok()) });
            }
            (Effect::LookUp(lookups), _) => self.start_operation(look_up(lookups)),
            (Effect::QueryStanding(node, address), Some(port)) => {
                let standing = query_standing(port.me.clone(), address, port.roots.clone());
                self.start_operation(async move { Input::StandingReported(node, standing.await) });
            }
            (Effect::Leave { confirmations }, _) => {
                tracing::warn!(confirmations, "other members report that this node was removed");
                self.removed.send_replace(true);
            }
            (Effect::Renew { leader }, Some(port)) => {
                let renewal = self.clone().renew(leader, port.clone());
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

    fn start_operation(&self, result: impl Future<Output = Input> + 'static) {
        let mailbox = self.mailbox.clone();
        actix::spawn(task::operation(async move { mailbox.send(result.await) }));
    }

    /// Obtains a certificate for a new key, stores it and switches to it.
    async fn renew(self, leader: NodeId, port: PeerPort) -> Result<Validity, Fault> {
        let PeerPort { identity, roots, .. } = port;
        let key = NodeKey::create().map_err(internal)?;
        let Raw(certificate) = self.rpc.call(&leader, Renew(key.csr_der)).await?;
        let certificate = String::from_utf8(certificate).map_err(internal)?;
        let files = NodeFiles { roots, certificate, key: key.key_pem };
        files.write(&self.host.config.data_dir).map_err(internal)?;
        identity.replace(&files.roots, &files.certificate, &files.key).map_err(internal)?;
        Ok(validity(&identity))
    }
}

fn validity(identity: &Identity) -> Validity {
    let validity = identity.validity();
    validity.not_before..=validity.not_after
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

async fn query_standing(node: NodeId, address: String, roots: String) -> Option<Standing> {
    // Only the token's CA digest is used, to verify the server. No secret is sent.
    let token = JoinToken { digest: spki_digest(&roots).ok()?, secret: [0; 16] };
    let body = serde_json::to_vec(&StandingRequest { node }).ok()?;
    let (status, bytes) = join_call(&address, &token, STANDING_PATH, body).await.ok()?;
    serde_json::from_slice(&bytes).ok().filter(|_| status == 200)
}

fn log(notice: Notice) {
    match notice {
        Notice::Expired => {
            tracing::warn!("the node's certificate has expired; requesting a new one")
        }
        Notice::Renewed => tracing::info!("the node's certificate was renewed"),
        Notice::ClocksApart => {
            tracing::warn!("the clocks of this node and the leader are far apart")
        }
    }
}
