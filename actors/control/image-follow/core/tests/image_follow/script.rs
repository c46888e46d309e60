//! The commands of the scripts. Time begins at midnight UTC.
//!
//! | command | meaning |
//! |---|---|
//! | `service D S IMAGE OPTION…` | writes a service into the files; [`set_option`] has the options |
//! | `apply D [TOKEN]` | applies them with the digests that the registry has |
//! | `push IMAGE DIGEST`, `fail IMAGE REASON` | sets the registry's answer, which is `v1` at first |
//! | `retry-after MS` | sets the delay that its errors ask for |
//! | `delay IMAGE`, `release IMAGE` | keeps its answers on their way |
//! | `backup succeeds`, `backup fails` | ends the backups in progress |
//! | `elect`, `lose N` | gives a new leader; fails its next proposals |
//! | `wait N s`, `m` or `h` | lets time pass |
//! | `token D`, `login D USER`, `branch D` | adds the confined token `ci`, a credential, a held git follow |
//! | `pause`, `resume`, `approve`, `rm`, `rollback`, `delete`, `stop`, `start`, `scale`, `restore` | as in `jaco` |
//! | `as TOKEN COMMAND` | sends one of those with a token |

use crate::world::World;
use jaco_fixtures::{self as fixtures, data};
use jaco_image_follow_core::Input;
use jaco_model::access::{Rights, TokenScope};
use jaco_model::command::{Command, DataReport, FollowChange, NewToken, ResourceChange, Restore};
use jaco_model::entity::{
    Credential, CredentialKey, FollowSettings, FollowSource, Recovery, RecoveryKind,
};
use jaco_model::image::canonical_reference;
use jaco_model::spec::{
    Condition, Dependency, FailureAction, FollowImage, JobSpec, RestartCondition, ServiceSpec,
};
use jaco_model::view::ProblemKind;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use std::sync::Arc;

pub(crate) fn run(world: &mut World, line: &str) {
    let words = Vec::from_iter(line.split_whitespace());
    match words[..] {
        ["service", deployment, name, image, ..] => {
            define(world, deployment, name, image, &words[4..])
        }
        ["apply", deployment] => apply(world, deployment, "ann"),
        ["apply", deployment, token] => apply(world, deployment, token),
        ["push", image, digest] => {
            _ = world.tags.insert(canonical_reference(image), Ok(digest.into()))
        }
        ["fail", image, reason] => {
            _ = world.tags.insert(canonical_reference(image), Err(reason.into()))
        }
        ["retry-after", delay] => world.retry_after_ms = Some(delay.parse().unwrap()),
        ["delay", image] => _ = world.delayed.entry(canonical_reference(image)).or_default(),
        ["release", image] => {
            let answers = world.delayed.remove(&canonical_reference(image));
            world.inputs.extend(answers.into_iter().flatten());
        }
        ["backup", outcome] => end_backups(world, outcome == "succeeds"),
        ["elect"] => world.inputs.extend([false, true].map(Input::Leadership)),
        ["lose", count] => world.n_lost_proposals = count.parse().unwrap(),
        ["wait", count, unit] => {
            let seconds = match unit {
                "h" => 3_600,
                "m" => 60,
                _ => 1,
            };
            world.wait(Millis::secs(count.parse::<u64>().unwrap() * seconds));
        }
        ["as", token, ..] => send(world, token, command(&words[2..])),
        _ => send(world, "ann", command(&words)),
    }
    world.wait(Millis(0));
}

/// Returns what has happened since the last call, the rows of `follow ls`, and their problems.
pub(crate) fn output(world: &mut World) -> String {
    let mut lines = std::mem::take(&mut world.lines);
    lines.push(format!("log entries: {}", std::mem::take(&mut world.n_entries)));
    let state = Arc::new(world.state.clone());
    let rows = state.deployments.keys().flat_map(|name| state.follow_views(name, world.time()));
    for row in rows.filter(|row| row.git.is_none()) {
        let reason = row.reason.map(|reason| format!(": {}", reason.message)).unwrap_or_default();
        let digests = [row.running, row.head].map(Option::unwrap).join(" ");
        lines.push(format!("= {} {} {digests} {}{reason}", row.deployment, row.source, row.state));
    }
    for problem in jaco_why::problems(&state, world.time()) {
        if matches!(problem.kind, ProblemKind::FollowStuck | ProblemKind::ImageOutdated) {
            lines.push(format!(
                "! {} {}: {}",
                problem.kind.as_str(),
                problem.subject,
                problem.summary
            ));
        }
    }
    lines.join("\n") + "\n"
}

fn send(world: &mut World, identity: &str, command: Command) {
    if let Err(fault) = world.send(identity, command) {
        world.note(&format!("refused: {fault}"));
    }
}

fn define(world: &mut World, deployment: &str, name: &str, image: &str, options: &[&str]) {
    let mut service = fixtures::service(name, &[]);
    service.container.image = image.to_owned();
    options.iter().for_each(|option| set_option(&mut service, option));
    world.tags.entry(canonical_reference(image)).or_insert_with(|| Ok("v1".to_owned()));
    let spec = world.specs.entry(deployment.to_owned());
    let spec = spec.or_insert_with(|| fixtures::deployment(deployment, &[]));
    if service.backup.is_some() {
        spec.volumes.insert(name.to_owned(), data::volume(deployment, name));
    }
    spec.services.insert(name.into(), service);
}

fn set_option(service: &mut ServiceSpec, option: &str) {
    let follow = |schedule: String, zone: &str| {
        Some(FollowImage { schedule, timezone: zone.to_owned(), notify: false })
    };
    match option.split_once('=').unwrap_or((option, "")) {
        ("every", interval) => service.follow_image = follow(format!("@every {interval}"), "UTC"),
        ("at-4-in", zone) => service.follow_image = follow("0 4 * * *".to_owned(), zone),
        ("notify", _) => service.follow_image.as_mut().unwrap().notify = true,
        ("no-rollback", _) => service.update.failure_action = FailureAction::Pause,
        ("privileged", _) => service.container.security.privileged = true,
        ("job", _) => {
            service.job = Some(JobSpec { always: true, ..JobSpec::default() });
            service.restart.condition = RestartCondition::None;
        }
        ("backup", _) => {
            service.container.mounts.push(data::mount(service.name.as_str()));
            service.backup.insert(data::backup_spec("offsite")).schedule = "0 0 1 7 *".to_owned();
        }
        ("needs", other) => service.depends_on.push(Dependency {
            service: other.into(),
            condition: Condition::ServiceStarted,
            required: true,
            restart: false,
        }),
        _ => panic!("unknown option {option}"),
    }
}

fn apply(world: &mut World, deployment: &str, identity: &str) {
    let mut request = fixtures::apply_request(world.specs[deployment].clone());
    for pin in request.images.values_mut() {
        let Ok(digest) = &world.tags[&canonical_reference(&pin.reference)] else { return };
        pin.digest.clone_from(digest);
    }
    send(world, identity, Command::Apply(Box::new(request)));
}

fn end_backups(world: &mut World, succeeds: bool) {
    for open in world.state.clone().open_operations() {
        let operation = open.id;
        let report = if succeeds {
            world.note(&format!("{} is backed up", open.group));
            let backup = data::backup(world.time(), Vec::new());
            DataReport::BackedUp { operation, backup, maintenance: Default::default() }
        } else {
            let fault = Fault::new(ErrorCode::BackupFailed, "the target is full");
            DataReport::Failed { operation, fault }
        };
        send(world, "system", data::report(&open.node, report));
    }
}

fn command(words: &[&str]) -> Command {
    let deployment = words.get(1).copied().unwrap_or_default().into();
    match *words {
        ["pause", _] => Command::ChangeFollow { deployment, change: FollowChange::Pause },
        ["resume", _] => Command::ChangeFollow { deployment, change: FollowChange::Resume },
        ["approve", _, id] => {
            let change = FollowChange::Approve { id: id.to_owned(), choice: None };
            Command::ChangeFollow { deployment, change }
        }
        ["rm", _] => Command::ChangeFollow { deployment, change: FollowChange::Remove },
        ["branch", _] => Command::ChangeFollow { deployment, change: add_branch() },
        ["delete", _] => Command::Delete { deployment, volumes: false, purge: false },
        ["stop", _, service] => Command::Stop { deployment, services: [service.into()].into() },
        ["start", _] => Command::Start { deployment, services: [].into() },
        ["scale", _, service] => {
            Command::Scale { deployment, services: [(service.into(), 2)].into() }
        }
        ["rollback", name] => Command::Rollback(fixtures::rollback_request(name)),
        ["token", _] => Command::IssueToken(Box::new(NewToken {
            name: "ci".into(),
            secret_hash: "ab".repeat(32),
            rights: Rights {
                scopes: [TokenScope::DeployOne(deployment)].into(),
                privileged: false,
            },
            ttl: None,
        })),
        ["login", _, user] => Command::ChangeResource {
            change: ResourceChange::StoreCredential(Credential {
                key: CredentialKey { deployment: Some(deployment), registry: "r.test".to_owned() },
                username: user.to_owned(),
                content: user.into(),
                updated_at: WallMs(0),
            }),
        },
        ["restore"] => restore(),
        _ => panic!("unknown command {words:?}"),
    }
}

fn add_branch() -> FollowChange {
    FollowChange::Add(Box::new(FollowSettings {
        source: FollowSource {
            url: "https://git.test/shop".to_owned(),
            branch: "main".to_owned(),
            login: "login".into(),
            host_key: None,
        },
        project: Default::default(),
        values: "values".into(),
        every: Millis::secs(60),
        rights: Rights::local(),
    }))
}

fn restore() -> Command {
    Command::Restore(Box::new(Restore {
        node: fixtures::node("n2", "n2", 2),
        recovery: Recovery {
            kind: RecoveryKind::Restore,
            from: Default::default(),
            ..jaco_fixtures::first_rescue()
        },
        keyring: Default::default(),
        content: [].into(),
        images: Vec::new(),
        paused: false,
        revoke_tokens: false,
    }))
}
