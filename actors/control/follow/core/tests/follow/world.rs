//! One leader with its state, a git server and agents.
//!
//! A commit gives each project one word, the tag of its image. `invalid` and `privileged` stand for
//! files with those faults, and the image `late` is missing until `registry`.

use jaco_fixtures::{self as fixtures, START, follow};
use jaco_follow_core::{Effect, FollowCore, Input};
use jaco_kit_core::{Core, Mono, Now, OpId, Restart, Wall};
use jaco_model::command::{
    ApplyDeployment, Command, FollowChange, FollowCheck, FollowFinding, FollowedCommit, Rollback,
    Step,
};
use jaco_model::entity::{FollowSettings, Rollout, RolloutState};
use jaco_model::{ErrorCode, Fault, Millis, WallMs, level};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct World {
    core: FollowCore,
    epoch: u32,
    pub(crate) state: State,
    /// Milliseconds since the start.
    time: u64,
    /// The commit `cN` is at index N. A project that it does not name has `v1`.
    commits: Vec<BTreeMap<String, String>>,
    /// `away`, `cut`, `damaged`, `huge`, or any other word for a sound server.
    server: String,
    has_late_image: bool,
    loses_reports: bool,
    are_agents_slow: bool,
    /// Slow agents. They ignore a release, like one whose apply is already on its way.
    agents: Vec<(OpId, FollowCheck)>,
    pub(crate) packs: BTreeSet<OpId>,
    inputs: VecDeque<Input>,
    log: Vec<(u64, String)>,
}

impl World {
    pub(crate) fn new() -> World {
        let mut world = World { commits: vec![BTreeMap::new()], ..World::default() };
        let mut node = fixtures::node("n1", "n1", 1);
        env!("CARGO_PKG_VERSION").clone_into(&mut node.facts.version);
        world.commit(fixtures::init("c", node, None));
        world.commit(Command::raise_level(level::NEWEST));
        world.run("lead");
        world
    }

    pub(crate) fn run(&mut self, line: &str) {
        match Vec::from_iter(line.split(' '))[..] {
            ["wait", seconds] => self.wait(seconds.parse().expect("seconds")),
            ["push", project, word] => {
                let mut files = self.commits[self.commits.len() - 1].clone();
                files.insert(project.to_owned(), word.to_owned());
                self.commits.push(files);
            }
            ["server", behaviour] => behaviour.clone_into(&mut self.server),
            ["registry"] => self.has_late_image = true,
            ["reports", fate] => self.loses_reports = fate == "lost",
            ["agents", "slow"] => self.are_agents_slow = true,
            ["agents", "finish"] => {
                self.are_agents_slow = false;
                while let Some((op, check)) = self.agents.pop() {
                    self.finish(op, &check);
                }
            }
            ["lead"] => self.inputs.push_back(Input::Leadership(true)),
            ["resign"] => self.inputs.push_back(Input::Leadership(false)),
            ["crash"] => {
                self.epoch += 1;
                self.core = FollowCore::default();
                self.core.resume(self.now(), self.epoch);
                self.inputs.push_back(Input::Leadership(true));
                self.inputs.push_back(Input::StateChanged(Arc::new(self.state.clone())));
            }
            ref words => self.commit(self.command(words)),
        }
        self.settle();
    }

    fn command(&self, words: &[&str]) -> Command {
        match *words {
            ["apply", name, word] => Command::Apply(Box::new(revision(name, word))),
            ["add", name, seconds] => {
                let every = Millis::secs(seconds.parse().expect("seconds"));
                follow::add(name, FollowSettings { every, ..follow::settings(name) })
            }
            ["pause", name] => follow::change(name, FollowChange::Pause),
            ["resume", name] => follow::change(name, FollowChange::Resume),
            ["rm", name] => follow::change(name, FollowChange::Remove),
            ["delete", name] => {
                Command::Delete { deployment: name.into(), volumes: false, purge: false }
            }
            ["rollback", name] => rollback(name, None),
            ["rollout", name, "fails"] => {
                rollback(name, Some(Fault::new(ErrorCode::Unhealthy, "web is unhealthy")))
            }
            ["rollout", name, "runs"] => self.rollout(name, RolloutState::InProgress),
            ["rollout", name, "pauses"] => self.rollout(name, RolloutState::Paused),
            ["rollout", name, "ends"] => self.rollout(name, RolloutState::Completed),
            _ => panic!("unknown command {words:?}"),
        }
    }

    fn rollout(&self, name: &str, state: RolloutState) -> Command {
        let rollout = Rollout {
            deployment: name.into(),
            to: self.state.deployments[name].revision,
            state,
            ..jaco_fixtures::rollout()
        };
        fixtures::schedule(vec![Step::SetRollout { rollout }])
    }

    fn now(&self) -> Now {
        Now { mono: Mono(self.time), wall: Wall(START + self.time) }
    }

    fn wait(&mut self, seconds: u64) {
        let end = self.time + seconds * 1_000;
        while let Some(deadline) = self.core.deadline().filter(|deadline| deadline.0 <= end) {
            assert!(deadline.0 > self.time, "the timer is stuck");
            self.time = deadline.0;
            let effects = self.core.wake(self.now());
            effects.into_iter().for_each(|effect| self.perform(effect));
            self.settle();
        }
        self.time = end;
    }

    fn settle(&mut self) {
        for _ in 0..1_000 {
            let Some(input) = self.inputs.pop_front() else { return };
            let effects = self.core.step(self.now(), input);
            self.core.check_invariants();
            effects.into_iter().for_each(|effect| self.perform(effect));
        }
        panic!("the core does not come to rest");
    }

    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::Poll { op, .. } => self.answer(op, "poll"),
            Effect::Fetch { op, .. } => {
                self.packs.insert(op);
                self.answer(op, "fetch");
            }
            Effect::Check { op, pack, check } => {
                assert!(self.packs.contains(&pack), "a check without its pack");
                self.note(format!("check {} {}", check.follow.deployment, check.commit));
                if self.are_agents_slow {
                    self.agents.push((op, check));
                } else {
                    self.finish(op, &check);
                }
            }
            Effect::Release(op) if self.agents.iter().any(|(agent, _)| *agent == op) => {
                self.note("end agent")
            }
            Effect::Release(op) => _ = self.packs.remove(&op),
            Effect::ReleaseAll => self.packs.clear(),
            Effect::Report(_) if self.loses_reports => self.note("lost report"),
            Effect::Report(report) => {
                self.note("report");
                self.commit(Command::ReportFollow { report });
            }
            Effect::Publish(_) => {}
        }
    }

    fn answer(&mut self, op: OpId, request: &str) {
        self.note(request);
        let head = match (self.server.as_str(), request) {
            ("away", _) | ("cut", "fetch") => {
                Err(Fault::new(ErrorCode::RepositoryUnavailable, &self.server))
            }
            ("huge", "fetch") => Err(Fault::new(ErrorCode::LimitExceeded, "too large")),
            _ => Ok(format!("c{}", self.commits.len() - 1)),
        };
        self.inputs.push_back(Input::Answered { op, head });
    }

    fn finish(&mut self, op: OpId, check: &FollowCheck) {
        let finding = self.check(check);
        self.inputs.push_back(Input::Checked { op, finding });
    }

    /// Stands for the agent and its socket.
    fn check(&mut self, check: &FollowCheck) -> Option<FollowFinding> {
        let FollowCheck { follow, basis, commit } = check.clone();
        let name = follow.deployment.as_str();
        let files = &self.commits[commit[1..].parse::<usize>().expect("cN")];
        let result = files.get(name).map_or("v1", String::as_str).to_owned();
        let error = |code, message: &str| {
            Some(FollowFinding::of_error(&Fault::new(code, message), Some(result.clone())))
        };
        match result.as_str() {
            _ if self.server == "damaged" => error(ErrorCode::RepositoryUnavailable, "damaged"),
            _ if follow.hold.is_none() && follow.tried.as_ref() == Some(&result) => {
                Some(FollowFinding::Tried)
            }
            "invalid" => error(ErrorCode::ParseFailed, "bad YAML"),
            "privileged" => error(ErrorCode::PrivilegedRequired, "web is privileged"),
            "late" if !self.has_late_image => error(ErrorCode::ImagePullFailed, "no such tag"),
            word if !self.state.is_follow_held(&follow.deployment) => {
                self.note("apply");
                let followed = Some(FollowedCommit {
                    basis,
                    commit,
                    result: word.to_owned(),
                    unfollowed: Vec::new(),
                });
                self.commit(Command::Apply(Box::new(ApplyDeployment {
                    followed,
                    ..revision(name, word)
                })));
                None
            }
            word if word == self.running(name) => {
                Some(FollowFinding::Matches { result: word.to_owned(), unfollowed: Vec::new() })
            }
            _ => Some(FollowFinding::Differs(Fault::new(ErrorCode::RevisionConflict, "differs"))),
        }
    }

    pub(crate) fn running(&self, name: &str) -> &str {
        let current = self.state.current(&name.into()).expect("it was applied");
        &current.spec.services["web"].container.image
    }

    fn commit(&mut self, command: Command) {
        let index = self.state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), START + self.time, "ann", command);
        if let Err(fault) = jaco_state::apply(&mut self.state, index, &envelope).result {
            self.note(format!("refused: {}", fault.code));
        }
        self.inputs.push_back(Input::StateChanged(Arc::new(self.state.clone())));
    }

    fn note(&mut self, text: impl Into<String>) {
        self.log.push((self.time / 1_000, text.into()));
    }

    /// Returns what has happened since the last call, and the row of each follow.
    pub(crate) fn take_log(&mut self) -> String {
        let mut text = String::new();
        for moment in std::mem::take(&mut self.log).chunk_by(|one, other| one.0 == other.0) {
            let notes = Vec::from_iter(moment.iter().map(|(_, note)| note.as_str()));
            text += &format!("{}s: {}\n", moment[0].0, notes.join(", "));
        }
        for (name, deployment) in &self.state.deployments {
            text += &format!(
                "{name} runs {} as revision {}",
                self.running(name.as_str()),
                deployment.revision
            );
            for view in self.state.follow_views(name, WallMs(START + self.time)) {
                let [running, head] =
                    [&view.running, &view.head].map(|commit| commit.as_deref().unwrap_or("-"));
                text += &format!(" from {running}, head {head}: {}", view.state);
                text += if view.pending { ", pending" } else { "" };
                text += if view.stuck { ", stuck" } else { "" };
                text.extend(view.reason.map(|reason| format!(" ({})", reason.message)));
            }
            text.push('\n');
        }
        text
    }
}

fn revision(name: &str, word: &str) -> ApplyDeployment {
    let mut web = fixtures::service("web", &[]);
    word.clone_into(&mut web.container.image);
    fixtures::apply_request(fixtures::deployment(name, &[web]))
}

fn rollback(name: &str, cause: Option<Fault>) -> Command {
    Command::Rollback(Rollback { cause, ..fixtures::rollback_request(name) })
}
