//! Compatibility tests of commands, exit codes and JSON against the lists in `tests/interface`.

use super::Jaco;
use super::access::{audit, context};
use super::cluster::node;
use super::deploy::{plan, validate, wait};
use super::observe::doctor;
use crate::interface::{breaking_changes, check, check_part};
use crate::json_interface::{Fill, List, is_of_host};
use crate::{OPTIONS, SWITCHES};
use argh::{ArgsInfo, CommandInfoWithArgs, FlagInfoKind, Optionality};
use jaco_endpoints::view::*;
use jaco_model::ErrorCode;
use jaco_model::entity::AuditEvent;
use std::collections::BTreeSet;

#[test]
fn lists_grow_and_never_shrink() {
    let known = "a: one\na: two optional\na: three required\nb body: four";
    let found = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect();
    let same = ["a: one", "a: two optional", "a: three required", "b body: four"];
    let added = |lines: &[&str]| breaking_changes(known, &found(&[&same, lines].concat()));
    let good = ["a: new", "a: newer optional", "c: new required", "b body: new optional"];
    assert_eq!(added(&good), Vec::<String>::new());
    assert_eq!(added(&["a: new required"]), ["not optional: a: new required"]);
    assert_eq!(added(&["b body: new"]), ["not optional: b body: new"]);
    let changed = ["a: one optional", "a: two", "a: three", "b body: four"];
    assert_eq!(breaking_changes(known, &found(&changed)), ["gone: a: one"]);
}

#[test]
fn commands_and_flags_stay() {
    let mut lines = BTreeSet::new();
    list_command("", &Jaco::get_args_info(), &mut lines);
    for (flags, kind) in [(OPTIONS, "takes a value"), (SWITCHES, "is a switch")] {
        for (long, short) in flags {
            lines.insert(format!("every command: {long} {kind}"));
            lines.extend(short.map(|short| format!("every command: -{short} is {long}")));
        }
    }
    check("commands.txt", lines);
}

fn list_command(path: &str, info: &CommandInfoWithArgs, lines: &mut BTreeSet<String>) {
    let limit = |optionality: &Optionality| match optionality {
        Optionality::Required => " required",
        Optionality::Optional | Optionality::Repeating | Optionality::Greedy => "",
    };
    let repeats = |optionality: &Optionality| {
        matches!(optionality, Optionality::Repeating | Optionality::Greedy)
    };
    for flag in info.flags.iter().filter(|flag| flag.long != "--help") {
        let long = flag.long;
        match flag.kind {
            FlagInfoKind::Switch => lines.insert(format!("{path}: {long} is a switch")),
            FlagInfoKind::Option { .. } => {
                lines.insert(format!("{path}: {long} takes a value{}", limit(&flag.optionality)))
            }
        };
        lines.extend(flag.short.map(|short| format!("{path}: -{short} is {long}")));
        lines.extend(repeats(&flag.optionality).then(|| format!("{path}: {long} may be repeated")));
        lines.extend(default(flag.description).map(|text| format!("{path}: {long} is {text}")));
    }
    for (number, argument) in (1..).zip(info.positionals) {
        let name = format!("{path}: argument {number}");
        lines.insert(format!("{name}{}", limit(&argument.optionality)));
        lines.extend(repeats(&argument.optionality).then(|| format!("{name} may be repeated")));
        lines.extend(default(argument.description).map(|text| format!("{name} is {text}")));
    }
    for sub in &info.commands {
        let path = format!("{path} {}", sub.name).trim_start().to_owned();
        lines.insert(format!("jaco: {path}"));
        list_command(&path, &sub.command, lines);
    }
}

/// Turns a description that ends in `(default: 10m)` into `10m by default`.
fn default(description: &str) -> Option<String> {
    let (_, rest) = description.split_once("(default: ")?;
    Some(format!("{} by default", rest.split(')').next()?))
}

#[test]
fn error_and_exit_codes_stay() {
    let codes = ErrorCode::ALL.iter().map(|code| {
        let again = if code.is_retryable() { ", may pass later" } else { "" };
        format!("{code}: exit code {}, HTTP status {}{again}", code.exit_code(), code.http_status())
    });
    let checks = ["--exit-code", "--fail-if-downtime"];
    let checks = checks.map(|flag| format!("{flag}: exit code {}", plan::EXIT_CHECK_FAILED));
    check("errors.txt", codes.chain(checks).collect());
}

#[test]
fn json_fields_stay() {
    let mut list = List::default();
    list_commands(&mut list);
    list_resources_and_hosts(&mut list);
    list_follows(&mut list);
    list_runs(&mut list);
    list_volume_backups(&mut list);
    list_calls(&mut list);
    check_part("json.txt", list.lines, |line| !is_of_host(line));
}

fn list_commands(list: &mut List) {
    list.read("every error", Fill::make::<ErrorBody>);
    list.read("apply", Fill::make::<AppliedView>);
    list.read("plan", preview);
    list.printed("diff", Fill::make::<DiffView>);
    list.printed("validate", Fill::make::<validate::Report>);
    list.read("history", Fill::make::<Vec<RevisionView>>);
    list.read("rollback", Fill::make::<AppliedView>);
    list.read("rollback --dry-run", |fill| RollbackPreviewView {
        restored: fill.make(),
        preview: preview(fill),
    });
    list.read("delete", Fill::make::<DeletedView>);
    list.read("scale", Fill::make::<ScaledView>);
    list.read("restart", Fill::make::<RestartedView>);
    list.read("stop", Fill::make::<SwitchedView>);
    list.read("start", Fill::make::<SwitchedView>);
    list.printed("wait", Fill::make::<wait::WaitReport>);
    list.read("status", Fill::make::<StatusView>);
    list.read("why", Fill::make::<WhyView>);
    list.read("why disk", Fill::make::<DiskView>);
    list.read("ps", Fill::make::<Vec<ReplicaRow>>);
    list.read("get deployments", Fill::make::<Vec<DeploymentSummary>>);
    list.read("get deployment", Fill::make::<DeploymentView>);
    list.read("get replicas", Fill::make::<Vec<ReplicaRow>>);
    list.read("get replica", |fill| ReplicaDetail {
        row: fill.make(),
        digest: fill.make(),
        depends_on: fill.make(),
        placement: fill.make(),
        state_history: fill.make(),
        past: fill.make(),
    });
    list.read("get volumes", Fill::make::<Vec<VolumeView>>);
    list.read("get networks", Fill::make::<Vec<NetworkView>>);
    list.read("get routes", Fill::make::<Vec<RouteRow>>);
    list.read("get route", |fill| {
        let (row, catch_all, owner, upstreams) = fill.make();
        let route = RouteEntry { row, catch_all, owner, upstreams };
        RouteView { domain: fill.make(), routes: vec![route] }
    });
    list.read("get certs", Fill::make::<Vec<CertificateView>>);
    list.read("get cert", Fill::make::<CertificateView>);
    list.read("logs", Fill::make::<LogLine>);
    list.read("stats", |fill| {
        let (replica, instance, host, usage) = fill.make();
        vec![jaco_endpoints::ReplicaStats { replica, instance, host, usage }]
    });
    list.printed("stats --since", Fill::make::<Vec<super::observe::stats::past::Row>>);
    list.printed("audit", Fill::make::<Vec<audit::Row>>);
    list.read("cluster init", Fill::make::<InitView>);
    list.read("cluster init", Fill::make::<super::cluster::TlsAccess>);
    list.read("notify test", Fill::make::<jaco_endpoints::ChannelTestView>);
    list.read("ca show", Fill::make::<CaView>);
    list.read("token issue", Fill::make::<IssuedTokenView>);
    list.read("token list", Fill::make::<Vec<TokenView>>);
    list.read("token revoke", Fill::make::<RevokedTokenView>);
    list.read("whoami", Fill::make::<WhoamiView>);
    list.read("cluster status", Fill::make::<ClusterView>);
    list.read("cluster get", Fill::make::<SettingsView>);
    list.read("cluster set", Fill::make::<SettingsView>);
    list.read("cluster feature raise", Fill::make::<RaisedView>);
    for verb in ["cordon", "uncordon", "drain", "label", "inspect"] {
        list.read(&format!("node {verb}"), Fill::make::<NodeView>);
    }
}

fn preview(fill: Fill) -> PreviewView {
    PreviewView {
        plan: fill.make(),
        objections: fill.make(),
        work: fill.make(),
        entry: fill.make(),
        project_data: fill.make(),
        survival: fill.make(),
        backup: fill.make(),
        left_out: fill.make(),
        undo: fill.make(),
        visitors: fill.make(),
    }
}

fn list_resources_and_hosts(list: &mut List) {
    list.read("volume ls", Fill::make::<Vec<VolumeView>>);
    list.read("volume adopt", Fill::make::<VolumeView>);
    list.read("cluster rekey", Fill::make::<RekeyView>);
    list.read("cluster rekey --dry-run", Fill::make::<RekeyPlanView>);
    list.read("cluster reset-keys", Fill::make::<ResetKeysView>);
    list.read("volume rm", Fill::make::<RemovedVolumeView>);
    list.read("network create", Fill::make::<ClusterNetworkView>);
    list.read("network ls", Fill::make::<Vec<ClusterNetworkView>>);
    list.read("network rm", Fill::make::<RemovedView>);
    for verb in ["push", "load", "ls"] {
        list.read(&format!("image {verb}"), Fill::make::<Vec<ImageView>>);
    }
    list.read("image rm", Fill::make::<PrunedView>);
    list.read("image prune", Fill::make::<PrunedView>);
    list.read("registry login", Fill::make::<CredentialView>);
    list.read("registry logout", Fill::make::<RemovedView>);
    list.read("registry ls", Fill::make::<Vec<CredentialView>>);
    for kind in ["secret", "config"] {
        for verb in ["create", "inspect", "rotate"] {
            list.read(&format!("{kind} {verb}"), Fill::make::<ObjectView>);
        }
        list.read(&format!("{kind} ls"), Fill::make::<Vec<ObjectView>>);
        list.read(&format!("{kind} rm"), Fill::make::<RemovedView>);
    }
    list.read("node list", Fill::make::<NodesView>);
    list.read("node issue-join-token", Fill::make::<JoinTokenView>);
    list.printed("cluster init ssh://", Fill::make::<crate::provision::Summary>);
    list.printed("node add", Fill::make::<crate::provision::Summary>);
    list.read("node check", Fill::make::<crate::provision::HostReport>);
    list.printed("node join", Fill::make::<node::join::Joined>);
    list.read("node remove", Fill::make::<RemovedNodeView>);
    list.printed("doctor", Fill::make::<doctor::Report>);
    list.printed("cluster upgrade", Fill::make::<crate::provision::upgrade::Report>);
    list.printed("cluster reboot", Fill::make::<crate::provision::reboot::Report>);
    for verb in ["add", "use", "show"] {
        list.printed(&format!("context {verb}"), Fill::make::<context::ContextView>);
    }
    list.printed("context ls", Fill::make::<Vec<context::ContextView>>);
    list.printed("backup", Fill::make::<super::cluster::backup::Written>);
    list.read("backup --to", Fill::make::<UploadedBackupView>);
    list.read("cluster recover", Fill::make::<RecoveryView>);
    list.read("cluster resume", Fill::make::<ResumedView>);
    for verb in ["create", "rotate"] {
        let make = Fill::make::<super::cluster::recovery_key::Recorded>;
        list.printed(&format!("cluster recovery-key {verb}"), make);
    }
    list.read("version", Fill::make::<VersionView>);
}

fn list_follows(list: &mut List) {
    list.read("follow add", Fill::make::<FollowView>);
    for verb in ["approve", "ls", "pause", "resume"] {
        list.read(&format!("follow {verb}"), Fill::make::<Vec<FollowView>>);
    }
    list.read("follow rm", Fill::make::<RemovedView>);
    list.read("POST /v1/deployments/{name}/follow body", Fill::make::<FollowRequest>);
}

fn list_runs(list: &mut List) {
    for verb in ["run", "job cancel", "cron run"] {
        list.read(verb, Fill::make::<RunView>);
    }
    for verb in ["get jobs", "job ls"] {
        list.read(verb, Fill::make::<Vec<RunView>>);
    }
    list.read("job logs", Fill::make::<LogLine>);
    for verb in ["ls", "pause", "resume"] {
        list.read(&format!("cron {verb}"), Fill::make::<Vec<ScheduleView>>);
    }
    list.read("POST /v1/deployments/{name}/runs body", Fill::make::<RunRequest>);
    for verb in ["run", "pause", "resume"] {
        let call = format!("POST /v1/deployments/{{name}}/schedules/{verb} body");
        list.read(&call, Fill::make::<ScheduleRequest>);
    }
}

fn list_volume_backups(list: &mut List) {
    list.read("volume target add", Fill::make::<AddedTargetView>);
    list.read("volume target ls", Fill::make::<Vec<TargetView>>);
    list.read("volume target rm", Fill::make::<RemovedView>);
    list.read("volume backup", Fill::make::<OperationView>);
    list.read("volume backup --acknowledge", Fill::make::<AcknowledgedView>);
    list.read("volume backups", Fill::make::<VolumeBackupsView>);
    list.read("volume restore", Fill::make::<OperationView>);
    list.read("promote", Fill::make::<OperationView>);
    list.read("promote --lost", Fill::make::<Vec<OperationView>>);
    list.read("POST /v1/deployments/{name}/promotions body", Fill::make::<PromoteRequest>);
    list.read("POST /v1/deployments/{name}/promotions/plan", Fill::make::<PromotionPlanView>);
    list.read("move", Fill::make::<OperationView>);
    list.read("volume backup DEPLOYMENT", Fill::make::<Vec<OperationView>>);
    list.read("volume backups DEPLOYMENT", Fill::make::<Vec<VolumeBackupsView>>);
    list.read("volume restore DEPLOYMENT", Fill::make::<Vec<OperationView>>);
    list.read("promote DEPLOYMENT", Fill::make::<Vec<OperationView>>);
    list.read("move DEPLOYMENT", Fill::make::<Vec<OperationView>>);
    list.read("move DEPLOYMENT --dry-run", Fill::make::<Vec<MovePlanView>>);
    list.read("move --dry-run", Fill::make::<MovePlanView>);
    list.read("node drain --dry-run", Fill::make::<DrainPlanView>);
    list.read("POST /v1/deployments/{name}/moves body", Fill::make::<MoveRequest>);
    list.printed("volume restore --output", Fill::make::<super::data::volume::export::Exported>);
    list.read("POST /v1/backup-targets body", Fill::make::<AddTargetRequest>);
    list.read("POST /v1/deployments/{name}/backups body", Fill::make::<GroupRequest>);
    list.read("GET /v1/deployments/{name}/backups/export", Fill::make::<ExportView>);
    list.read("POST /v1/deployments/{name}/restores body", Fill::make::<RestoreRequest>);
    list.read("POST /v1/deployments/{name}/restores/plan", Fill::make::<RestorePlanView>);
}

/// Lists request bodies, and responses that no command prints unchanged.
fn list_calls(list: &mut List) {
    list.read("POST /v1/images/prune body", Fill::make::<PruneRequest>);
    list.read("POST /v1/registries body", Fill::make::<Login>);
    list.read("POST /v1/cluster/init body", Fill::make::<InitRequest>);
    list.read("POST /v1/cluster/join body", Fill::make::<JoinRequest>);
    list.read("POST /v1/cluster/join", Fill::make::<JoinView>);
    list.read("POST /v1/nodes/join-tokens body", Fill::make::<JoinTokenRequest>);
    list.read("POST /v1/nodes/{name}/remove body", Fill::make::<RemoveNodeRequest>);
    list.read("POST /v1/nodes/{name}/drain body", Fill::make::<DrainNodeRequest>);
    list.read("POST /v1/nodes/{name}/labels body", Fill::make::<LabelNodeRequest>);
    list.read("POST /v1/deployments body", Fill::make::<ApplyRequest>);
    list.read("POST /v1/plan body", Fill::make::<PlanRequest>);
    list.read("POST /v1/deployments/{name}/rollback body", Fill::make::<RollbackRequest>);
    list.read("POST /v1/deployments/{name}/scale body", Fill::make::<ScaleRequest>);
    list.read("POST /v1/volumes/{name}/adopt body", Fill::make::<AdoptVolumeRequest>);
    list.read("POST /v1/cluster/rekey body", Fill::make::<RekeyRequest>);
    list.read("POST /v1/cluster/keys/reset body", Fill::make::<ResetKeysRequest>);
    list.read("POST /v1/backup body", Fill::make::<BackupRequest>);
    list.read("POST /v1/backup/upload body", Fill::make::<UploadBackupRequest>);
    list.read("POST /v1/backup", Fill::make::<BackupView>);
    list.read("POST /v1/cluster/recover body", Fill::make::<RecoverRequest>);
    list.read("POST /v1/restart body", Fill::make::<RestartRequest>);
    list.read("GET /v1/audit", Fill::make::<Vec<AuditEvent>>);
    list.read("events", Fill::make::<Vec<jaco_endpoints::EventView>>);
    list.read("GET /v1/events", Fill::make::<jaco_endpoints::EventPage>);
    list.read("GET /v1/overview", Fill::make::<OverviewView>);
    list.read("GET /v1/deployments/{name}/changes", Fill::make::<Vec<jaco_endpoints::FieldChange>>);
    for verb in ["stop", "start"] {
        let call = format!("POST /v1/deployments/{{name}}/{verb} body");
        list.read(&call, Fill::make::<SwitchRequest>);
    }
    let wait = "GET /v1/deployments/{name}/wait";
    list.read(&format!("{wait} progress=step"), |fill| {
        let (state, status, services) = fill.make();
        Progress::Step { state, status, services }
    });
    list.read(&format!("{wait} progress=reached"), |fill| {
        let (state, status, revision, services, warnings) = fill.make();
        Progress::Reached { state, status, revision, services, warnings }
    });
    list.read(&format!("{wait} progress=ended"), |fill| {
        let (error, state, status, revision, restored_revision, services, warnings) = fill.make();
        Progress::Ended { error, state, status, revision, restored_revision, services, warnings }
    });
}
