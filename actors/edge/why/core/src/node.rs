//! `jaco why node`: checks a node's reachability, defects, disk, memory, engine, ingress, firewall,
//! mesh, DNS responder, part in the entry and backups.

use crate::broken_path;
use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::{Context, check_responder, daemon_log_fix};
use crate::endpoint::is_down;
use crate::facts::{Facts, FactsRequest};
use crate::ingress::listener_link;
use crate::surroundings::memory_link;
use jaco_model::entity::{BackupSchedule, Defect, Node};
use jaco_model::prose::list;
use jaco_model::timetable::Timetable;
use jaco_model::{ByteSize, ErrorCode, Millis, NodeId};
use jaco_views::{SubjectKind, WhyView};
use std::collections::{BTreeMap, BTreeSet};

/// A backup that has not succeeded this long after its time is overdue.
pub(crate) const BACKUP_GRACE: Millis = Millis::secs(2 * 3_600);
const MONTH: Millis = Millis::secs(31 * 86_400);

const PROXY_FAILING: &str = "proxy_failing";
const WITNESS_MISSING: &str = "witness_missing";
/// Many images are this large.
const CONTENT_ROOM_LOW: u64 = 1_000_000_000;

/// Queries only the node itself. The empty `host` requests the ingress listeners without a route.
pub(crate) fn requests(id: &NodeId) -> BTreeMap<NodeId, FactsRequest> {
    [(id.clone(), FactsRequest { host: Some(String::new()), ..FactsRequest::default() })].into()
}

pub(crate) fn explain(cx: Context<'_>, id: &NodeId) -> WhyView {
    let host = cx.host(id);
    let mut chain = Chain::new(SubjectKind::Node, host.clone());
    cx.node_link(&mut chain, "node", id);
    let Some(node) = cx.state.nodes.get(id) else { return chain.end("") };
    if cx.observed.suspects.contains(id) {
        let detail = format!("{host} is suspected: this node or most other nodes cannot reach it");
        let fix = "allow 7001/tcp between the nodes; until then, traffic is routed around it";
        chain.add("suspicion", "state", broken("suspect", detail, fix));
    }
    if is_down(node) {
        return chain.end("");
    }
    for &defect in node.defects.keys() {
        chain.add(step_of(defect), "state", defect_link(node, defect));
    }
    if let Some(link) = broken_path::node_link(cx, node) {
        chain.add(broken_path::STEP, "state", link);
    }
    chain.add("work", "state", schedulable_link(node));
    chain.warn_if(node.unfitness().is_some() || node.paths.is_avoided || node.lacks_engine());
    if let Some(link) = disk_link(node) {
        chain.add("disk", "state", link);
    }
    if let Some(link) = content_room_link(cx, node) {
        chain.add("uploads", &host, link);
    }
    if let Some(link) = memory_link(cx, node) {
        chain.add("memory", &host, link);
    }
    chain.add("engine", "state", engine(node));
    if let Some(link) = failing_proxy_link(node) {
        chain.add("proxy", "state", link);
    }
    if let Some(ingress) = cx.facts(id).and_then(|facts| facts.door.as_ref()) {
        chain.add("listener", &host, listener_link(&host, ingress, None));
    }
    if let Some(facts) = cx.facts(id) {
        if let Some(proxy) = &facts.proxy {
            chain.add("proxy", &host, Ok(proxy.clone()));
        }
        cx.isolation_link(&mut chain, id);
        if cx.state.nodes.len() > 1 {
            chain.add("mesh", &host, mesh(cx, id, facts));
        }
        chain.add("names", &host, dns_link(cx, id, facts));
    }
    if let Some(link) = crate::entry::node_link(cx, node) {
        chain.add("entry", "state", link);
        let obstacle = jaco_queries::entry_obstacle(cx.state, node, cx.observed.now);
        chain.warn_if(obstacle.is_some_and(|obstacle| !obstacle.excludes()));
    }
    if let Some(link) = backup_link(cx, node) {
        chain.add("backups", "state", link.map_err(BrokenLink::into_warning));
    }
    if node.has_condition(WITNESS_MISSING) {
        chain.add("witness", "state", Err(missing_witness(&host)));
    }
    // Raft stops when it cannot write, and would hide that cause with its remedy.
    let has_bad_disk = node.has_defect(Defect::DiskFailing);
    cx.children_links(&mut chain, |child| !(has_bad_disk && child == "raft"));
    chain.end(format!("{host} is healthy"))
}

/// Returns the defect that explains why a node which responds is down.
pub(crate) fn log_defect(node: &Node) -> Option<Defect> {
    node.unfitness().filter(|defect| defect.concerns_log())
}

/// Returns a link that is broken if the node has the defect.
pub(crate) fn defect_link(node: &Node, defect: Defect) -> Link {
    let Some(fault) = node.defect_fault(defect) else { return Ok(String::new()) };
    broken(defect.as_str(), fault.message.as_str(), fault.detail("hint").unwrap_or_default())
}

pub(crate) fn step_of(defect: Defect) -> &'static str {
    match defect {
        Defect::DiskFailing => "data_disk",
        Defect::LogStalled => "log",
        Defect::StartsFailing => "starts",
        Defect::PacketsDropped => "forwarding",
        Defect::ClockSkew => "clock",
    }
}

fn schedulable_link(node: &Node) -> Link {
    if node.leaving.is_some() {
        let detail = "it is being removed, and its replicas are moving to other nodes";
        return broken(
            "leaving",
            detail,
            "no action is needed; `jaco node list` shows the progress",
        );
    }
    if !node.schedulable {
        let fix = format!("run `jaco node uncordon {}` to use it again", node.name);
        return broken("cordoned", "it is cordoned and accepts no new replicas", fix);
    }
    if node.unfitness().is_some() {
        return Ok(
            "not cordoned, but it gets no new replicas while another node has no defect".to_owned()
        );
    }
    if node.paths.is_avoided {
        return Ok("not cordoned, but it is the last choice for new replicas".to_owned());
    }
    if node.lacks_engine() {
        return Ok("not cordoned, but it gets no new replicas while its Docker is down".to_owned());
    }
    Ok(format!("{}, accepts new replicas", node.status.as_str()))
}

/// Returns a broken link if the engine's disk is nearly full.
pub(crate) fn disk_link(node: &Node) -> Option<Link> {
    node.has_condition(Node::DISK_PRESSURE).then(|| {
        let detail = format!("Docker's disk on {} is nearly full", node.name);
        broken(Node::DISK_PRESSURE, detail, disk_fix(node))
    })
}

/// Returns a broken link if the node refuses images for lack of space, or soon will. On a small
/// disk that happens long before it is nearly full.
fn content_room_link(cx: Context<'_>, node: &Node) -> Option<Link> {
    let room = cx.facts(&node.id)?.content_room.filter(|room| *room < CONTENT_ROOM_LOW)?;
    let refused = match room {
        0 => "builds, pushed images and large project files".to_owned(),
        _ => format!("builds and pushed images of more than {}", ByteSize(room)),
    };
    let detail =
        format!("{} refuses {refused}, because 1 GiB of its disk must stay free", node.name);
    Some(Err(BrokenLink::new(ErrorCode::StorageLow, detail, disk_fix(node)).into_warning()))
}

pub(crate) fn disk_fix(node: &Node) -> String {
    format!("`jaco why disk {}` shows what fills the disk, and how to free it", node.name)
}

fn missing_witness(host: &str) -> BrokenLink {
    let detail = format!(
        "{host} reaches no witness, so it cannot tell the loss of the other node from that of its \
         own network"
    );
    let fix = "add a third node, or set `witness: [HOST:PORT]` in jacod.yaml to a third machine";
    BrokenLink::new(WITNESS_MISSING, detail, fix).into_warning()
}

/// Returns a broken link if the node's proxy keeps failing.
pub(crate) fn failing_proxy_link(node: &Node) -> Option<Link> {
    node.has_condition(PROXY_FAILING).then(|| {
        let host = &node.name;
        let detail = format!("the proxy of {host} keeps failing, which interrupts its visitors");
        let fix = format!("run `jaco doctor` on {host}, and see the daemon's log there");
        broken(PROXY_FAILING, detail, fix)
    })
}

/// Returns the link of a node that has a backup schedule.
pub(crate) fn backup_link(cx: Context<'_>, node: &Node) -> Option<Link> {
    let host = &node.name;
    let BackupSchedule { cron, succeeded_at, failure } = node.backups.as_ref()?;
    if let Some(failure) = failure {
        let detail = format!("the scheduled backup of {host} has failed: {failure}");
        let fix =
            format!("see the daemon's log on {host}; the backup is repeated within 10 minutes");
        return Some(broken("backup_failed", detail, fix));
    }
    let Some(last) = *succeeded_at else { return Some(Ok(format!("none yet ({cron})"))) };
    // A backup's schedule admits expressions that that of a job does not. They count as monthly.
    let next = Timetable::parse(cron, "UTC").ok().and_then(|timetable| timetable.next_after(last));
    let next = next.map_or(last.0.saturating_add(MONTH.0), |time| time.0);
    if cx.observed.now.0 < next.saturating_add(BACKUP_GRACE.0) || cx.state.is_paused() {
        return Some(Ok(format!("the last one succeeded at {last} ({cron})")));
    }
    let detail = format!("{host} has completed no backup since {last}; its schedule is {cron}");
    let fix = format!("check that the daemon runs on {host}, and that `backup.command` ends");
    Some(broken("backup_overdue", detail, fix))
}

/// Returns the link of a node that reports its engine as unavailable.
pub(crate) fn engine_down_link(node: &Node) -> Link {
    if node.has_condition(Node::OPEN_FILES_EXHAUSTED) {
        let detail = format!(
            "the daemon of {} has run out of open files, and cannot manage its containers",
            node.name
        );
        let fix = format!(
            "raise `LimitNOFILE` of jaco.service on {}, or the host's `fs.file-max`, and restart \
             the daemon",
            node.name
        );
        return broken(Node::OPEN_FILES_EXHAUSTED, detail, fix);
    }
    let detail = format!("the Docker Engine of {} does not respond", node.name);
    let fix = format!("check Docker on {}: `systemctl status docker`, and its log", node.name);
    broken(Node::ENGINE_UNAVAILABLE, detail, fix)
}

/// Returns the conditions that have no link of their own.
pub(crate) fn faulty_conditions(node: &Node) -> Vec<&String> {
    let is_fault = |word: &&String| {
        !matches!(
            word.as_str(),
            "port_in_use" | Node::DISK_PRESSURE | PROXY_FAILING | WITNESS_MISSING
        )
    };
    node.facts.conditions.iter().filter(is_fault).collect()
}

fn engine(node: &Node) -> Link {
    let facts = &node.facts;
    let conditions = faulty_conditions(node);
    let lacks_files = node.has_condition(Node::OPEN_FILES_EXHAUSTED);
    if lacks_files || (node.lacks_engine() && conditions.len() == 1) {
        return engine_down_link(node);
    }
    if let Some(first) = conditions.first() {
        let detail = format!("the node reports {}", list(&conditions));
        let fix = format!("run `jaco doctor` on {} for details", node.name);
        return broken(first, detail, fix);
    }
    if facts.engine_version.is_empty() {
        let fix = format!("`systemctl status docker` on {}", node.name);
        let detail = "the Docker Engine does not respond";
        return broken(ErrorCode::DockerError, detail, fix);
    }
    Ok(format!("Docker Engine {} is running", facts.engine_version))
}

fn mesh(cx: Context<'_>, id: &NodeId, facts: &Facts) -> Link {
    cx.tunnel(id, facts)?;
    let mesh = &facts.mesh;
    let host = cx.host(id);
    let paths = || mesh.paths.iter().filter(|(_, condition)| *condition != "ok");
    if let Some((other, _)) = paths().find(|(_, condition)| *condition == "small_only") {
        return cx.small_only(id, other);
    }
    let failing: Vec<String> =
        paths().map(|(node, condition)| format!("{} ({condition})", cx.host(node))).collect();
    if !failing.is_empty() {
        let detail = format!("container traffic does not pass to and from {}", list(&failing));
        let ends = paths().map(|(node, _)| node).chain([id]);
        let ports: BTreeSet<u16> = ends.map(|node| cx.mesh_port(node)).collect();
        let fix = format!("allow UDP {} between the nodes in both directions", list(ports));
        return broken("mesh_dead", detail, fix);
    }
    if let Some(fault) = &mesh.fault {
        let fix = daemon_log_fix(&host);
        return broken("mesh_down", fault.clone(), fix);
    }
    let kind = &mesh.kind;
    let mtu = mesh.mtu;
    Ok(format!("{kind} tunnel with MTU {mtu}, probes pass both ways to every other node"))
}

fn dns_link(cx: Context<'_>, id: &NodeId, facts: &Facts) -> Link {
    let used = cx.state.blocks_on(id).filter(|(_, block)| block.idle_since.is_none());
    let gateways: Vec<_> = used.map(|(_, block)| block.gateway()).collect();
    check_responder(&cx.host(id), facts, &gateways)?;
    let noun = if gateways.len() == 1 { "bridge" } else { "bridges" };
    Ok(format!("DNS is served on {} {noun}", gateways.len()))
}
