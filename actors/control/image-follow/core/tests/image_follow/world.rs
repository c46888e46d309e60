//! A leader with a registry, and one node whose containers start and stop at once.

use jaco_fixtures::{self as fixtures, data};
use jaco_image_follow_core::{Effect, FoundTag, ImageFollowCore, Input, TagLookup};
use jaco_kit_core::{Core, Mono, Now, OpId, Wall};
use jaco_model::command::{Command, DataChange, DataReport};
use jaco_model::data::ImageLayout;
use jaco_model::entity::{AuditEvent, AuditType, Desired, Follow, Instance, InstanceState};
use jaco_model::event::Event;
use jaco_model::new_code::DeployBackup;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, Millis, WallMs, level};
use jaco_scheduler::{Dirty, Scheduler};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// More rounds at one moment are a loop.
const ROUNDS_MAX: usize = 200;

pub(crate) struct World {
    pub(crate) state: State,
    /// The files of each deployment, which need not be applied.
    pub(crate) specs: BTreeMap<String, DeploymentSpec>,
    /// The digest of each canonical reference, or the reason of its error.
    pub(crate) tags: BTreeMap<String, Result<String, String>>,
    /// The references whose answers are on their way until they are released.
    pub(crate) delayed: BTreeMap<String, Vec<Input>>,
    /// The delay that the errors of the registry ask for.
    pub(crate) retry_after_ms: Option<u64>,
    /// The digest whose pulls meet a rate limit.
    pub(crate) limited_digest: Option<String>,
    /// The number of the core's next proposals that fail.
    pub(crate) n_lost_proposals: u32,
    /// The number of log entries that the core has caused.
    pub(crate) n_entries: u32,
    pub(crate) lines: Vec<String>,
    pub(crate) inputs: Vec<Input>,
    core: ImageFollowCore,
    scheduler: Scheduler,
    scheduler_inputs: Vec<jaco_scheduler::Input>,
    /// The index of the state that both cores have.
    published_index: u64,
    elapsed_ms: u64,
}

impl World {
    pub(crate) fn new() -> World {
        let mut world = World {
            state: State::default(),
            specs: BTreeMap::new(),
            tags: BTreeMap::new(),
            delayed: BTreeMap::new(),
            retry_after_ms: None,
            limited_digest: None,
            n_lost_proposals: 0,
            n_entries: 0,
            lines: Vec::new(),
            inputs: vec![Input::Leadership(true)],
            core: ImageFollowCore::default(),
            scheduler: Scheduler::new(Default::default(), 1),
            scheduler_inputs: vec![jaco_scheduler::Input::Leadership(true)],
            published_index: 0,
            elapsed_ms: 0,
        };
        let mut node = fixtures::node("n1", "n1", 1);
        node.facts.version = env!("CARGO_PKG_VERSION").to_owned();
        let target = data::change(DataChange::StoreTarget(data::target("offsite")));
        for command in
            [fixtures::init("c1", node, None), Command::raise_level(level::NEWEST), target]
        {
            world.send("local", command).unwrap();
        }
        world
    }

    pub(crate) fn time(&self) -> WallMs {
        WallMs(fixtures::START + self.elapsed_ms)
    }

    pub(crate) fn note(&mut self, text: &str) {
        self.lines.push(format!("{} {text}", &self.time().to_string()[11..19]));
    }

    /// Applies a command, with the token of that name if there is one.
    pub(crate) fn send(&mut self, identity: &str, command: Command) -> Result<(), Fault> {
        let index = self.state.applied_index + 1;
        let mut envelope = fixtures::envelope(index.into(), self.time().0, identity, command);
        let token = self.state.tokens.values().find(|token| token.identity.as_str() == identity);
        envelope.token = token.map(|token| token.id());
        let applied = jaco_state::apply(&mut self.state, index, &envelope);
        store_deploy_backups(&mut self.state);
        for event in &applied.events {
            if let Event::Audited(entry) = event {
                self.note_audited(entry);
            }
        }
        applied.result.map(drop)
    }

    fn note_audited(&mut self, entry: &AuditEvent) {
        let deed = match entry.kind {
            AuditType::VolumeBackup => format!("backs up {}", entry.payload["group"]),
            AuditType::Apply | AuditType::Rollback | AuditType::RolloutRolledBack => {
                let record =
                    self.state.current(&entry.payload["deployment"].as_str().into()).unwrap();
                let pins = record.images.iter().map(|(name, pin)| format!("{name}={}", pin.digest));
                format!("makes revision {}: {}", record.number, Vec::from_iter(pins).join(" "))
            }
            _ => return,
        };
        self.note(&format!("{} {deed}", entry.identity));
    }

    pub(crate) fn wait(&mut self, time: Millis) {
        let end = self.elapsed_ms + time.0;
        loop {
            assert!((0..ROUNDS_MAX).any(|_| !self.round()), "the cores never rest");
            if self.elapsed_ms == end {
                return;
            }
            let deadlines = self.core.deadline().into_iter().chain(self.scheduler.deadline());
            let next = deadlines.min().map_or(end, |deadline| deadline.0);
            self.elapsed_ms = next.clamp(self.elapsed_ms + 1, end);
        }
    }

    /// Steps both cores and the node. Returns true if anything has happened.
    fn round(&mut self) -> bool {
        let now = Now { mono: Mono(self.elapsed_ms), wall: Wall(self.time().0) };
        if self.published_index != self.state.applied_index {
            self.published_index = self.state.applied_index;
            let state = Arc::new(self.state.clone());
            self.inputs.push(Input::StateChanged(state.clone()));
            self.scheduler_inputs
                .push(jaco_scheduler::Input::StateChanged { state, dirty: Dirty::All });
        }
        if !self.inputs.is_empty() || self.core.deadline().is_some_and(|due| due <= now.mono) {
            for effect in self.core.step_all(now, std::mem::take(&mut self.inputs)) {
                self.perform(effect);
            }
        }
        let mut effects = self.scheduler.step_all(now, std::mem::take(&mut self.scheduler_inputs));
        effects.extend(self.scheduler.wake(now));
        for jaco_scheduler::Effect::Propose { op, command } in effects {
            let result = self.send("system", command);
            self.scheduler_inputs.push(jaco_scheduler::Input::Proposed { op, result });
        }
        for instance in self.state.instances.clone().values() {
            self.converge(instance);
        }
        !self.inputs.is_empty() || self.published_index != self.state.applied_index
    }

    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::LookUp { op, lookup } => self.look_up(op, &lookup),
            Effect::Propose { op, .. } if self.n_lost_proposals > 0 => {
                self.n_lost_proposals -= 1;
                let result = Err(Fault::new(ErrorCode::TooManyRequests, "busy"));
                self.inputs.push(Input::Proposed { op, result });
            }
            Effect::Propose { op, change } => {
                self.n_entries += 1;
                let identity = Follow::identity_of(&change.deployment);
                let command = Command::ChangeFollowedTag { change: Box::new(change) };
                let result = self.send(identity.as_str(), command);
                self.inputs.push(Input::Proposed { op, result });
            }
            Effect::PublishChecks(_) => {}
        }
    }

    fn look_up(&mut self, op: OpId, lookup: &TagLookup) {
        self.note(&format!("asks for {} as {}", lookup.reference, lookup.deployment));
        let result =
            self.tags[&lookup.reference].clone().map_err(|reason| match self.retry_after_ms {
                Some(delay) => registry_error(&reason).with("retry_after_ms", delay),
                None => registry_error(&reason),
            });
        let result = result.map(|digest| self.inspect(lookup, digest));
        let queue = self.delayed.get_mut(&lookup.reference).unwrap_or(&mut self.inputs);
        queue.push(Input::LookedUp { op, result });
    }

    fn inspect(&self, lookup: &TagLookup, digest: String) -> FoundTag {
        let mut found = FoundTag { digest, ..FoundTag::default() };
        for known in lookup.candidates(&self.state, &found.digest) {
            let is_equal =
                |arch: &str| image_in(&known.digest, arch) == image_in(&found.digest, arch);
            if known.platforms.keys().all(|platform| is_equal(&platform.arch)) {
                found.equal_digests.entry(known.deployment).or_insert(known.digest);
            }
        }
        let unread = lookup.unread_digests(&self.state, &found);
        FoundTag { layouts: unread.into_iter().map(with_layout).collect(), ..found }
    }

    /// A long-running service fails if its digest begins with `bad`.
    fn converge(&mut self, instance: &Instance) {
        let digest = &instance.image.digest;
        if instance.desired == Desired::Run && self.limited_digest.as_ref() == Some(digest) {
            return self.fail_pull(instance);
        }
        let wanted = match instance.desired {
            Desired::Stop => InstanceState::Stopped,
            Desired::Run if self.state.job_of(instance).is_some() => InstanceState::Completed,
            Desired::Run if digest.starts_with("bad") => InstanceState::Failed,
            Desired::Run => InstanceState::Running,
        };
        if instance.status.state == wanted {
            return;
        }
        if wanted != InstanceState::Stopped {
            self.note(&format!("{} starts with {digest}", instance.id.replica));
        }
        let instances = vec![fixtures::instance_report(instance.id.clone(), wanted, self.time())];
        let report =
            Command::Report { node: instance.node.clone(), instances, volumes: Vec::new() };
        self.send("system", report).unwrap();
    }

    fn fail_pull(&mut self, instance: &Instance) {
        if instance.status.fault.is_some() {
            return;
        }
        let mut failed =
            fixtures::instance_report(instance.id.clone(), InstanceState::Pending, self.time());
        failed.fault = Some(registry_error("rate_limited"));
        let node = instance.node.clone();
        let report = Command::Report { node, instances: vec![failed], volumes: Vec::new() };
        self.send("system", report).unwrap();
    }
}

fn registry_error(reason: &str) -> Fault {
    Fault::new(ErrorCode::ImagePullFailed, format!("{reason} error")).with("reason", reason)
}

/// The index with the digest `v1,v2` has the image `v2` for `arm64`, and `v1` for all others.
fn image_in<'a>(digest: &'a str, arch: &str) -> &'a str {
    let (usual, arm) = digest.split_once(',').unwrap_or((digest, digest));
    if arch == "arm64" { arm } else { usual }
}

/// The image with the digest `v2+/data/db` has that `VOLUME`.
fn with_layout(digest: String) -> (String, ImageLayout) {
    let volumes = digest.split('+').skip(1).map(str::to_owned).collect();
    (digest, ImageLayout { volumes, ..ImageLayout::default() })
}

/// Plays nodes whose backups before new code take no time.
fn store_deploy_backups(state: &mut State) {
    let before = state.clone();
    let time = before.cluster_time();
    for node in before.nodes.keys() {
        for (name, code) in before.pending_deploy_backups(node) {
            let outcome = DeployBackup::Stored { id: String::new(), time, omissions: Vec::new() };
            let deployment = name.clone();
            let report = DataReport::DeployBackup { deployment, request: code.request, outcome };
            let command = data::report(node, report);
            let index = state.applied_index + 1;
            let envelope = fixtures::envelope(index.into(), time.0, "system", command);
            jaco_state::apply(state, index, &envelope);
        }
    }
}
