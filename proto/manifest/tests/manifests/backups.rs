//! The defaults, precedence and warnings of `backup`, `capture` and `max_pause`.

use crate::support::{PROJECT, compile_loaded, compile_text, load_project};
use jaco_manifest::{ClusterContext, MemFiles, Outcome};
use jaco_model::Millis;
use jaco_model::spec::{BackupSpec, Capture, Dump, Retention, ServiceSpec};
use std::collections::BTreeSet;

const VOLUMES: &str = "volumes: {data: {}, nfs: {driver_opts: {type: nfs, device: ':/a'}}}";

/// Compiles the service `shop/db` with these mounts and this content of `x-jaco`.
fn compile(mounts: &str, keys: &str) -> Outcome {
    let db = format!("db: {{image: x, volumes: [{mounts}], x-jaco: {{{keys}}}}}");
    let compose = format!("name: shop\nservices: {{{db}}}\n{VOLUMES}");
    compile_text(&compose, ClusterContext::default())
}

fn db(mounts: &str, keys: &str) -> ServiceSpec {
    let Outcome { spec, problems, .. } = compile(mounts, keys);
    assert_eq!((problems.errors, problems.warnings), (vec![], vec![]), "{keys}");
    spec.unwrap().services["db"].clone()
}

fn words(command: &str) -> Vec<String> {
    command.split(' ').map(str::to_owned).collect()
}

#[test]
fn one_line_gives_nightly_backups_and_changes_nothing_else() {
    let service = db("data:/data", "backup: {to: offsite}");
    let expected = BackupSpec {
        to: "offsite".to_owned(),
        schedule: "40 3 * * *".to_owned(),
        timezone: "UTC".to_owned(),
        keep: Retention { last: 3, hourly: 0, daily: 7, weekly: 4, monthly: 6, yearly: 0 },
        dump: None,
        files: true,
        before: None,
        after: None,
        exclude: Vec::new(),
        timeout: Millis::secs(6 * 3_600),
        every: None,
    };
    assert_eq!(service.backup.as_deref(), Some(&expected));
    assert_eq!(ServiceSpec { backup: None, ..service }, db("data:/data", ""));
}

#[test]
fn default_times_are_spread_from_two_to_five() {
    let service =
        |index| format!("s{index}: {{image: x, volumes: [/a], x-jaco: {{backup: {{to: t}}}}}}");
    let services: Vec<String> = (0..40).map(service).collect();
    let compose = format!("services: {{{}}}", services.join(", "));
    let spec = compile_text(&compose, ClusterContext::default()).spec.unwrap();
    let times: BTreeSet<_> =
        spec.services.values().map(|service| &service.backup.as_ref().unwrap().schedule).collect();
    let hours: BTreeSet<_> = times.iter().map(|time| time.split_once(' ').unwrap().1).collect();
    assert_eq!(Vec::from_iter(hours), ["2 * * *", "3 * * *", "4 * * *"]);
    assert!(times.len() >= 30, "{times:?}");
}

#[test]
fn every_key_of_backup_reaches_the_spec() {
    let keys = "backup: {to: t, schedule: '@hourly', timezone: Europe/Berlin, timeout: 1h, \
        keep: {hourly: 24, yearly: 2}, dump: {command: pg_dump shop, name: shop.sql, user: pg}, \
        before: [lock, all], after: unlock all, exclude: ['*.log', /data/tmp, '/d[a-z]t?/**/[[]']}";
    let expected = BackupSpec {
        to: "t".to_owned(),
        schedule: "@hourly".to_owned(),
        timezone: "Europe/Berlin".to_owned(),
        keep: Retention { last: 0, hourly: 24, daily: 0, weekly: 0, monthly: 0, yearly: 2 },
        dump: Some(Dump {
            command: words("pg_dump shop"),
            name: "shop.sql".to_owned(),
            user: Some("pg".to_owned()),
        }),
        files: true,
        before: Some(words("lock all")),
        after: Some(words("unlock all")),
        exclude: words("*.log /data/tmp /d[a-z]t?/**/[[]"),
        timeout: Millis::secs(3_600),
        every: None,
    };
    assert_eq!(db("data:/data", keys).backup.as_deref(), Some(&expected));
    let keys = "backup: {to: t, schedule: 'CRON_TZ=Asia/Tokyo @daily', timezone: Europe/Berlin}";
    assert_eq!(db("data:/data", keys).backup.unwrap().timezone, "Asia/Tokyo");
}

#[test]
fn each_capture_has_its_default_limit() {
    let tar = Capture::Tar { command: words("base -D -"), into: "/data".to_owned() };
    for (keys, expected) in [
        ("capture: pause", Capture::Pause { max_pause: Millis::secs(10) }),
        ("max_pause: 500ms", Capture::Pause { max_pause: Millis(500) }),
        ("capture: stop", Capture::Stop { max_pause: Millis::secs(300) }),
        ("capture: stop, max_pause: 1m", Capture::Stop { max_pause: Millis::secs(60) }),
        ("capture: live", Capture::Live),
        ("capture: {tar: [base, -D, '-'], into: /data/}", tar),
    ] {
        let service = db("data:/data", &format!("backup: {{to: t}}, {keys}"));
        assert_eq!(service.capture, Some(expected), "{keys}");
    }
}

#[test]
fn a_service_without_data_has_backups_of_only_its_dump() {
    let keys = "backup: {to: t, dump: {command: c}}";
    for (mounts, files) in [("", false), ("nfs:/a", false), ("/a", true), ("/srv/a:/a", true)] {
        assert_eq!(db(mounts, keys).backup.unwrap().files, files, "{mounts}");
    }
}

#[test]
fn parts_of_the_system_and_broad_directories_link_no_services() {
    let keys = "labels: [jaco.io/allow-privileged=true], x-jaco: {backup: {to: t}}";
    let service = |name: &str, path: &str| {
        let mounts = format!("'/etc/localtime:/etc/localtime', '{path}:/data'");
        format!("{name}: {{image: x, volumes: [{mounts}], {keys}}}")
    };
    let compose = format!("services: {{{}, {}}}", service("a", "/srv"), service("b", "/srv/b"));
    let errors = compile_text(&compose, ClusterContext::default()).problems.errors;
    assert_eq!(errors, []);
}

const PRIVILEGED: &str = "image: x, labels: [jaco.io/allow-privileged=true]";

/// Compiles `app` on `/data` and `db` on `/data/db`, with these contents of `x-jaco`.
fn nested(app: &str, db: &str) -> Outcome {
    let app = format!("app: {{{PRIVILEGED}, volumes: ['/data:/data'], x-jaco: {{{app}}}}}");
    let db = format!("db: {{{PRIVILEGED}, volumes: ['/data/db:/db'], x-jaco: {{{db}}}}}");
    compile_text(&format!("services: {{{app}, {db}}}"), ClusterContext::default())
}

#[test]
fn nested_directories_have_one_backup() {
    let errors = nested("backup: {to: t}", "backup: {to: t}").problems.errors;
    assert!(errors[0].message.starts_with("db shares its data with app"), "{errors:?}");
}

#[test]
fn the_first_capture_of_a_group_counts() {
    let problems = nested("backup: {to: t}", "capture: stop").problems;
    assert_eq!((problems.errors, problems.warnings), (vec![], vec![]));
    let problems = nested("backup: {to: t}, capture: live", "capture: stop").problems;
    assert_eq!(problems.errors, []);
    assert_eq!(
        problems.warnings[0].message,
        "ignored: app sets the capture of the data they share"
    );
}

#[test]
fn a_reader_keeps_the_backup_of_its_dump_if_its_settings_fit_no_files() {
    for (settings, files) in
        [("}", true), ("}, capture: {tar: c, into: /a}", false), (", exclude: /db}", false)]
    {
        let keys = format!("backup: {{to: t, dump: {{command: c}}{settings}");
        let app = format!("app: {{{PRIVILEGED}, volumes: ['/data:/a:ro'], x-jaco: {{{keys}}}}}");
        let db = format!("db: {{{PRIVILEGED}, volumes: ['/data/db:/db']}}");
        let compose = format!("services: {{{app}, {db}}}");
        let outcome = compile_text(&compose, ClusterContext::default());
        assert_eq!(outcome.problems.errors, [], "{keys}");
        assert_eq!(outcome.spec.unwrap().services["app"].backup.as_ref().unwrap().files, files);
    }
}

#[test]
fn settings_without_effect_and_omitted_storage_draw_a_warning() {
    let dump = "backup: {to: t, files: false, dump: {command: c}";
    for (mounts, keys, expected) in [
        ("/a", "capture: stop", "ignored: the service has no backup"),
        ("/a", &format!("{dump}}}, max_pause: 1s"), "ignored: the backup has only the dump"),
        ("/a", &format!("{dump}, exclude: a}}"), "ignored: the backup has only the dump"),
        ("/a, nfs:/b", "backup: {to: t}", "omits /b: that storage does not belong to a node"),
    ] {
        let warnings = compile(mounts, keys).problems.warnings;
        assert_eq!(
            Vec::from_iter(warnings.iter().map(|warning| &warning.message)),
            [expected],
            "{keys}"
        );
    }
}

#[test]
fn single_files_and_anonymous_volumes_that_do_not_last_draw_a_warning() {
    let compose = "services: {db: {image: x, deploy: {update_config: {order: start-first}}, \
        volumes: ['/srv/a:/a', '/srv/b:/b.db', '/srv/c:/c.conf:ro', '/srv/d.sock:/d.sock', /e], \
        x-jaco: {backup: {to: t}}}}";
    let warnings = compile_text(compose, ClusterContext::default()).problems.warnings;
    let omitted = warnings
        .iter()
        .filter_map(|warning| warning.message.strip_prefix("omits ")?.split(':').next());
    assert_eq!(Vec::from_iter(omitted), ["/b.db", "/e"]);
}

#[test]
fn the_overlay_replaces_backup_as_a_whole() {
    let compose = "services: {db: {image: x, volumes: [/a], x-jaco: {backup: {to: a, before: c}}}}\n\
        x-jaco: {services: [{name: db, max_pause: 1m, backup: {to: c}}]}";
    let mut files = MemFiles::default();
    files.add(format!("{PROJECT}/compose.yaml"), compose);
    files.add(
        format!("{PROJECT}/jaco.yaml"),
        "services: [{name: db, capture: stop, backup: {to: b}}]",
    );
    let spec = compile_loaded(&load_project(&files).unwrap(), &files).spec.unwrap();
    let ServiceSpec { backup, capture, .. } = spec.services["db"].clone();
    assert_eq!(backup.map(|backup| (backup.to, backup.before)), Some(("b".to_owned(), None)));
    assert_eq!(capture, Some(Capture::Stop { max_pause: Millis::secs(60) }));
}
