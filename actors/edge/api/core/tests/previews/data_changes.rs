//! The list of changes to data, for the files and images that have cost people their data.
//!
//! | command of `data_changes.txt` | effect |
//! |---|---|
//! | `run SERVICES` | starts a cluster in which they run |
//! | `apply SERVICES`, `rollback` | makes a revision |
//! | `list SERVICES` | prints the list for these files |

use crate::world::World;
use jaco_api_core::Options;
use jaco_endpoints::view::ResolveImage;
use jaco_fixtures::golden;
use jaco_model::ErrorCode;
use jaco_model::command::Command;
use jaco_model::entity::NodeStatus;

#[test]
fn each_change_to_data_is_listed() {
    golden::check_scripts(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata"), |script| {
        let mut world = World::new();
        golden::play(script, |commands| {
            let lines = commands.iter().flat_map(|line| run(&mut world, line));
            lines.map(|line| line + "\n").collect()
        })
    });
}

fn run(world: &mut World, line: &str) -> Vec<String> {
    match line.split_once(' ').unwrap_or((line, "")) {
        ("run", services) => *world = World::running(services),
        ("apply", services) => world.apply(&world.compile(services)),
        ("rollback", _) => world.roll_back(),
        ("list", services) => {
            let changes = world.data_changes(services);
            return if changes.is_empty() { vec!["nothing".to_owned()] } else { changes };
        }
        _ => panic!("no such command: {line}"),
    }
    Vec::new()
}

#[test]
fn twenty_ordinary_commits_list_nothing() {
    let mut services = "db: {image: 'postgres:15', volumes: ['data:/var/lib/postgresql/data'], \
                        x-jaco: {standby: manual, backup: {to: offsite, schedule: '0 3 * * *'}}}, \
                        cache: {image: 'redis:7'}, web: {image: 'app:1'}"
        .to_owned();
    let mut world = World::running(&services);
    let commits: [_; 20] = [
        ("app:1", "app:2"),
        ("postgres:15", "postgres:15.9"),
        ("redis:7", "redis:8"),
        ("web: {", "web: {environment: {MODE: one}, "),
        ("MODE: one", "MODE: two"),
        ("db: {", "db: {environment: {PGDATA: /var/lib/postgresql/data/}, "),
        ("web: {", "web: {deploy: {replicas: 3}, "),
        ("replicas: 3", "replicas: 1"),
        ("web: {", "web: {volumes: ['other:/uploads'], "),
        ("cache: {", "worker: {image: 'app:2', volumes: ['other:/uploads']}, cache: {"),
        ("worker:", "jobs:"),
        ("jobs: {image: 'app:2', volumes: ['other:/uploads']}, ", ""),
        ("cache: {", "mail: {image: mail}, cache: {"),
        ("mail: {image: mail}, ", ""),
        ("0 3 * * *", "30 1 * * *"),
        ("30 1 * * *", "30 * * * *"),
        ("standby: manual", "standby: auto"),
        ("cache: {", "cache: {volumes: ['/srv/redis.conf:/data/redis.conf:ro'], "),
        ("['data:", "['/srv/archive:/archive', 'data:"),
        ("web: {", "web: {tmpfs: [/tmp], "),
    ];
    for (old, new) in commits {
        assert!(services.contains(old), "{old}");
        services = services.replace(old, new);
        assert_eq!(world.data_changes(&services), [""; 0], "{services}");
        world.apply(&world.compile(&services));
    }
}

#[test]
fn a_failed_read_delays_a_follow_and_warns_a_person() {
    let db = |image: &str| format!("db: {{image: {image}, volumes: [/cache]}}");
    let named =
        |image: &str| format!("db: {{image: '{image}', volumes: ['data:/var/lib/postgresql']}}");
    let with_backup = "new: {image: app, volumes: ['data:/data'], x-jaco: {backup: {to: offsite}}}";
    for (before, after, code) in [
        (db("app"), db("unreadable"), ErrorCode::ImagePullFailed),
        (db("unreadable"), db("app"), ErrorCode::ImagePullFailed),
        (named("unreadable"), named("postgres:19"), ErrorCode::ImagePullFailed),
        (db("app"), format!("{}, {with_backup}", db("app")), ErrorCode::TargetUnavailable),
    ] {
        let world = World::running(&before);
        let spec = world.compile(&after);
        let unattended = Options { is_unattended: true, ..Options::default() };
        let delay = world.try_decide(&spec, unattended).unwrap_err();
        assert!(delay.code == code && code.is_retryable(), "{after}: {delay}");
        let warnings = world.decide(&spec, Options::default()).warnings;
        assert!(warnings.iter().any(|warning| warning.message == delay.message), "{warnings:?}");
    }
}

#[test]
fn a_follow_replaces_an_unreadable_image_that_cannot_have_placed_the_data() {
    let db = |image: &str| format!("db: {{image: {image}, volumes: ['data:/data']}}");
    let world = World::running(&db("unreadable"));
    let unattended = Options { is_unattended: true, ..Options::default() };
    assert_eq!(world.decide(&world.compile(&db("app")), unattended).warnings, []);
}

#[test]
fn a_node_that_is_down_delays_only_a_commit_with_a_new_volume() {
    let web = |mount| format!("web: {{image: app, volumes: ['{mount}']}}");
    let mut world = World::running("web: {image: app}");
    world.set_status("c", NodeStatus::Down);
    let unattended = || Options { is_unattended: true, ..Options::default() };
    let mut spec = world.compile(&web("data:/data"));
    spec.volumes.get_mut("data").unwrap().name = "from_compose".to_owned();
    let delay = world.try_decide(&spec, unattended()).unwrap_err();
    assert!(delay.code.is_retryable());
    let cause = "c was not searched for existing data: it is down";
    assert_eq!(delay.message, format!("the new volume data may have data already: {cause}"));
    let warnings = world.decide(&spec, Options::default()).warnings;
    assert!(warnings.iter().any(|warning| warning.message == cause), "{warnings:?}");

    let decision = world.decide(&world.compile(&web("/srv/site:/site:ro")), unattended());
    assert_eq!(decision.data_changes().count(), 0);
}

#[test]
fn the_image_of_a_service_without_data_is_not_read() {
    let world = World::running("web: {image: app}");
    let spec = world.compile("web: {image: unreadable, deploy: {replicas: 2}}");
    let decision = world.decide(&spec, Options::default());
    assert_eq!(decision.warnings, []);
}

#[test]
fn a_volume_counts_that_is_first_reported_after_the_next_apply() {
    let mut world = World::new();
    world.is_reporting = false;
    world.apply(&world.compile("db: {image: 'redis:7'}"));
    world.is_reporting = true;
    world.apply(&world.compile("db: {image: 'redis:7'}, web: {image: app}"));
    assert_eq!(world.data_changes("web: {image: app}").len(), 1);
}

#[test]
fn a_new_service_gets_the_image_that_runs_under_a_followed_tag() {
    let web = "web: {image: 'app:1', x-jaco: {follow_image: true}}";
    let mut world = World::new();
    let mut first = world.decide(&world.compile(web), Options::default()).command;
    first.images.values_mut().for_each(|pin| pin.digest = "sha256:earlier".to_owned());
    world.send(Command::Apply(Box::new(first))).unwrap();

    let with_worker = world.compile(&format!("{web}, worker: {{image: 'app:1'}}"));
    let options = Options { resolve_image: ResolveImage::Changed, ..Options::default() };
    assert_eq!(
        world.decide(&with_worker, options).command.images["worker"].digest,
        "sha256:earlier"
    );
}
