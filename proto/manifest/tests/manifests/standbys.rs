//! The forms, defaults, bounds and refusals of `standby`.

use crate::support::compile_text;
use jaco_manifest::{ClusterContext, Outcome};
use jaco_model::spec::{Capture, Failover, ServiceSpec, StandbySpec};
use jaco_model::{Millis, NodeName};

const VOLUMES: &str = "
volumes:
  data: {}
  common: {x-jaco: {shared: true}}
  outside: {external: true}
  disk: {driver_opts: {type: ext4, device: /dev/sdb1}}
  cache: {x-jaco: {on_node_loss: recreate}}
";

fn compile(services: &str) -> Outcome {
    let compose = format!("name: shop\nservices: {{{services}}}{VOLUMES}");
    compile_text(&compose, ClusterContext::default())
}

fn db_with(mounts: &str, keys: &str) -> String {
    format!("db: {{image: x, volumes: [{mounts}], x-jaco: {{{keys}}}}}")
}

fn db(keys: &str) -> ServiceSpec {
    let Outcome { spec, problems, .. } = compile(&db_with("data:/data", keys));
    assert_eq!((problems.errors, problems.warnings), (vec![], vec![]), "{keys}");
    spec.expect("no errors").services["db"].clone()
}

/// Returns the messages of the errors at the keys `standby` and `capture`.
fn errors(services: &str) -> String {
    let mut found = compile(services).problems.errors;
    found.retain(|error| error.path.contains("standby") || error.path.contains("capture"));
    found.into_iter().map(|error| error.message).collect()
}

#[test]
fn one_word_gives_the_defaults_and_changes_nothing_else() {
    let service = db("standby: auto");
    assert_eq!(service.standby, Some(StandbySpec::new(Failover::Auto)));
    assert_eq!(db("standby: manual").standby, Some(StandbySpec::new(Failover::Manual)));
    assert_eq!(db("standby: {log: true}"), db("standby: manual"));
    assert_eq!(ServiceSpec { standby: None, ..service }, db(""));
}

#[test]
fn every_key_reaches_the_spec() {
    let keys = "standby: {failover: auto, node: b, every: 10s, max_age: 5m, after: 1m, log: false}";
    let expected = StandbySpec {
        failover: Failover::Auto,
        node: Some(NodeName::new("b")),
        every: Some(Millis::secs(10)),
        max_age: Millis::secs(300),
        after: Millis::secs(60),
        log: false,
        exclude: Vec::new(),
        user: None,
    };
    assert_eq!(db(keys).standby, Some(expected));
}

#[test]
fn a_long_interval_raises_the_default_age() {
    let max_age = |every: &str| {
        db(&format!("standby: {{every: {every}}}")).standby.map(|standby| standby.max_age)
    };
    assert_eq!(max_age("1m"), Some(Millis::secs(900)));
    assert_eq!(max_age("1h"), Some(Millis::secs(3 * 3_600)));
}

#[test]
fn a_bad_value_is_told_its_bounds() {
    for (keys, expected) in [
        ("standby: true", "manual"),
        ("standby: {failover: always}", "manual"),
        ("standby: {every: 9s}", "must be between 10s and 7d"),
        ("standby: {after: 59s}", "must be between 1m and 1d"),
        ("standby: {failover: auto, after: 3s}", "must be between 1m and 1d"),
        ("standby: {failover: auto, user: ada}", "only failover: sync logs in"),
        (r#"standby: {failover: sync, user: "a\nb"}"#, "without control characters"),
        ("standby: {failover: sync, log: false}", "sync cannot work with log: false"),
        ("standby: sync, capture: live", "sync cannot work with capture: live of db"),
        ("standby: sync, capture: stop", "sync cannot work with capture: stop of db"),
        ("standby: {max_age: 1m}", "must be longer than every (1m)"),
        ("standby: {every: 1h, max_age: 30m}", "must be longer than every (1h)"),
        ("standby: auto, capture: stop", "as in standby: {every: 6h}"),
        ("standby: auto, capture: {tar: ls, into: /other}", "must be the path at which db"),
    ] {
        let found = errors(&db_with("data:/data", keys));
        assert!(found.contains(expected), "{keys}: {found}");
    }
}

#[test]
fn replicas_with_a_volume_each_are_told_how_to_share_it() {
    let web =
        "web: {image: x, volumes: ['data:/up'], deploy: {replicas: 3}, x-jaco: {standby: auto}}";
    assert!(errors(web).contains("`shared: true`"), "{}", errors(web));
    assert_eq!(errors(&web.replace("data:", "common:")), "");
}

#[test]
fn a_mount_that_cannot_move_is_named() {
    for (mount, expected) in [
        ("outside:/more", "/more of db, which is an external volume"),
        ("disk:/more", "/more of db, which is a device"),
        ("/srv/app.db:/app.db", "/app.db of db, which is a single file"),
        ("/etc:/more", "/more of db, which also has files of other programs"),
        ("/:/more", "/more of db, which is a directory of the system"),
        ("cache:/more", "the volume cache has on_node_loss: recreate"),
    ] {
        let found = errors(&db_with(&format!("data:/data, {mount}"), "standby: auto"));
        assert!(found.contains(expected), "{mount}: {found}");
    }
    for mounts in ["data:/data, /srv/app.db:/app.db:ro", "/srv/db:/data, /srv/db/app.db:/app.db"] {
        assert_eq!(errors(&db_with(mounts, "standby: auto")), "", "{mounts}");
    }
}

#[test]
fn the_data_must_be_in_one_place_and_have_one_standby() {
    let several = "standby: auto, replicas: 3";
    assert!(errors(&db_with("data:/data", several)).contains("db has 3 replicas"));
    assert_eq!(errors(&db_with("common:/data", several)), "");
    let global = db_with("data:/data", "standby: auto, placement: global");
    assert!(errors(&global).contains("db runs on every node"));

    let reader = "reader: {image: x, volumes: ['data:/data:ro'], x-jaco: {standby: manual}}";
    let both = format!("{}, {reader}", db_with("data:/data", "standby: auto"));
    assert!(errors(&both).starts_with("reader shares its data with db"));
}

#[test]
fn capture_applies_to_a_standby_without_a_backup() {
    assert!(db("standby: {every: 6h}, capture: stop").capture.is_some());
    let live = compile(&db_with("data:/data", "standby: auto, capture: live"));
    assert_eq!(live.problems.warnings.len(), 1);
    assert!(live.problems.warnings[0].message.starts_with("with capture: live"));
}

#[test]
fn a_wait_without_failover_is_told_that_nothing_waits() {
    let outcome = compile(&db_with("data:/data", "standby: {after: 1m}"));
    let warnings = Vec::from_iter(outcome.problems.warnings.iter().map(|found| &found.message));
    assert_eq!(warnings, ["ignored: failover is manual by default; add failover: auto"]);
}

#[test]
fn sync_waits_three_seconds_or_not_at_all() {
    assert_eq!(db("standby: {failover: sync}"), db("standby: sync"));
    assert_eq!(db("standby: sync").standby.unwrap().after, Millis::secs(3));
    let given = db(r#"standby: {failover: sync, after: 0s, user: "o'Neil"}"#).standby.unwrap();
    assert_eq!((given.after, given.user.as_deref()), (Millis(0), Some("o'Neil")));
    assert_eq!(db("standby: sync, capture: postgres").capture, Some(Capture::Postgres));
}

/// Returns the messages of the errors of a project with a top-level `sync`.
fn project_errors(services: &str) -> String {
    let compose =
        format!("name: shop\nx-jaco: {{standby: sync}}\nservices: {{{services}}}{VOLUMES}");
    let cluster = ClusterContext::default();
    compile_text(&compose, cluster).problems.errors.into_iter().map(|error| error.message).collect()
}

#[test]
fn sync_needs_private_namespaces_only_where_data_is_written() {
    for key in ["pid: host", "ipc: host", "ipc: shareable", "ipc: none"] {
        let expected = format!("standby: sync cannot work with {key} of db");
        let own = format!("db: {{image: x, {key}, x-jaco: {{standby: sync}}}}");
        assert!(errors(&own).contains(&expected), "{key}: {}", errors(&own));
        let member = format!("db: {{image: x, {key}, volumes: ['data:/data']}}");
        assert!(project_errors(&member).contains(&expected), "{key}");
        let monitor = format!("{}, top: {{image: x, {key}}}", db_with("data:/data", ""));
        assert!(!project_errors(&monitor).contains("sync"), "{key}");
    }
}

#[test]
fn capture_by_postgres_is_refused_beside_another_writer() {
    let beside = |keys: &str, mount: &str| {
        format!("{}, web: {{image: x, volumes: [{mount}]}}", db_with("data:/data", keys))
    };
    let expected = "the files that web writes";
    let own = "standby: sync, capture: postgres";
    assert!(errors(&beside(own, "data:/data")).contains(expected));
    assert_eq!(errors(&beside(own, "data:/data:ro")), "");
    assert!(project_errors(&beside("capture: postgres", "common:/up")).contains(expected));
    assert_eq!(project_errors(&beside("capture: postgres", "")), "");
}
