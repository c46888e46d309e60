//! `cluster recover`: surveys the survivors, and prepares this node to become the only voter.

use crate::calls::DescribeLog;
use crate::error::{internal, random_error, storage_failed};
use crate::init::{new_lineage, new_raft_id};
use crate::peer_port::with_temporary_port;
use crate::transition::{Kind, Transition};
use crate::{Driver, Error, Host, lineage};
use futures_util::future::join_all;
use jaco_content::Local;
use jaco_endpoints::view::{RecoverRequest, RecoveryView};
use jaco_membership_core::Fence;
use jaco_membership_core::messages::{LogReport, PeerRecord};
use jaco_membership_core::rescue::{Contact, Survey};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::NodeFiles;
use jaco_peers::rpc::Rpc;
use jaco_raft::{HostDisk, Loaded, Marker, Store};
use jaco_wiring::Replayed;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The parts of a running member, which holds the log and the peer port.
#[derive(Debug)]
pub struct Running {
    pub log: Loaded,
    /// True if a leader has just confirmed a read.
    pub has_leader: bool,
    pub rpc: Rpc,
}

/// Inspects the survivors. With a confirmation, the next start of the daemon rescues the cluster.
pub async fn recover(
    host: &Host,
    running: Option<Running>,
    request: &RecoverRequest,
) -> Result<RecoveryView, Fault> {
    let (marker, log, own) = read_log(host, running.as_ref()).await?;
    if !log.state.nodes.contains_key(&NodeId::new(marker.node_id.clone())) {
        let message = "this node's log does not have the cluster's state yet";
        return Err(Fault::new(ErrorCode::StorageFailed, message).with("hint", ELSEWHERE));
    }
    let others = contact_others(host, &marker, &log, running.map(|running| running.rpc)).await?;
    let survey = Survey { state: &log.state, own, uncommitted: log.uncommitted(), others };
    let view = survey.view()?;
    if request.confirm.is_none() {
        return Ok(view);
    }
    let yielded_to = match host.node_dir().fenced().map_err(storage_failed)? {
        Some(Fence::Superseded(epoch)) => Some(epoch),
        Some(Fence::Diverged(_) | Fence::OldCopy(_) | Fence::Duplicate(_)) | None => None,
    };
    let next = new_lineage(survey.confirm(request, yielded_to)?).map_err(random_error)?;
    let raft_id = new_raft_id().map_err(random_error)?;
    let created_at_ms = host.now().0;
    let marker = Marker { epoch: next.epoch, lineage: next.id, raft_id, created_at_ms, ..marker };
    let kind = Kind::Rescue { reachable: survey.reachable() };
    Transition { marker, kind }.prepare(host).map_err(storage_failed)?;
    Ok(RecoveryView { epoch: next.epoch, recovered: true, ..view })
}

const ELSEWHERE: &str = "run `jaco cluster recover` on another survivor, or `jaco restore`";

impl Driver {
    /// Handles [`DescribeLog`].
    pub async fn describe_log(&self, running: Running) -> Result<LogReport, Fault> {
        let (_, _, report) = read_log(&self.host, Some(&running)).await?;
        Ok(report)
    }
}

/// Replays the log and lists the content, off the calling thread.
async fn read_log(
    host: &Host,
    running: Option<&Running>,
) -> Result<(Marker, Replayed, LogReport), Fault> {
    let host = host.clone();
    let loaded = running.map(|running| running.log.clone());
    let has_leader = running.is_some_and(|running| running.has_leader);
    let read = move || {
        let replayed = loaded.map_or_else(|| replay_stored(&host), replay);
        let (marker, log) =
            replayed.map_err(|error| storage_failed(error).with("hint", ELSEWHERE))?;
        let inventory = Local::inventory(&host.config.data_dir, &log.state);
        let report = LogReport {
            log: log.describe(&NodeId::new(marker.node_id.clone()), lineage::of(&marker)),
            has_leader,
            content: inventory.complete,
            unreadable_content: inventory.unreadable,
        };
        Ok((marker, log, report))
    };
    tokio::task::spawn_blocking(read).await.map_err(internal)?
}

/// Opens the log, which no member may hold, and replays it.
pub(crate) fn replay_stored(host: &Host) -> Result<(Marker, Replayed), Error> {
    let opened = Store::open(Arc::new(HostDisk), &host.config.data_dir)?;
    replay(opened.ok_or_else(|| std::io::Error::other("this node is not in a cluster"))?.1)
}

fn replay(loaded: Loaded) -> Result<(Marker, Replayed), Error> {
    let log = Replayed::new(&loaded.durable, &loaded.snapshot)?;
    Ok((loaded.marker, log))
}

async fn contact_others(
    host: &Host,
    marker: &Marker,
    log: &Replayed,
    rpc: Option<Rpc>,
) -> Result<BTreeMap<NodeId, Contact>, Fault> {
    let others = log.state.nodes.values().filter(|node| node.id.as_str() != marker.node_id);
    let others: Vec<PeerRecord> = others.map(|node| PeerRecord::of(node)).collect();
    let files = NodeFiles::read(&host.config.data_dir).map_err(internal)?;
    let Some(files) = files else { return Ok(BTreeMap::new()) };
    if others.is_empty() {
        return Ok(BTreeMap::new());
    }
    let reports = lineage::query_all((marker, &files.roots), &others).await;
    let ask_all =
        async |rpc: Rpc| join_all(others.iter().map(|peer| contact(&rpc, &peer.node))).await;
    let contacts = match rpc {
        Some(rpc) => ask_all(rpc).await,
        None => {
            let ask = async |peers: &jaco_peers::transport::Peers| {
                ask_all(Rpc::over(peers.clone())).await
            };
            with_temporary_port(host, (marker, files), others.clone(), ask).await?
        }
    };
    let mut contacts: BTreeMap<_, _> =
        others.into_iter().map(|peer| peer.node).zip(contacts).collect();
    for report in &reports {
        if let Some(contact) = contacts.get_mut(&report.node) {
            contact.add_report(lineage::of(marker), &log.state, report);
        }
    }
    Ok(contacts)
}

async fn contact(rpc: &Rpc, node: &NodeId) -> Contact {
    match rpc.call(node, DescribeLog {}).await {
        Ok(report) => Contact::Survivor(report),
        // Its report on the join API says whether it has a leader.
        Err(fault) if fault.code == ErrorCode::VersionSkew => Contact::Undescribed { leads: false },
        Err(_) => Contact::Absent,
    }
}
