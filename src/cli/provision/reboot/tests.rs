//! Plays the scripts in `testdata/reboot.txt`. `UPDATE_GOLDEN=1` rewrites their output.

use super::Request;
use super::cluster::Cluster;
use super::plan::{self, HostFacts, Plan};
use super::step::{self, Look, Progress, Step};
use jaco_endpoints::view::{
    DataGroupView, DeploymentRow, EntryState, EntryView, LabelNodeRequest, NodeCondition,
    NodeState, NodeView, QuorumView, ReplicaRow, RouteRow, StandbyState, StandbyView, Suffrage,
    SyncView, WorkKind, WorkView,
};
use jaco_model::Fault;
use std::collections::BTreeMap;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/reboot.txt");

/// A cluster on which each step takes effect at once.
#[derive(Default)]
struct World {
    cluster: Cluster,
    groups: Vec<DataGroupView>,
    hosts: BTreeMap<String, HostFacts>,
    progress: Progress,
    /// The number of label requests after which the next run loses the API.
    labels_until_failure: Option<usize>,
    output: Vec<String>,
}

#[test]
fn each_script_has_its_plans_and_steps() {
    let expected = std::fs::read_to_string(SCRIPTS).unwrap();
    let mut blocks = Vec::new();
    for block in expected.trim_end().split("\n\n") {
        let script = block.split("\n----").next().unwrap();
        let mut world = World::default();
        for line in script.lines().filter(|line| !line.starts_with('#')) {
            world.play(&Vec::from_iter(line.split(' ')));
        }
        blocks.push(format!("{script}\n----\n{}\n", world.output.join("\n")));
    }
    let actual = blocks.join("\n");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(SCRIPTS, actual).unwrap();
    } else {
        assert!(actual == expected, "the scripts give:\n{actual}");
    }
}

impl World {
    fn play(&mut self, words: &[&str]) {
        match *words {
            ["nodes", ref names @ ..] => self.create(names),
            ["data", group, host] => self.add_data(group, host),
            ["standby", group, primary, node] => self.add_standby(group, primary, node),
            ["sync", word] => {
                let sync = SyncView { in_sync: word == "in", ..SyncView::default() };
                self.shop().standbys[0].sync = Some(sync);
            }
            ["filling"] => self.shop().standbys[0].state = StandbyState::Filling,
            ["ready", count] => self.shop().running = count.parse().unwrap(),
            ["replica", host, started_at] => {
                let (id, host) = ("shop-db-0".to_owned(), host.to_owned());
                let started_at = Some(started_at.to_owned());
                let row = ReplicaRow { id, host, started_at, ready: true, ..ReplicaRow::default() };
                self.cluster.status.replicas = vec![row];
            }
            ["no-entry"] => self.cluster.view.entry = None,
            ["down", host] => self.node(host).state = NodeState::Down,
            ["up", host] => self.node(host).state = NodeState::Ready,
            ["cordon", host] => self.perform(host, &Step::Cordon),
            ["drain", host] => self.set_availability(host, false, vec![NodeCondition::Drained]),
            ["uncordon", host] => self.perform(host, &Step::Uncordon),
            ["boot", host] => self.host(host).boot_id.push('+'),
            ["wants", host] => self.host(host).wants_reboot = Some(true),
            ["old", host] => self.host(host).wants_reboot = None,
            ["here", host] => self.host(host).runs_this_command = true,
            ["disabled", host] => self.host(host).lacks_start_at_boot = true,
            ["locked", host] => self.host(host).needs_passphrase = true,
            ["left", host, kind] => self.add_remaining(host, kind),
            ["ended", host] => drop(self.node(host).remaining.pop()),
            ["fails-after", count] => self.labels_until_failure = count.parse().ok(),
            ["plan", ref arguments @ ..] => {
                if let Err(fault) = self.plan(arguments) {
                    self.output.push(format!("refused: {}", fault.message));
                }
            }
            ["turn", host] => self.take_steps(host, usize::MAX),
            ["turn", host, count] => self.take_steps(host, count.parse().unwrap()),
            _ => panic!("unknown command {words:?}"),
        }
    }

    /// The first node is the leader. The deployment `shop` has one replica and a route.
    fn create(&mut self, names: &[&str]) {
        let voters = if names.len() < 3 { 1 } else { 3 };
        for (index, &name) in (0..).zip(names) {
            self.cluster.view.nodes.push(NodeView {
                hostname: name.to_owned(),
                state: NodeState::Ready,
                schedulable: true,
                suffrage: if index < voters { Suffrage::Voter } else { Suffrage::Nonvoter },
                ..NodeView::default()
            });
            let facts = HostFacts {
                name: name.to_owned(),
                boot_id: "first".to_owned(),
                wants_reboot: Some(false),
                ..HostFacts::default()
            };
            self.hosts.insert(name.to_owned(), facts);
        }
        let view = &mut self.cluster.view;
        view.leader = Some(names[0].to_owned());
        view.quorum = Some(QuorumView { voters, healthy: voters, can_lose: voters / 2 });
        view.entry = Some(EntryView { state: EntryState::Ready, ..EntryView::default() });
        let name = "shop".to_owned();
        let shop = DeploymentRow { name, wanted: 1, running: 1, ..DeploymentRow::default() };
        self.cluster.status.deployments.push(shop);
        self.cluster.status.routes.push(RouteRow::default());
    }

    fn add_data(&mut self, group: &str, host: &str) {
        self.groups.push(DataGroupView {
            group: group.to_owned(),
            node: Some(host.to_owned()),
            moves_with_deployment: true,
            ..DataGroupView::default()
        });
    }

    fn add_standby(&mut self, group: &str, primary: &str, node: &str) {
        self.add_data(group, primary);
        self.shop().standbys.push(StandbyView {
            group: group.to_owned(),
            state: StandbyState::Current,
            primary: Some(primary.to_owned()),
            node: Some(node.to_owned()),
            age_ms: Some(1_000),
            ..StandbyView::default()
        });
    }

    /// Leaves a `job`, a `pinned` replica or one with a `paused` rollout on a drained node.
    fn add_remaining(&mut self, host: &str, word: &str) {
        let name = format!("shop-{word}-0");
        let mut view = WorkView { name: name.clone(), ..WorkView::default() };
        if word == "job" {
            view.kind = WorkKind::Job;
            view.description = "a job".to_owned();
        } else {
            view.kind = WorkKind::Replica;
            view.remedy = Some("act".to_owned());
        }
        if word == "pinned" {
            let details = BTreeMap::from([(host.to_owned(), "draining".to_owned())]);
            let row =
                ReplicaRow { id: name, host: host.to_owned(), details, ..ReplicaRow::default() };
            self.cluster.status.replicas.push(row);
        }
        self.set_availability(host, false, vec![NodeCondition::Draining]);
        self.node(host).remaining.push(view);
    }

    /// Begins a run, as the command does once the user has agreed.
    fn plan(&mut self, arguments: &[&str]) -> Result<(), Fault> {
        let if_needed = arguments.contains(&"--if-needed");
        let names = arguments.iter().filter(|word| !word.starts_with('-'));
        let nodes = Vec::from_iter(names.map(|name| (*name).to_owned()));
        plan::refuse_missing_node(&self.cluster.view)?;
        plan::refuse_unfinished_host(&self.cluster.view, &nodes)?;
        let mut hosts = Vec::from_iter(self.hosts.values());
        hosts.retain(|host| nodes.is_empty() || nodes.contains(&host.name));
        let request = Request { nodes, if_needed, ..Request::default() };
        let plan = Plan::new(&self.cluster, &self.groups, &hosts, &request)?;
        self.output.push(format!("order [{}]", plan.order.join(" ")));
        self.output.extend(plan.warnings.iter().map(|warning| format!("asks: {warning}")));
        let n_stored = self.labels_until_failure.take().unwrap_or(usize::MAX);
        for (host, labels) in plan.label_requests.iter().take(n_stored) {
            self.label(host, labels);
        }
        let may_force = arguments.contains(&"--force");
        self.progress = Progress { may_force, ..Progress::default() };
        Ok(())
    }

    fn take_steps(&mut self, host: &str, count: usize) {
        let mut taken = Vec::new();
        while taken.len() < count {
            self.progress.boot_id.clone_from(&self.hosts[host].boot_id);
            match step::next(&self.cluster, host, &self.progress) {
                Ok(Look::Found(step)) => {
                    taken.push(name_of(&step));
                    self.perform(host, &step);
                    if matches!(step, Step::Finish(_)) {
                        break;
                    }
                }
                Ok(Look::Waiting(obstacle)) => {
                    taken.push(format!("waits: {obstacle}"));
                    break;
                }
                Err(fault) => {
                    taken.push(format!("fails: {}", fault.message));
                    break;
                }
            }
        }
        self.output.push(format!("{host}: {}", taken.join(", ")));
    }

    fn perform(&mut self, host: &str, step: &Step) {
        match step {
            Step::Begin(mark) => self.label(host, &mark.storing()),
            Step::SwitchOver { group, .. } => {
                let mut standbys = self.shop().standbys.iter_mut();
                let standby = standbys.find(|standby| standby.group == *group).unwrap();
                std::mem::swap(&mut standby.primary, &mut standby.node);
                self.groups.retain(|listed| listed.group != *group);
            }
            Step::Drain => {
                self.set_availability(host, false, vec![NodeCondition::Drained]);
                self.progress.has_drained = true;
            }
            Step::Force => {
                self.set_availability(host, false, vec![NodeCondition::Drained]);
                self.node(host).remaining.clear();
                self.progress.has_forced = true;
            }
            Step::Reboot => {
                self.host(host).boot_id.push('+');
                self.progress.rebooted_at = Some("12:00".to_owned());
            }
            Step::Uncordon => self.set_availability(host, true, Vec::new()),
            Step::Cordon => self.set_availability(host, false, Vec::new()),
            Step::Finish(request) => {
                self.label(host, request);
                assert!(self.node(host).labels.is_empty(), "a finished host keeps no label");
                self.progress = Progress::default();
            }
        }
    }

    fn set_availability(&mut self, host: &str, schedulable: bool, conditions: Vec<NodeCondition>) {
        let node = self.node(host);
        node.schedulable = schedulable;
        node.conditions = conditions;
    }

    fn label(&mut self, host: &str, request: &LabelNodeRequest) {
        let labels = &mut self.node(host).labels;
        labels.extend(request.set.clone());
        labels.retain(|key, _| !request.remove.contains(key));
    }

    fn node(&mut self, host: &str) -> &mut NodeView {
        self.cluster.view.nodes.iter_mut().find(|node| node.hostname == host).unwrap()
    }

    fn host(&mut self, name: &str) -> &mut HostFacts {
        self.hosts.get_mut(name).unwrap()
    }

    fn shop(&mut self) -> &mut DeploymentRow {
        &mut self.cluster.status.deployments[0]
    }
}

fn name_of(step: &Step) -> String {
    match step {
        Step::Begin(_) => "begin".to_owned(),
        Step::SwitchOver { group, to } => format!("switch {group} to {to}"),
        Step::Finish(_) => "finish".to_owned(),
        plain => format!("{plain:?}").to_lowercase(),
    }
}
