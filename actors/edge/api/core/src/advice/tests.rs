//! Plays the scripts in `testdata/advice`. Each block starts with a cluster of the node `a`.

use super::{Observed, advise, log_drivers_request};
use crate::LogDrivers;
use crate::testing::{cluster, commit};
use jaco_endpoints::view::{Advice, BackupRow};
use jaco_fixtures::{self as fixtures, golden};
use jaco_manifest::{Input, compile, parse_document};
use jaco_model::access::{Rights, TokenScope};
use jaco_model::command::Command;
use jaco_model::entity::{
    BackupTarget, ClusterMeta, EntryHost, EntryReport, Failures, GroupRecord, InstanceState, Node,
    NodeStatus, PathTraffic, SecretSetting, Standby, StandbyPhase, StandbyPlace, Volume,
};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_state::State;
use std::sync::Arc;

const DAY_MS: u64 = 86_400_000;

/// The inputs of the decision.
struct World {
    state: State,
    observed: Observed,
    rights: Rights,
}

#[test]
fn each_cluster_gets_its_advice() {
    golden::check_scripts("testdata/advice", |script| golden::play(script, play_block));
}

#[test]
fn voters_that_do_not_reach_each_other_count_as_one() {
    let of_three = play_block(&["voters b c", "cut b c", "advise voters"]);
    assert!(of_three.starts_with("to_do"), "{of_three}");
    let of_five = play_block(&["voters b c d e", "cut b c", "cut b d", "advise voters"]);
    assert!(of_five.contains("if 1 of its 5 voters"), "{of_five}");
}

#[test]
fn a_single_node_can_have_nothing_left_to_do() {
    let mut world =
        World { state: cluster(), observed: Observed::default(), rights: Rights::local() };
    for line in [
        "channels a ops",
        "heartbeat",
        "target nas sftp://backup@nas/jaco",
        "set backup.schedule @daily",
        "set backup.to nas",
        "schedule cluster 0",
    ] {
        world.change(&Vec::from_iter(line.split(' ')));
    }
    let mut open = advise(&world.state, &world.observed);
    open.retain(|advice| advice.result.as_str() != "fine");
    let open = Vec::from_iter(open.iter().map(|one| (one.topic.as_str(), one.result.as_str())));
    assert_eq!(open, [("voters", "notice")]);
}

#[test]
fn a_host_that_wants_a_reboot_gets_a_note() {
    let mut world =
        World { state: cluster(), observed: Observed::default(), rights: Rights::local() };
    assert_eq!(world.advice("reboot"), "");
    world.observed.reboot_reasons.insert(NodeId::new("a"), "kernel 6.2 is installed".to_owned());
    let advice = world.advice("reboot");
    assert!(
        advice.starts_with("notice: A reboot is due on a (kernel 6.2 is installed)."),
        "{advice}"
    );
    assert!(
        advice.contains("sudo systemctl reboot") && !advice.contains("jaco cluster"),
        "{advice}"
    );
    world.change(&["voters", "b", "c"]);
    let advice = world.advice("reboot");
    assert!(advice.contains("jaco cluster reboot --if-needed"), "{advice}");
}

#[test]
fn a_lost_majority_is_named() {
    let advice = play_block(&["voters b c", "suspect b", "suspect c", "advise voters"]);
    assert!(advice.contains("cannot reach b and c, so it has no majority"), "{advice}");
}

#[test]
fn no_failover_is_fine_without_a_leader() {
    for ask in ["advise voters", "advise standbys", "advise entry"] {
        let advice = play_block(&["voters b c", "entry 203.0.113.50 a b", ask, "leaderless", ask]);
        let results = Vec::from_iter(advice.lines().filter_map(|line| line.split(':').next()));
        assert_eq!(results, ["fine", "not_checked"], "{advice}");
    }
}

#[test]
fn a_backup_that_lacks_a_later_volume_is_not_fine() {
    let mut world =
        World { state: cluster(), observed: Observed::default(), rights: Rights::local() };
    world.change(&["target", "nas"]);
    world.apply(
        "{name: shop, volumes: {data: {}, notes: {}}, services: {db: \
         {image: d, volumes: ['data:/data', 'notes:/notes'], x-jaco: {backup: {to: nas}}}}}",
    );
    world.save_only("/data");
    assert!(world.advice("data_backups").starts_with("fine"));

    let notes = Volume { driver: "local".to_owned(), ..written_file("notes") };
    world.state.volumes.insert((notes.name.clone(), notes.node.clone()), Arc::new(notes));
    assert!(world.advice("data_backups").contains("lacks data that was added since"));
}

#[test]
fn a_backup_that_lacks_a_later_anonymous_volume_is_not_fine() {
    let mut world =
        World { state: cluster(), observed: Observed::default(), rights: Rights::local() };
    world.change(&["target", "nas"]);
    world.apply(
        "{name: shop, volumes: {data: {}}, services: {db: \
         {image: d, volumes: ['data:/data', /notes], x-jaco: {backup: {to: nas}}}}}",
    );
    world.change(&["place", "db"]);
    world.save_only("/data");
    assert!(!world.advice("data_backups").contains("lacks data"));

    let id = world.state.instances.keys().next().expect("an instance").clone();
    Arc::make_mut(&mut world.state.instances[&id]).status.container_id = Some("c".to_owned());
    assert!(world.advice("data_backups").contains("lacks data that was added since"));
}

fn play_block(commands: &[&str]) -> String {
    let mut world =
        World { state: cluster(), observed: Observed::default(), rights: Rights::local() };
    let mut output = String::new();
    for command in commands {
        match command.split_once(' ') {
            Some(("advise", topic)) => output.push_str(&world.advice(topic)),
            Some(("apply", compose)) => world.apply(compose),
            _ => world.change(&Vec::from_iter(command.split(' '))),
        }
    }
    output
}

impl World {
    fn advice(&self, topic: &str) -> String {
        let visible = Arc::new(self.state.clone()).visible_to(&self.rights);
        let all = advise(&visible, &self.observed);
        all.iter().filter(|advice| advice.topic.as_str() == topic).map(describe).collect()
    }

    fn apply(&mut self, compose: &str) {
        let compose = parse_document(compose, "compose.yaml").expect("the script has YAML");
        let outcome = compile(&Input::new(&compose, vec!["compose.yaml".to_owned()]));
        let spec = outcome.spec.unwrap_or_else(|| panic!("{:?}", outcome.problems.errors));
        commit(&mut self.state, fixtures::apply(spec));
    }

    /// Gives the service `db` a backup that has only the part at `target`.
    fn save_only(&mut self, target: &str) {
        let group = self.state.group(&fixtures::data::group_key("shop", "db", 0)).expect("a group");
        let saved =
            group.parts.into_iter().map(|(part, _)| part).filter(|part| part.target == target);
        let backup = fixtures::data::backup(WallMs(0), saved.collect());
        self.edit_record("db", |record| record.last_backup = Some(backup));
    }

    fn change(&mut self, words: &[&str]) {
        match words {
            ["day", day] => self.observed.now = time_of(day),
            ["token", scope] => {
                self.rights.scopes = [scope.parse::<TokenScope>().expect("a scope")].into()
            }
            ["voters", names @ ..] => self.add_nodes(names, true),
            ["nonvoters", names @ ..] => self.add_nodes(names, false),
            ["down", name] => {
                let node = Node { status: NodeStatus::Down, ..fixtures::node(name, name, 2) };
                self.state.nodes.insert(node.id.clone(), Arc::new(node));
            }
            ["cut", one, other] => {
                for (end, peer) in [(one, other), (other, one)] {
                    let node = Arc::make_mut(&mut self.state.nodes[&NodeId::new(*end)]);
                    node.paths.broken.insert((NodeId::new(*peer), PathTraffic::Control));
                }
            }
            ["leaderless"] => self.observed.lacks_leader = true,
            ["suspect", name] => _ = self.observed.suspects.insert(NodeId::new(*name)),
            ["channels", host, names @ ..] => {
                let channels = self.observed.channels.entry(NodeId::new(*host)).or_default();
                channels.usable.extend(names.iter().map(ToString::to_string));
            }
            ["unreadable", host, name] => {
                let channels = self.observed.channels.entry(NodeId::new(*host)).or_default();
                channels.unreadable.insert((*name).to_owned());
            }
            ["set", key, value] => {
                self.cluster().settings.insert((*key).to_owned(), (*value).to_owned());
            }
            ["heartbeat", failure @ ..] => {
                let failure = (!failure.is_empty()).then(|| failure.join(" "));
                let setting =
                    SecretSetting { failure, ..fixtures::secret_setting("heartbeat", "a") };
                self.state.secret_settings.insert(setting.key.clone(), Arc::new(setting));
            }
            ["log-driver", host, driver] => self.change_log_driver(host, driver),
            ["entry", address, hosts @ ..] => self.set_entry(address, hosts),
            ["standby", host, phase] => self.place_standby(host, phase),
            _ => self.change_backups(words),
        }
    }

    fn change_backups(&mut self, words: &[&str]) {
        match words {
            ["target", name] => {
                let target = Arc::new(fixtures::data::target(name));
                self.state.backup_targets.insert((*name).to_owned(), target);
            }
            ["target", name, url] => {
                let target =
                    BackupTarget { url: (*url).to_owned(), ..fixtures::data::target(name) };
                self.state.backup_targets.insert((*name).to_owned(), Arc::new(target));
            }
            ["paused"] => self.cluster().paused = true,
            ["place", service] => {
                let replica = format!("shop-{service}-0");
                let steps = vec![
                    fixtures::add_replica("shop", service, 0),
                    fixtures::place(&replica, 1, "a", 1),
                ];
                commit(&mut self.state, fixtures::schedule(steps));
            }
            ["backed-up", service, day] => self.edit_record(service, |record| {
                record.last_backup = Some(fixtures::data::backup(time_of(day), Vec::new()));
            }),
            ["failed", service] => self.edit_record(service, |record| {
                let fault = Fault::new(ErrorCode::TargetUnavailable, "no answer");
                record.failures =
                    Some(Failures { count: 1, at: WallMs(0), fault, remedied_at: None });
            }),
            ["written", path] => {
                let file = written_file(path);
                self.state.volumes.insert((file.name.clone(), file.node.clone()), Arc::new(file));
            }
            ["key"] => {
                let key = ClusterMeta::RECOVERY_KEY.to_owned();
                self.cluster().settings.insert(key, "age1".to_owned());
            }
            ["cluster-backed-up", day] => self.cluster().backed_up_at = Some(time_of(day)),
            ["schedule", host, day, error @ ..] => self.observed.schedules.push(BackupRow {
                host: (*host).to_owned(),
                cluster_wide: *host == "cluster",
                schedule: "@daily".to_owned(),
                last_success: (*day != "never").then(|| time_of(day).to_string()),
                error: (!error.is_empty()).then(|| error.join(" ")),
            }),
            _ => panic!("unknown command {words:?}"),
        }
    }

    /// Starts all instances, and then gives the engine of `host` another default.
    fn change_log_driver(&mut self, host: &str, driver: &str) {
        for id in Vec::from_iter(self.state.instances.keys().cloned()) {
            Arc::make_mut(&mut self.state.instances[&id]).status.state = InstanceState::Running;
        }
        let node = NodeId::new(host);
        let differing = log_drivers_request(&self.state, &node).log_drivers_of.expect("names");
        let drivers = LogDrivers { default: driver.to_owned(), differing };
        self.observed.log_drivers.insert(node, drivers);
    }

    /// Gives `shop/db`, which is on `a`, a standby.
    fn place_standby(&mut self, host: &str, phase: &str) {
        let phases = [StandbyPhase::Filling, StandbyPhase::Current, StandbyPhase::Stale];
        let place = StandbyPlace {
            id: 1,
            node: NodeId::new(host),
            source: NodeId::new("a"),
            copies: Vec::new(),
            phase: phases.into_iter().find(|known| known.as_str() == phase).expect("a phase"),
            changed_at: WallMs(0),
            awaits_ready: false,
            unclean_boot: None,
            kept: Vec::new(),
        };
        let key = fixtures::data::group_key("shop", "db", 0);
        let standby = Standby { place: Some(place), ..Standby::absent(key.clone(), WallMs(0)) };
        self.state.standbys.insert(key, Arc::new(standby));
    }

    /// Sets the address, for which only `hosts` have a command.
    fn set_entry(&mut self, address: &str, hosts: &[&str]) {
        let set = [("entry.address".to_owned(), address.to_owned())].into();
        commit(&mut self.state, Command::ChangeSettings { set, remove: [].into() });
        for node in Vec::from_iter(self.state.nodes.keys().cloned()) {
            let has_command = hosts.contains(&node.as_str());
            let host = EntryHost { has_command, ..EntryHost::default() };
            let report = Box::new(EntryReport { host, has_proxy: true, ..EntryReport::default() });
            commit(&mut self.state, Command::ReportEntry { node, report });
        }
    }

    fn add_nodes(&mut self, names: &[&str], voter: bool) {
        for name in names {
            let node = Node { voter, ..fixtures::node(name, name, 2) };
            self.state.nodes.insert(node.id.clone(), Arc::new(node));
        }
    }

    fn cluster(&mut self) -> &mut ClusterMeta {
        Arc::make_mut(self.state.cluster.as_mut().expect("the cluster exists"))
    }

    fn edit_record(&mut self, service: &str, edit: impl FnOnce(&mut GroupRecord)) {
        let key = fixtures::data::group_key("shop", service, 0);
        let empty = GroupRecord {
            key: key.clone(),
            epoch: 0,
            since: WallMs(0),
            done_until: WallMs(0),
            last_backup: None,
            failures: None,
            shrank_from: None,
            maintained_at: None,
            maintenance_fault: None,
            forgotten: Vec::new(),
            frequent: None,
        };
        let mut record =
            self.state.data_groups.get(&key).map_or(empty, |record| GroupRecord::clone(record));
        edit(&mut record);
        self.state.data_groups.insert(key, Arc::new(record));
    }
}

fn time_of(day: &str) -> WallMs {
    WallMs(day.parse::<u64>().expect("a number of days") * DAY_MS)
}

fn written_file(path: &str) -> Volume {
    Volume {
        name: format!("jaco_shop_{path}"),
        node: NodeId::new("a"),
        deployment: "shop".into(),
        key: path.to_owned(),
        driver: Volume::FILE_DRIVER.to_owned(),
        created_at: WallMs(0),
        removing: false,
        slot: None,
        adopted: false,
    }
}

fn describe(advice: &Advice) -> String {
    let mut lines = vec![format!("{}: {}", advice.result, advice.message)];
    for step in &advice.steps {
        lines.push(format!("  {}:", step.text));
        lines.extend(step.lines.iter().map(|line| format!("    {line}")));
    }
    lines.join("\n") + "\n"
}
