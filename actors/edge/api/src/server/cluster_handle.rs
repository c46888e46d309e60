//! [`Cluster`]: the one handle through which handlers and services read and change the cluster.

use crate::access::admission::Admission;
use crate::access::upload_ledger::UploadLedger;
use crate::observe::survival::Surveys;
use crate::server::backend::{Backend, Membership, PeerReachability};
use crate::server::request::RequestContext;
use crate::server::response::{ApiError, ApiResult};
use crate::server::states::States;
use jaco_content::Store;
use jaco_endpoints::view::VersionView;
use jaco_images::Images;
use jaco_kit::Clock;
use jaco_model::access::Rights;
use jaco_model::command::{Command, Envelope};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_queries::{quorum_lost, reaches_majority};
use jaco_reports::{with_defects, without_leader};
use jaco_state::State;
use std::fmt;
use std::sync::Arc;
use tokio::sync::watch;

/// The cluster as this node reaches it. It works from any thread.
#[derive(Clone)]
pub struct Cluster {
    pub backend: Arc<dyn Backend>,
    pub membership: watch::Receiver<Membership>,
    /// The replicated state, which is incomplete unless this daemon is a member.
    pub states: States,
    pub content: Arc<Store>,
    pub images: Arc<Images>,
    pub uploads: Arc<UploadLedger>,
    pub surveys: Arc<Surveys>,
    pub clock: Clock,
    pub config: Arc<NodeConfig>,
}

/// The values that stay the same while the daemon runs.
#[derive(Debug, Default)]
pub struct NodeConfig {
    pub version: VersionView,
    /// An address of `api.listen` that clients can use.
    pub public_api: Option<String>,
    pub admission: Admission,
    /// Names of the DNS-01 providers in this node's file.
    pub dns_providers: Vec<String>,
    /// Applies unless the cluster has a setting of this name.
    pub auto_feature_level: bool,
    /// Applies unless the cluster has the setting `dashboard.enabled`.
    pub dashboard_disabled: bool,
}

impl Cluster {
    pub(crate) fn now(&self) -> WallMs {
        WallMs(self.clock.wall().0)
    }

    /// Returns a handle whose states hold only what `rights` may read.
    pub(crate) fn visible_to(&self, rights: Rights) -> Cluster {
        Cluster { states: self.states.visible_to(rights), ..self.clone() }
    }

    /// Returns a handle on the whole state, for decisions that depend on other deployments.
    pub(crate) fn unfiltered(&self) -> Cluster {
        self.visible_to(Rights::local())
    }

    /// Returns the part of the local state that the caller may read. Fails unless this daemon is a
    /// member.
    pub(crate) fn state(&self) -> ApiResult<Arc<State>> {
        self.require_member()?;
        Ok(self.states.current())
    }

    /// Like [`Cluster::state`], but with `consistent` the state includes every write acknowledged
    /// before the call.
    pub(crate) async fn read(&self, consistent: bool) -> ApiResult<Arc<State>> {
        self.require_member()?;
        if consistent {
            self.backend.read().await?;
        }
        self.state()
    }

    /// Returns `quorum_lost` or `no_leader` if this node has no contact with a leader, and
    /// `storage_failed` if it cannot follow one.
    pub(crate) fn missing_leader(&self) -> Option<Fault> {
        let membership = self.membership.borrow().clone();
        let Membership::Member { .. } = membership else { return None };
        let PeerReachability { suspects, stall, .. } = self.backend.peer_reachability();
        if stall.is_some() {
            return stall;
        }
        if membership.has_leader(&suspects) {
            return None;
        }
        let state = self.states.unfiltered();
        let fault = if reaches_majority(&state, &suspects) {
            Fault::new(ErrorCode::NoLeader, "this node has no contact with a leader")
        } else {
            quorum_lost(&state, &suspects)
        };
        Some(self.with_address_hint(fault))
    }

    /// Returns the error of a node whose host lacks its address, or the carrier for it.
    pub(crate) fn address_error(&self) -> Option<Fault> {
        let peers = self.backend.peer_reachability();
        let Some(address) = peers.missing_address else { return self.carrier_error(&peers) };
        let message = format!("this node's address {address} is missing on its host");
        let hint = format!(
            "bring back the link or VPN that has {address}, and the node returns by itself; if \
             all hosts have new addresses, enter these under their hostnames in DNS or \
             /etc/hosts; to choose another address, set listen_addr and cluster_addr in jacod.yaml"
        );
        Some(Fault::new(ErrorCode::NodeUnreachable, message).with("hint", hint))
    }

    fn carrier_error(&self, peers: &PeerReachability) -> Option<Fault> {
        let interface = peers.unplugged.as_ref()?;
        // Peers may reach the address through another interface.
        let state = self.states.unfiltered();
        let reached =
            state.nodes.keys().filter(|id| state.is_alive(id) && !peers.suspects.contains(*id));
        if reached.count() > 1 && self.membership.borrow().has_leader(&peers.suspects) {
            return None;
        }
        let message = format!("{interface}, which has this node's address, has no carrier");
        let hint = format!(
            "check that {interface} is up, and its cable and switch; the node returns by itself \
             with the carrier"
        );
        Some(Fault::new(ErrorCode::NodeUnreachable, message).with("hint", hint))
    }

    /// Replaces the advice for the lack of a leader if a missing address or carrier explains it.
    fn with_address_hint(&self, fault: Fault) -> Fault {
        let Some(cause) = self.address_error() else { return fault };
        fault.with("hint", cause.detail("hint").unwrap_or_default())
    }

    /// Returns the error while the log is replayed. Reads would otherwise miss writes that were
    /// acknowledged before the restart.
    pub(crate) fn catching_up(&self) -> ApiError {
        // Old members keep the node from finding a leader.
        if let Some(wait) = self.floor_wait() {
            return wait.fault.into();
        }
        let message = "the daemon has just started and is replaying its log";
        let fault = Fault::new(ErrorCode::NoLeader, message).with_retry_after_seconds(1);
        self.with_address_hint(fault).into()
    }

    /// Returns `state` as it may be shown to users, and the reason if it may be out of date.
    pub(crate) fn shown(&self, state: Arc<State>) -> (Arc<State>, Option<Fault>) {
        let state = self.with_own_defects(state);
        let Some(cause) = self.missing_leader() else { return (state, None) };
        let suspects = self.backend.peer_reachability().suspects;
        (Arc::new(without_leader(&state, &cause, &suspects)), Some(cause))
    }

    /// Adds the defects that this node has found in itself, for display.
    pub(crate) fn with_own_defects(&self, state: Arc<State>) -> Arc<State> {
        let found = self.backend.peer_reachability().own_defects;
        match &*self.membership.borrow() {
            Membership::Member { node, .. } if !found.is_empty() => {
                Arc::new(with_defects(&state, node, &found))
            }
            _ => state,
        }
    }

    /// Fails if no change can be committed. Call it before work on other nodes, whose errors would
    /// hide this cause.
    pub(crate) async fn require_majority(&self) -> ApiResult<()> {
        match self.missing_leader() {
            Some(fault) if fault.code == ErrorCode::QuorumLost => Err(fault.into()),
            Some(_) => self.read(true).await.map(drop),
            None => Ok(()),
        }
    }

    /// Fails unless this daemon is a member of a cluster and has replayed its log.
    pub(crate) fn require_member(&self) -> ApiResult<()> {
        match &*self.membership.borrow() {
            Membership::Member { .. } => Ok(()),
            Membership::Failed(fault) => Err(fault.clone().into()),
            Membership::Uninitialized => Err(uninitialized()),
            Membership::CatchingUp => Err(self.catching_up()),
        }
    }

    /// Proposes an additional command of a request, which must be safe to repeat. The main command
    /// goes through [`Cluster::write`].
    pub(crate) async fn propose_extra(
        &self,
        request: &RequestContext,
        command: Command,
    ) -> Result<(), Fault> {
        let request = RequestContext::new(request.caller.clone())?;
        self.backend.propose(self.envelope(&request, command)).await.map(drop)
    }

    pub(crate) fn envelope(&self, request: &RequestContext, command: Command) -> Envelope {
        Envelope {
            request_id: request.id,
            at: self.now(),
            identity: request.caller.identity.clone(),
            os_user: request.caller.os_user.clone(),
            token: request.caller.token.clone(),
            receipt: None,
            trace: None,
            command,
        }
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("config", &self.config).finish_non_exhaustive()
    }
}

fn uninitialized() -> ApiError {
    Fault::new(ErrorCode::ClusterUninitialized, "this node is not in a cluster yet")
        .with("hint", "jaco cluster init, jaco node join, or jaco restore with a backup")
        .into()
}
