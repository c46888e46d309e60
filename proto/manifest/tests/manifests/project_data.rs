//! The top-level `standby` and `backup`: their members, their refusals, and the volumes they share.

use crate::support::{PROJECT, compile_loaded, compile_text, load_project, on_first, two_nodes};
use jaco_manifest::{ClusterContext, MemFiles, Outcome, Problem};
use jaco_model::ErrorCode;
use jaco_model::data::project_members;
use jaco_model::spec::{DeploymentSpec, Failover, UpdateOrder};
use std::collections::BTreeSet;

const BOTH: &str = "standby: auto, backup: {to: offsite, exclude: '*.tmp'}";
const DB: &str = "db: {image: x, volumes: ['data:/data']}";
const THREE: &str = "volumes: ['files:/files'], scale: 3";
const VOLUMES: &str = "
volumes:
  data: {}
  files: {}
  common: {x-jaco: {shared: true}}
  apart: {x-jaco: {shared: false}}
  each: {x-jaco: {per_replica: true}}
  outside: {external: true}
  cache: {x-jaco: {on_node_loss: recreate}}
";

/// The fields that keep `web` out, each with a part of the reason.
const OBSTACLES: [(&str, &str); 10] = [
    ("volumes: ['outside:/files']", "is an external volume"),
    ("volumes: ['files:/files', '/tmp:/tmp']", "directory of the system"),
    ("volumes: ['files:/files', '/project/a.db:/a.db']", "single file"),
    ("volumes: ['cache:/files']", "on_node_loss: recreate"),
    ("volumes: ['files:/files'], deploy: {mode: global}", "every node"),
    ("volumes: ['files:/files'], scale: 2, x-jaco: {max_per_node: 1}", "than one node may run"),
    ("volumes: ['files:/files'], scale: 2, x-jaco: {placement: hosts, hosts: [a, b]}", "spreads"),
    ("volumes: ['each:/own', 'files:/files'], scale: 2", "its own /own"),
    ("volumes: ['/project/{{.Task.Slot}}:/own'], scale: 2", "its own /own"),
    ("volumes: ['apart:/files'], scale: 2", "their own volume apart"),
];

/// Compiles `db`, and `web` with these fields.
fn compile_in(keys: &str, web: &str, cluster: ClusterContext<'_>) -> Outcome {
    let label = jaco_manifest::ALLOW_LABEL;
    let web = format!("web: {{image: x, labels: {{{label}: 'true'}}, {web}}}");
    let compose = format!("name: shop\nx-jaco: {{{keys}}}\nservices: {{{DB}, {web}}}{VOLUMES}");
    compile_text(&compose, cluster)
}

fn compile(keys: &str, web: &str) -> Outcome {
    compile_in(keys, web, ClusterContext::default())
}

fn valid(outcome: Outcome) -> DeploymentSpec {
    assert_eq!(messages(&outcome.problems.errors), "");
    outcome.spec.unwrap()
}

fn messages(problems: &[Problem]) -> String {
    Vec::from_iter(problems.iter().map(|problem| problem.message.as_str())).join("\n")
}

fn after(current: &DeploymentSpec) -> ClusterContext<'_> {
    let members = project_members(current, &BTreeSet::new());
    ClusterContext {
        current: Some(current),
        volumes: current.volumes.keys().cloned().collect(),
        project_members: members.iter().map(|member| member.name.clone()).collect(),
        ..ClusterContext::default()
    }
}

fn separate(spec: &DeploymentSpec) -> Vec<String> {
    spec.project_data.as_ref().unwrap().separate.iter().map(ToString::to_string).collect()
}

#[test]
fn the_keys_change_no_service_and_a_socket_is_no_data() {
    let web = "volumes: ['files:/files', '/var/run/docker.sock:/var/run/docker.sock', \
               '/etc/localtime:/etc/localtime']";
    let spec = valid(compile(BOTH, web));
    assert!(separate(&spec).is_empty());
    assert_eq!(DeploymentSpec { project_data: None, ..spec }, valid(compile("", web)));
}

#[test]
fn a_later_file_and_jaco_yaml_each_replace_one_key() {
    let mut files = MemFiles::default();
    let compose = format!("name: shop\nx-jaco: {{{BOTH}}}\nservices: {{{DB}}}{VOLUMES}");
    for (name, text) in [
        ("compose.yaml", compose.as_str()),
        ("more.yaml", "x-jaco: {backup: {to: nas}}"),
        ("jaco.yaml", "compose: [compose.yaml, more.yaml]\nstandby: manual"),
    ] {
        files.add(format!("{PROJECT}/{name}"), text);
    }
    let keys = *valid(compile_loaded(&load_project(&files).unwrap(), &files)).project_data.unwrap();
    assert_eq!(keys.standby.unwrap().failover, Failover::Manual);
    let backup = keys.backup.unwrap();
    assert_eq!((backup.to.as_str(), backup.exclude.len()), ("nas", 0));
}

#[test]
fn a_member_keeps_its_commands_and_patterns() {
    let own = "max_pause: 1m, backup: {dump: {command: ls}, exclude: thumbs}";
    let spec = valid(compile(BOTH, &format!("volumes: ['files:/files'], x-jaco: {{{own}}}")));
    let backup = spec.services["web"].backup.clone().unwrap();
    assert!(backup.dump.is_some());
    assert_eq!(backup.exclude, ["thumbs"]);
    let project = spec.project_data.unwrap().backup.unwrap();
    assert_eq!((&backup.to, &backup.schedule), (&project.to, &project.schedule));
}

#[test]
fn the_other_keys_of_a_member_need_separate_data() {
    for own in ["standby: auto", "backup: {to: nas}", "capture: stop", "capture: live"] {
        let web = |more: &str| format!("volumes: ['files:/files'], x-jaco: {{{own}, {more}}}");
        for keys in ["standby: auto", "backup: {to: offsite}"] {
            let errors = compile(keys, &web("")).problems.errors;
            assert!(messages(&errors).contains("`data: separate`"), "{own}: {errors:?}");
            assert_eq!(errors[0].code, ErrorCode::ValidationFailed);
            assert_eq!(separate(&valid(compile(keys, &web("data: separate")))), ["web"]);
        }
    }
}

#[test]
fn wrong_keys_are_refused() {
    let dump = "x-jaco: {backup: {dump: {command: ls}}}";
    for (keys, web, expected) in [
        ("backup: {to: a, dump: {command: ls}}", "", "a command runs in one service"),
        ("backup: {keep: {last: 1}}", "", "to is required"),
        ("backup: {to: a, files: false}", "", "would be empty"),
        ("standby: true", "", "expected one of auto, manual"),
        ("standby: {exclude: /data}", "", "omits every file"),
        ("standby: {exclude: '!a'}", "", "cannot be negated"),
        ("standby: auto", dump, "which has no backup"),
        ("", dump, "to is required"),
        (BOTH, "x-jaco: {data: separate, backup: {dump: {command: ls}}}", "to is required"),
        (BOTH, "x-jaco: {data: apart}", "expected one of separate"),
        (BOTH, "x-jaco: {backup: {keep: {last: 1}}}", "in the top-level backup"),
        (BOTH, "x-jaco: {schedule: '@daily', backup: {before: ls}}", "is a job"),
    ] {
        let errors = messages(&compile(keys, web).problems.errors);
        assert!(errors.contains(expected), "{keys} {web}: {errors}");
    }
}

#[test]
fn a_separate_reader_takes_the_writer_out_and_neither_gets_the_backup() {
    let spec = valid(compile(BOTH, "volumes: ['data:/data:ro'], x-jaco: {data: separate}"));
    assert_eq!(separate(&spec), ["db", "web"]);
    assert!(spec.services.values().all(|service| service.backup.is_none()));
}

#[test]
fn data_that_can_have_no_standby_stays_out_and_is_backed_up_alone() {
    for (web, reason) in OBSTACLES {
        let outcome = compile(BOTH, web);
        let warnings = messages(&outcome.problems.warnings);
        assert!(warnings.contains(reason), "{web}: {warnings}");
        let spec = valid(outcome);
        assert_eq!(separate(&spec), ["web"], "{web}");
        let backup = spec.services["web"].backup.as_ref().unwrap();
        assert_eq!((backup.to.as_str(), backup.exclude.len()), ("offsite", 1), "{web}");
        assert!(!spec.volumes["files"].shared, "{web}");
        assert_eq!(valid(compile_in(BOTH, web, after(&spec))), spec, "{web}");
    }
}

#[test]
fn no_apply_puts_a_member_out_unless_it_says_so() {
    let current = valid(compile(BOTH, "volumes: ['files:/files']"));
    for web in OBSTACLES.map(|(web, _)| web).into_iter().chain([THREE]) {
        let errors = messages(&compile_in(BOTH, web, after(&current)).problems.errors);
        assert!(errors.contains("would leave the standby"), "{web}: {errors}");
    }
    let meant = "volumes: ['outside:/files'], x-jaco: {data: separate}";
    assert_eq!(separate(&valid(compile_in(BOTH, meant, after(&current)))), ["web"]);
}

#[test]
fn a_service_stays_out_with_the_owner_of_its_namespace() {
    let web = "web: {image: x, volumes: ['files:/files'], network_mode: 'service:vpn'}";
    let separate_with = |vpn: &str| {
        let services = format!("{DB}, {web}, vpn: {{image: x, {vpn}}}");
        let compose = format!("name: shop\nx-jaco: {{{BOTH}}}\nservices: {{{services}}}{VOLUMES}");
        separate(&valid(compile_text(&compose, ClusterContext::default())))
    };
    assert_eq!(separate_with(""), ["web"]);
    assert_eq!(separate_with("volumes: ['cache:/a']"), ["vpn", "web"]);
    assert!(separate_with("volumes: ['common:/a']").is_empty());
}

#[test]
fn a_global_service_without_data_stays_out_in_silence() {
    let outcome = compile(BOTH, "deploy: {mode: global}");
    assert_eq!(messages(&outcome.problems.warnings), "");
    assert_eq!(separate(&valid(outcome)), ["web"]);
}

#[test]
fn a_new_volume_of_several_replicas_is_shared_for_good() {
    let first = valid(compile(BOTH, THREE));
    assert!(first.volumes["files"].shared && !first.volumes["data"].shared);
    assert_eq!(valid(compile_in(BOTH, THREE, after(&first))), first);
    let without = valid(compile_in("", "volumes: ['files:/files']", after(&first)));
    assert_eq!(valid(compile_in("", THREE, after(&without))).volumes, first.volumes);
}

#[test]
fn replicas_that_have_their_own_volumes_keep_them() {
    let current = valid(compile("", THREE));
    let spec = valid(compile_in(BOTH, THREE, after(&current)));
    assert_eq!(spec.volumes, current.volumes);
    assert_eq!(separate(&spec), ["web"]);
}

#[test]
fn a_deleted_project_shares_its_volume_again_unless_several_nodes_have_one() {
    let files = BTreeSet::from(["files".to_owned()]);
    let kept = ClusterContext { volumes: files.clone(), ..ClusterContext::default() };
    let scattered = ClusterContext { scattered_volumes: files, ..kept.clone() };
    assert!(valid(compile_in(BOTH, THREE, kept)).volumes["files"].shared);
    assert_eq!(separate(&valid(compile_in(BOTH, THREE, scattered))), ["web"]);
}

#[test]
fn start_first_needs_volumes_that_the_file_itself_shares() {
    let order = |mounts: &str, keys: &str| {
        let deploy = "deploy: {replicas: 2, update_config: {order: start-first}}";
        valid(compile(keys, &format!("volumes: [{mounts}], {deploy}"))).services["web"].update.order
    };
    assert_eq!(order("'common:/a'", BOTH), UpdateOrder::StartFirst);
    assert_eq!(order("'common:/a'", ""), UpdateOrder::StopFirst);
    for mounts in ["'files:/a'", "'common:/a', 'files:/b'", "'common:/a', '/project/b:/b'"] {
        assert_eq!(order(mounts, BOTH), UpdateOrder::StopFirst, "{mounts}");
    }
}

#[test]
fn a_new_path_begins_beside_the_data_unless_the_checkout_has_files_in_it() {
    let nodes = two_nodes();
    let node_of = |web: &str| {
        let cluster = ClusterContext { project_node: Some("b".into()), ..on_first(&nodes) };
        let spec = valid(compile_in(BOTH, web, cluster));
        String::from_iter(spec.bound_paths().values().map(|place| place.node.as_str()))
    };
    assert_eq!(node_of("volumes: ['./new:/a']"), "b");
    assert_eq!(node_of("volumes: ['./new:/a', './up:/b']"), "aa");
    assert_eq!(node_of("volumes: ['./new:/a'], x-jaco: {data: separate}"), "a");
}

#[test]
fn the_standby_of_a_service_takes_patterns_to_exclude() {
    let excluding = "volumes: ['files:/files'], x-jaco: {standby: {exclude: '*.log'}}";
    let spec = valid(compile("", excluding));
    assert_eq!(spec.services["web"].standby.as_ref().unwrap().exclude, ["*.log"]);
}

#[test]
fn the_patterns_of_each_member_hold_for_a_shared_volume_and_for_no_other() {
    let sharing = |second_path: &str| {
        let compose = format!(
            "name: shop
x-jaco: {{{BOTH}}}
services:
  app:
    image: x
    volumes: ['files:/files', 'data:{second_path}']
    x-jaco: {{backup: {{exclude: thumbs}}}}
  worker:
    image: x
    volumes: ['files:/work', 'common:/own']
    x-jaco: {{backup: {{exclude: [thumbs, '*.log', /work/tmp, /own/tmp]}}}}{VOLUMES}"
        );
        compile_text(&compose, ClusterContext::default())
    };
    let of_app = |outcome: Outcome| valid(outcome).services["app"].backup.clone().unwrap().exclude;
    assert_eq!(of_app(sharing("/data")), ["thumbs", "/files/**/*.log", "/files/tmp"]);

    let nested = sharing("/files/data");
    assert!(messages(&nested.problems.warnings).contains("ignored for /work"));
    assert_eq!(of_app(nested), ["thumbs"]);
}

#[test]
fn a_misplaced_key_is_told_its_place() {
    for (line, place) in [
        ("standby: auto", "x-jaco.standby"),
        ("x-jaco: {standby: auto, after: 1m}", "standby.after"),
        ("x-jaco: {data: separate}", "services.NAME.x-jaco.data"),
    ] {
        let compose = format!("name: shop\n{line}\nservices: {{{DB}}}{VOLUMES}");
        let outcome = compile_text(&compose, ClusterContext::default());
        assert_eq!(outcome.problems.errors[0].suggestion.as_deref(), Some(place), "{line}");
    }
}
