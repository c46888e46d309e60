//! Runs the scripts in `testdata/apply` against the real state machine and scheduler.
//!
//! | command | effect |
//! |---|---|
//! | `nodes NAME…` | starts a new cluster |
//! | `level N` | sets its feature level |
//! | `node NAME down`, `node NAME removed` | changes a member |
//! | `has NODE KIND NAME` | gives a host a `dir`, an `empty` one, a `volume`, a `privileged-volume`, or a foreign `writer` |
//! | `left NODE NAME LABEL=VALUE…` | gives a host a volume of an earlier cluster, with `key`, `service`, `copy_of`, `epoch` or `role` |
//! | `checkout NODE DIRECTORY PATH=KIND…` | the caller's project; `laptop` is no node |
//! | `compose YAML`, `name NAME` | the manifest and its deployment |
//! | `apply FLAG…`, `plan` | calls the service |
//! | `commit` | applies the manifest, without the content store |
//! | `commit-plain` | does that with constraints as level 5 has stored them: exact, and without their data |
//! | `token [admin] [privileged]`, `socket` | the caller; a token has the scope `deploy` by default |
//! | `adopt PATH FROM TO`, `rm PATH FROM`, `rollback`, `delete`, `scale SERVICE N`, `restart`, `set KEY VALUE`, `config create\|rotate [DEPLOYMENT/]NAME` | the caller sends a command |
//! | `automatic-rollback` | the scheduler restores the previous revision |
//! | `rollback N` | the caller restores that revision |
//! | `prepare`, `commit-prepared` | decides an apply, and commits it later |
//! | `move SERVICE NODE`, `restore SERVICE NODE`, `promote SERVICE NUMBER` | starts a switch, which `settle` completes |
//! | `forget-copies` | removes the retired copies |
//! | `lacks NODE PATH` | takes a directory from a host |
//! | `settle` | schedules, and lists the replicas |
//! | `spec` | lists the mounts and constraints of the current revision |

mod switches;

use super::act::check_unchanged;
use super::gather::{self, Goal};
use super::{apply, plan};
use crate::access::caller::Caller;
use crate::server::request::RequestContext;
use crate::testing::TestDaemon;
use jaco_api_core::{ComposeVolume, Options};
use jaco_endpoints::view::{
    ApplyRequest, DocumentsRequest, PathKind, PlanRequest, ProjectFiles, ResolveImage, VolumeChoice,
};
use jaco_fixtures::{self as fixtures, golden};
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_model::access::{Rights, TokenScope};
use jaco_model::command::{Command, Envelope, ResourceChange, RestartTarget, Rollback};
use jaco_model::data::LeftVolume;
use jaco_model::entity::{Desired, InstanceState, Leaving, Node, NodeStatus, ObjectKey, Token};
use jaco_model::spec::{MountKind, ObjectKind};
use jaco_model::{ContentId, ErrorCode, Fault, Revision, WallMs};
use jaco_queries::Writer;
use jaco_scheduler::{Dirty, Effect, Input, Scheduler, Settings};
use jaco_state::ownership::DataMount;
use std::sync::Arc;

pub(super) struct World {
    pub(super) daemon: Arc<TestDaemon>,
    caller: Caller,
    documents: DocumentsRequest,
    prepared: Option<Command>,
}

impl World {
    pub(super) fn new(nodes: &[&str]) -> World {
        let documents = DocumentsRequest { name: "shop".to_owned(), ..DocumentsRequest::default() };
        World {
            daemon: TestDaemon::member_of(nodes),
            caller: Caller::local(),
            documents,
            prepared: None,
        }
    }

    pub(super) async fn run(&mut self, line: &str) -> Vec<String> {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["nodes", ..] => *self = World::new(&words[1..]),
            ["level", level] => self.daemon.change(|state| {
                Arc::make_mut(state.cluster.as_mut().unwrap()).feature_level =
                    level.parse().unwrap();
            }),
            ["node", name, "down"] => self.change_node(name, |node| node.status = NodeStatus::Down),
            ["node", name, "removed"] => {
                self.change_node(name, |node| {
                    node.leaving = Some(Leaving::Force);
                    node.voter = false;
                });
                return self.commit(Command::ForgetNode { node: name.into() });
            }
            ["has", node, kind, name] => self.add_to_host(node, kind, name),
            ["left", node, name, ..] => self.leave_on_host(node, name, &words[3..]),
            ["checkout", node, directory, ..] => self.check_out(node, directory, &words[3..]),
            ["compose", ..] => self.documents.compose = words[1..].join(" "),
            ["name", name] => self.documents.name = name.to_owned(),
            ["apply", ..] => return self.apply(&words[1..]).await,
            ["plan"] => return self.plan().await,
            ["commit"] => return self.send(self.decide().await).await,
            ["commit-plain"] => {
                return self.send(with_plain_constraints(self.decide().await)).await;
            }
            ["prepare"] => self.prepared = Some(self.decide().await),
            ["commit-prepared"] => return self.send(self.prepared.clone().unwrap()).await,
            ["move" | "restore" | "promote", service, to] => {
                return self.start_switch(words[0], service, to);
            }
            ["forget-copies"] => return self.remove_retired_copies(),
            ["lacks", node, path] => {
                let mut hosts = self.daemon.hosts.lock().unwrap();
                hosts.entry(node.into()).or_default().paths.remove(path);
            }
            ["token", ..] => self.use_token(&words[1..]),
            ["socket"] => self.caller = Caller::local(),
            ["automatic-rollback"] => {
                let cause = Fault::new(ErrorCode::Internal, "failed");
                return self.commit(self.rollback(None, Some(cause)));
            }
            ["settle"] => return self.settle(),
            ["spec"] => return self.spec(),
            _ => return self.send(self.command(&words)).await,
        }
        Vec::new()
    }

    fn command(&self, words: &[&str]) -> Command {
        let deployment = self.documents.name.as_str().into();
        match *words {
            ["adopt", name, from, to] => {
                Command::AdoptVolume { name: name.to_owned(), from: from.into(), to: to.into() }
            }
            ["rm", name, from] => {
                Command::RemoveVolume { name: name.to_owned(), node: Some(from.into()) }
            }
            ["delete"] => Command::Delete { deployment, volumes: false, purge: false },
            ["rollback"] => self.rollback(None, None),
            ["rollback", number] => self.rollback(Some(Revision(number.parse().unwrap())), None),
            ["scale", service, count] => Command::Scale {
                deployment,
                services: [(service.into(), count.parse().unwrap())].into(),
            },
            ["restart"] => Command::Restart {
                target: RestartTarget::Deployment { deployment },
                in_place: false,
            },
            ["set", key, value] => Command::ChangeSettings {
                set: [(key.to_owned(), value.to_owned())].into(),
                remove: [].into(),
            },
            ["config", verb, name] => change_config(verb, name).into(),
            _ => panic!("no such command: {words:?}"),
        }
    }

    fn rollback(&self, to: Option<Revision>, cause: Option<Fault>) -> Command {
        Command::Rollback(Rollback {
            to,
            cause,
            ..fixtures::rollback_request(self.documents.name.as_str())
        })
    }

    fn use_token(&mut self, words: &[&str]) {
        let scope = if words.contains(&"admin") { TokenScope::Admin } else { TokenScope::Deploy };
        let token = Token {
            secret_hash: "a".repeat(64),
            identity: "ci".into(),
            rights: Rights { scopes: [scope].into(), privileged: words.contains(&"privileged") },
            issued_at: WallMs(1),
            expires_at: None,
            revoked_at: None,
            issuer: "local".into(),
            parent: None,
            last_used_at: None,
        };
        self.caller = Caller::of_token(&token);
        self.daemon.change(|state| _ = state.tokens.insert(token.id(), Arc::new(token)));
    }

    /// Commits a command of the caller.
    pub(super) async fn send(&self, command: Command) -> Vec<String> {
        let cluster = self.daemon.cluster();
        let Caller { identity, token, .. } = self.caller.clone();
        let id = self.daemon.state().applied_index + 1;
        let envelope = fixtures::envelope(id.into(), cluster.now().0, identity.as_str(), command);
        let result = cluster.backend.propose(Envelope { token, ..envelope }).await;
        Vec::from_iter(result.err().map(|fault| format!("refused: {fault}")))
    }

    async fn decide(&self) -> Command {
        let mut documents = self.documents.clone();
        documents.project.get_or_insert_default();
        let cluster = self.daemon.cluster();
        let options = Options::default();
        let decided = gather::decide(&cluster, &self.caller, documents, options, Goal::Act).await;
        let (_, decision) = decided.unwrap();
        Command::Apply(Box::new(decision.command))
    }

    fn commit(&self, command: Command) -> Vec<String> {
        Vec::from_iter(self.daemon.commit(command).err().map(|fault| format!("refused: {fault}")))
    }

    fn change_node(&self, name: &str, change: impl FnOnce(&mut Node)) {
        let id = jaco_model::NodeId::new(name);
        self.daemon.change(|state| change(Arc::make_mut(state.nodes.get_mut(&id).unwrap())));
    }

    fn add_to_host(&self, node: &str, kind: &str, name: &str) {
        let mut hosts = self.daemon.hosts.lock().unwrap();
        let name = name.to_owned();
        let host = hosts.entry(node.into()).or_default();
        match kind {
            "volume" => {
                let (project, key) = name.split_once('_').unwrap_or_default();
                host.compose_volumes.push(ComposeVolume {
                    name: name.clone(),
                    project: project.to_owned(),
                    key: key.to_owned(),
                });
                host.volumes.insert(name, false);
            }
            "privileged-volume" => _ = host.privileged_volumes.insert(name),
            "writer" => {
                let mount = DataMount { source: name.clone(), target: "/d".to_owned(), real: name };
                let name = "old-db-1".to_owned();
                host.writers.push(Writer { name, mounts: vec![mount], ..Writer::default() });
            }
            _ => {
                if kind == "empty" {
                    host.empty_paths.insert(name.clone());
                }
                host.paths.insert(name, true);
            }
        }
    }

    fn leave_on_host(&self, node: &str, name: &str, labels: &[&str]) {
        let label = |key: &str| {
            labels.iter().find_map(|word| Some(word.strip_prefix(key)?.strip_prefix('=')?.into()))
        };
        let mut hosts = self.daemon.hosts.lock().unwrap();
        let host = hosts.entry(node.into()).or_default();
        host.volumes.insert(name.to_owned(), false);
        host.left_volumes.push(LeftVolume {
            name: name.to_owned(),
            key: label("key"),
            service: label("service"),
            copy_of: label("copy_of"),
            is_outdated: label("role").is_some_and(|role: String| role != "primary"),
            epoch: label("epoch").map_or(0, |epoch: String| epoch.parse().unwrap()),
        });
    }

    fn check_out(&mut self, node: &str, directory: &str, paths: &[&str]) {
        let mut project = ProjectFiles { directory: directory.to_owned(), ..Default::default() };
        if node != "laptop" {
            self.daemon.act_as(node);
            project.host_id = jaco_kit::host_id();
        }
        for (path, kind) in paths.iter().filter_map(|word| word.split_once('=')) {
            let kind = match kind {
                "dir" => PathKind::NonEmptyDir,
                "empty" => PathKind::EmptyDir,
                "file" => PathKind::File(1),
                _ => PathKind::Missing,
            };
            project.paths.insert(path.to_owned(), kind);
        }
        self.documents.project = Some(project);
    }

    async fn apply(&self, flags: &[&str]) -> Vec<String> {
        let mut wanted = ApplyRequest { documents: self.documents.clone(), ..Default::default() };
        let project = wanted.documents.project.get_or_insert_default();
        for flag in flags {
            match *flag {
                "--adopt-volumes" => project.volumes = Some(VolumeChoice::Adopt),
                "--new-volumes" => project.volumes = Some(VolumeChoice::New),
                "--rebind-new" => project.volumes = Some(VolumeChoice::RebindNew),
                "--rebind" => project.volumes = Some(VolumeChoice::Rebind),
                "--yes" => {
                    wanted.share_data = true;
                    wanted.drop_guards = true;
                }
                "--resolve-image=changed" => wanted.resolve_image = ResolveImage::Changed,
                _ => panic!("no such flag: {flag}"),
            }
        }
        let request = RequestContext::new(self.caller.clone()).unwrap();
        match apply(&self.daemon.cluster(), request, wanted).await {
            Ok(view) => {
                let change = if view.changed { "new" } else { "unchanged" };
                with_warnings(vec![format!("revision {}, {change}", view.revision)], &view.warnings)
            }
            Err(error) => vec![format!("refused: {error}")],
        }
    }

    async fn plan(&self) -> Vec<String> {
        let wanted = PlanRequest { documents: self.documents.clone(), ..Default::default() };
        let before = self.daemon.state().applied_index;
        let view = match plan(&self.daemon.cluster(), &self.caller, wanted).await {
            Ok(view) => view.plan,
            Err(error) => return vec![format!("refused: {error}")],
        };
        assert_eq!(self.daemon.state().applied_index, before, "a plan writes nothing");
        let changes =
            view.changes.iter().map(|change| format!("{} {}", change.action, change.replica));
        with_warnings(changes.collect(), &view.warnings)
    }

    /// Runs the scheduler for a minute, beside nodes that converge at once.
    fn settle(&self) -> Vec<String> {
        let mut scheduler = Scheduler::new(Settings::default(), 1);
        let mut inputs = vec![Input::Leadership(true)];
        for second in 0..60 {
            let now = Now { mono: Mono(second * 1_000), wall: Wall(self.daemon.cluster().now().0) };

            for Effect::Propose { op, command } in scheduler.wake(now) {
                inputs.push(Input::Proposed { op, result: self.daemon.commit(command).map(drop) });
            }
            self.converge(WallMs(now.wall.0));
            self.advance_switches();
            inputs.push(Input::StateChanged { state: self.daemon.state(), dirty: Dirty::All });
            assert!(scheduler.step_all(now, std::mem::take(&mut inputs)).is_empty());
        }
        let state = self.daemon.state();
        let running = state
            .instances
            .values()
            .map(|instance| format!("{} on {}", instance.id, instance.node));
        let waiting = state
            .replicas
            .values()
            .filter_map(|replica| Some((&replica.id, replica.waiting.as_ref()?)));
        running.chain(waiting.map(|(id, fault)| format!("{id} waits: {fault}"))).collect()
    }

    fn converge(&self, at: WallMs) {
        for instance in self.daemon.state().instances.values() {
            let runs = instance.desired == Desired::Run;
            let next = if runs { InstanceState::Running } else { InstanceState::Stopped };
            let mut report = fixtures::instance_report(instance.id.clone(), next, at);
            report.started_at = Some(at);
            report.container_id = Some("c".into());
            if instance.status.state != next && !self.is_down(&instance.node) {
                let node = instance.node.clone();
                let instances = vec![report];
                self.daemon.commit(Command::Report { node, instances, volumes: vec![] }).unwrap();
            }
        }
    }

    fn spec(&self) -> Vec<String> {
        let state = self.daemon.state();
        let spec = &state.current(&self.documents.name.as_str().into()).unwrap().spec;
        let lines = spec.services.values().map(|service| {
            let mounts = service.container.mounts.iter().map(|mount| match &mount.kind {
                MountKind::Volume { volume, .. } => spec.volumes[volume].name.clone(),
                _ => mount.bind_source().unwrap_or_default().to_owned(),
            });
            let constraints = service.placement.constraints.iter().map(|constraint| {
                let relation = if constraint.equal { "on" } else { "not on" };
                format!("{relation} {} {:?}", constraint.value, constraint.data)
            });
            format!("{}: {}", service.name, Vec::from_iter(mounts.chain(constraints)).join(", "))
        });
        lines.collect()
    }
}

fn change_config(verb: &str, name: &str) -> ResourceChange {
    let (deployment, name) = match name.split_once('/') {
        Some((deployment, name)) => (Some(deployment.into()), name),
        None => (None, name),
    };
    let key = ObjectKey { kind: ObjectKind::Config, name: name.to_owned(), deployment };
    let content = ContentId::new(verb);
    match verb {
        "create" => ResourceChange::CreateObject { key, content, labels: [].into() },
        _ => ResourceChange::RotateObject { key, content, roll: true, revoke: false },
    }
}

fn with_warnings(mut lines: Vec<String>, warnings: &[Fault]) -> Vec<String> {
    lines.extend(warnings.iter().map(|warning| format!("warning: {}", warning.message)));
    lines
}

fn with_plain_constraints(mut command: Command) -> Command {
    let Command::Apply(apply) = &mut command else { panic!("no apply: {command:?}") };
    for service in apply.spec.services.values_mut() {
        for constraint in &mut service.placement.constraints {
            constraint.data.clear();
            constraint.ignores_case = false;
        }
    }
    command
}

#[test]
fn scripts() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    golden::check_scripts("testdata/apply", |script| {
        let mut world = World::new(&["a"]);
        golden::play(script, |commands| {
            let lines = commands.iter().flat_map(|line| runtime.block_on(world.run(line)));
            lines.map(|line| line + "\n").collect()
        })
    });
}

#[tokio::test]
async fn a_plan_of_an_unchanged_project_with_plain_constraints_has_no_new_revision() {
    let mut world = World::new(&["a", "b"]);
    world.documents.project = Some(ProjectFiles::default());
    world.run("has b dir /srv/data").await;
    world.run(r#"compose {services: {db: {image: pg, volumes: ["/srv/data:/data"]}}}"#).await;
    world.run("commit-plain").await;
    let wanted = PlanRequest { documents: world.documents.clone(), ..Default::default() };
    let view = plan(&world.daemon.cluster(), &Caller::local(), wanted).await.unwrap().plan;
    assert_eq!((view.from_revision, view.to_revision), (1, 1));
}

#[tokio::test]
async fn only_a_revision_of_the_same_deployment_overtakes_an_apply() {
    let mut world = World::new(&["a"]);
    let seen = world.daemon.state();
    world.run("compose {services: {web: {image: web}}}").await;
    assert_eq!(world.run("apply").await, ["revision 1, new"]);
    let latest = world.daemon.state();
    assert_eq!(check_unchanged(&"blog".into(), &seen, &latest), Ok(()));
    let fault = check_unchanged(&"shop".into(), &seen, &latest).unwrap_err();
    assert_eq!((fault.code, fault.detail("expected")), (ErrorCode::RevisionConflict, Some("0")));
}
