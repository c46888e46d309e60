//! The verbs that wait, each with the answers that lead it to its wait.

use super::daemon::Answer;
use super::parts::{self, Part};
use crate::connect::client::Reply;
use jaco_endpoints::reply::Whole;
use jaco_endpoints::view::{
    ClusterView, ContentView, EntryState, EntryView, NodeState, NodeView, OperationView,
};
use jaco_endpoints::{self as api, Endpoint, Route};
use jaco_model::{ErrorCode, Fault};
use serde::Serialize;
use serde_json::json;

pub(super) const FILES_WITHOUT_ROW: &[&str] = &[
    // They start, replace or remove a daemon themselves, so its absence is a result.
    "install/gate.rs",
    "install/leave_cluster.rs",
    "install/purge_plan.rs",
    "provision/upgrade.rs",
    "up.rs",
];

/// One command line.
pub(super) struct Row {
    pub(super) verb: &'static str,
    pub(super) arguments: &'static str,
    pub(super) part: Option<Part>,
    pub(super) wait: Wait,
    pub(super) answers: Vec<Answer>,
}

/// A loop that waits.
pub(super) struct Wait {
    /// The end of its file's path.
    pub(super) file: &'static str,
    /// The request that it repeats.
    pub(super) route: Route,
}

const AUDIT: Wait = wait::<api::ListAudit>("reconnect.rs");
const CHECK: Wait = wait::<api::ListFollows>("follow/wait.rs");
const DELETION: Wait = wait::<api::Apply>("apply/deletion.rs");
const DRAIN: Wait = wait::<api::ListNodes>("node/drain.rs");
const ENTRY: Wait = wait::<api::GetCluster>("entry.rs");
const EVENTS: Wait = wait::<api::ListEvents>("reconnect.rs");
const FIRST_REPORT: Wait = wait::<api::GetCluster>("doctor.rs");
const FORWARD: Wait = wait::<api::ForwardPorts>("port_forward.rs");
const INBOUND: Wait = wait::<api::CheckPorts>("provision/verify.rs");
const JOIN: Wait = wait::<api::GetCluster>("node/join.rs");
const KILL: Wait = wait::<api::GetRun>("run.rs");
const LOGS: Wait = wait::<api::StreamLogs>("reconnect.rs");
const NEW_NODE: Wait = wait::<api::GetCluster>("provision/verify.rs");
const NODE_REMOVAL: Wait = wait::<api::ListNodes>("node/remove.rs");
const OPERATION: Wait = wait::<api::GetOperation>("operations.rs");
const REBOOT: Wait = wait::<api::GetCluster>("reboot/wait.rs");
const REKEY: Wait = wait::<api::GetRekey>("rekey.rs");
const RESCUE: Wait = wait::<api::GetCluster>("recover.rs");
const ROLLOUT: Wait = wait::<api::Wait>("progress.rs");
const RUN: Wait = wait::<api::GetRun>("runs.rs");
const STATS: Wait = wait::<api::GetStats>("stats.rs");
const STATUS: Wait = wait::<api::GetStatus>("reconnect.rs");
const VOLUME_REMOVAL: Wait = wait::<api::ListVolumes>("volume/remove.rs");

pub(super) fn rows() -> Vec<Row> {
    [of_deployments(), with_files(), of_data(), of_the_cluster(), in_parts()]
        .into_iter()
        .flatten()
        .collect()
}

fn of_deployments() -> Vec<Row> {
    let step = json!({ "progress": "step", "status": "active", "services": [] });
    let deployment = plain::<api::GetDeployment>;
    vec![
        row("wait", "shop/web", ROLLOUT, &[with::<api::Wait>(&step)]),
        row("scale", "shop/web=2", ROLLOUT, &[plain::<api::Scale>()]),
        row("restart", "shop/web", ROLLOUT, &[plain::<api::Restart>()]),
        row("stop", "shop/web", ROLLOUT, &[plain::<api::StopServices>()]),
        row("start", "shop/web", ROLLOUT, &[plain::<api::StartServices>()]),
        row("rollback", "shop", ROLLOUT, &[plain::<api::Rollback>()]),
        row("delete", "shop", ROLLOUT, &[plain::<api::DeleteDeployment>()]),
        row("down", "shop", ROLLOUT, &[plain::<api::DeleteDeployment>()]),
        row("rm", "shop", ROLLOUT, &[plain::<api::DeleteDeployment>()]),
        row("follow resume", "shop", CHECK, &[deployment(), plain::<api::ResumeFollow>()]),
        row(
            "follow approve",
            "shop 1234567",
            CHECK,
            &[deployment(), plain::<api::ApproveFollow>()],
        ),
        row("wait", "job/shop-web.run7", RUN, &[plain::<api::GetRun>()]),
        row("cron run", "shop/web/daily --wait", RUN, &[plain::<api::RunSchedule>()]),
        row("job cancel", "shop-web.run7", RUN, &[plain::<api::CancelRun>()]),
        row(
            "job logs",
            "shop-web.run7 --follow",
            LOGS,
            &[plain::<api::GetRun>(), empty::<api::StreamLogs>()],
        ),
        row("logs", "shop/web --follow", LOGS, &[empty::<api::StreamLogs>()]),
        row("events", "--follow", EVENTS, &[empty::<api::ListEvents>()]),
        row("audit", "--follow", AUDIT, &[empty::<api::ListAudit>()]),
        row("status", "--watch", STATUS, &[empty::<api::GetStatus>()]),
    ]
}

fn with_files() -> Vec<Row> {
    let rotated = json!({
        "name": "key", "version": 2, "created_at": "", "updated_at": "", "labels": {},
        "used_by": ["shop"], "revisions": { "shop": 2 },
    });
    let content = ContentView { id: jaco_archive::chunk_id(b"text") };
    let upload =
        |last| [plain::<api::FindMissingChunks>(), with::<api::AddContent>(&content), last];
    let deletion = Fault::new(ErrorCode::Conflict, "shop is being deleted").during_deletion();
    let follow =
        [plain::<api::PlanFollow>(), plain::<api::GetDeployment>(), plain::<api::AddFollow>()];
    vec![
        row("follow add", "project --url https://git.test/shop.git --branch main", CHECK, &follow),
        row("apply", "project --timeout 1m", DELETION, &[conflict::<api::Apply>(&deletion)]),
        row("apply", "project", ROLLOUT, &[plain::<api::Apply>()]),
        row("secret rotate", "key value", ROLLOUT, &upload(with::<api::RotateSecret>(&rotated))),
        row("config rotate", "key value", ROLLOUT, &upload(with::<api::RotateConfig>(&rotated))),
    ]
}

fn of_data() -> Vec<Row> {
    let begun = OperationView { id: 1, ..OperationView::default() };
    let restore = [plain::<api::PlanRestore>(), with::<api::RestoreVolumes>(&begun)];
    let promotion = [plain::<api::PlanPromotion>(), with::<api::Promote>(&begun)];
    vec![
        row("volume backup", "shop/db", OPERATION, &[with::<api::BackUpVolumes>(&begun)]),
        row("volume restore", "shop/db", OPERATION, &restore),
        row("promote", "shop/db", OPERATION, &promotion),
        row("move", "shop/db", OPERATION, &[with::<api::MoveService>(&begun)]),
        row("volume rm", "data", VOLUME_REMOVAL, &[plain::<api::RemoveVolume>()]),
    ]
}

fn of_the_cluster() -> Vec<Row> {
    let joined = json!({ "host": "a", "hostname": "a", "cluster_id": "c", "discarded": [] });
    let entry = EntryView { state: EntryState::from("pending"), ..EntryView::default() };
    let cluster = ClusterView { entry: Some(entry), ..ClusterView::default() };
    let setting = [with::<api::GetCluster>(&cluster), plain::<api::ChangeSettings>()];
    let rescue = plain::<api::RecoverCluster>;
    vec![
        row("node drain", "a", DRAIN, &[plain::<api::DrainNode>()]),
        row("node remove", "a", NODE_REMOVAL, &[plain::<api::RemoveNode>()]),
        row(
            "node join",
            "--peer a.test:7000 --token-file value --no-systemd-enable",
            JOIN,
            &[with::<api::JoinCluster>(&joined)],
        ),
        row("node rejoin", "", JOIN, &[with::<api::RejoinCluster>(&joined)]),
        row("cluster set", "entry.names=a.test", ENTRY, &setting),
        row("cluster rekey", "", REKEY, &[plain::<api::PlanRekey>(), plain::<api::RekeyCluster>()]),
        row("cluster recover", "--confirm main", RESCUE, &[rescue(), rescue()]),
    ]
}

fn in_parts() -> Vec<Row> {
    let part = |part: Part, whole: Row| Row { part: Some(part), ..whole };
    let node = NodeView { status: NodeState::Joining, ..NodeView::default() };
    let joining =
        [with::<api::GetCluster>(&ClusterView { nodes: vec![node], ..ClusterView::default() })];
    vec![
        part(parts::stats, row("stats", "", STATS, &[plain::<api::GetStats>()])),
        part(parts::doctor, row("doctor", "", FIRST_REPORT, &joining)),
        part(parts::run, row("run", "shop/web", KILL, &[plain::<api::GetRun>()])),
        part(parts::port_forward, row("port-forward", "shop/web 80", FORWARD, &[])),
        part(parts::cluster_reboot, row("cluster reboot", "", REBOOT, &[])),
        part(parts::cluster_init, row("cluster init", "ssh://a.test", NEW_NODE, &joining)),
        part(parts::node_add, row("node add", "ssh://a.test", NEW_NODE, &joining)),
        part(parts::node_add, row("node add", "ssh://a.test", INBOUND, &[])),
    ]
}

fn row(verb: &'static str, arguments: &'static str, wait: Wait, answers: &[Answer]) -> Row {
    Row { verb, arguments, part: None, wait, answers: answers.to_vec() }
}

const fn wait<E: Endpoint>(file: &'static str) -> Wait {
    Wait { file, route: E::ROUTE }
}

/// Answers with the default of the endpoint's reply.
fn plain<E: Endpoint<Reply: Whole>>() -> Answer
where
    Reply<E>: Default + Serialize,
{
    with::<E>(&<Reply<E>>::default())
}

pub(super) fn with<E: Endpoint>(reply: &impl Serialize) -> Answer {
    (E::ROUTE, (200, serde_json::to_string(reply).unwrap()))
}

pub(super) fn conflict<E: Endpoint>(fault: &Fault) -> Answer {
    (E::ROUTE, (409, json!({ "error": fault }).to_string()))
}

/// Answers with a stream that ends after a keep-alive.
fn empty<E: Endpoint>() -> Answer {
    (E::ROUTE, (200, "\n".to_owned()))
}
