//! Test fixture: one node with a state, the core, the driver and a challenge server.

use crate::mock_ca::MockCa;
use crate::node::{Providers, deployment, init, serve};
use crate::pebble::Pebble;
use jaco_acme::{AcmeDriver, Config};
use jaco_acme_core::{AcmeCore, Call, CallFailure, CallResponse, Effect, Input, Settings};
use jaco_dns_providers::Resolvers;
use jaco_kit::Clock;
use jaco_kit_core::{Core, Mono, Now, OpId, Wall};
use jaco_model::command::{AcmeChange, Command};
use jaco_model::spec::Challenge;
use jaco_model::{NodeId, WallMs};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Long enough for a busy machine on which 90 % of requests fail with `badNonce`.
const TIMEOUT: Duration = Duration::from_mins(10);

type Outcome = (u64, OpId, Result<CallResponse, CallFailure>);

pub(crate) struct World {
    clock: Clock,
    state: State,
    served_state: Arc<Mutex<State>>,
    settings: Settings,
    config: Config,
    core: AcmeCore,
    driver: AcmeDriver,
    /// Number of the current leader. Results for earlier leaders are dropped.
    leader: u64,
    sender: Sender<Outcome>,
    outcomes: Receiver<Outcome>,
    /// URLs of all orders that the CA has returned.
    orders: BTreeSet<String>,
    /// Kinds of calls during which the leader crashes, once each.
    pending_crashes: BTreeSet<&'static str>,
    max_concurrent_orders: usize,
    mute: Arc<Mutex<bool>>,
    /// Milliseconds skipped so far; `None` if the world runs in real time.
    ahead: Option<Arc<AtomicU64>>,
    /// Do not skip time during an order, because the CA runs in real time.
    orders_in_real_time: bool,
    in_flight: BTreeMap<OpId, &'static str>,
    /// Steps that were proposed.
    changes: Vec<AcmeChange>,
    /// The time and kind of each call.
    calls: Vec<(WallMs, &'static str)>,
}

impl World {
    pub(crate) fn new(pebble: &Pebble, domains: &[&str]) -> World {
        let routes: Vec<_> = domains.iter().map(|domain| (*domain, Challenge::Http)).collect();
        World::with(pebble, &routes, BTreeMap::new())
    }

    /// Creates a world with a challenge type per domain and configured DNS providers.
    pub(crate) fn with(
        pebble: &Pebble,
        routes: &[(&str, Challenge)],
        providers: Providers,
    ) -> World {
        let resolvers = Resolvers::Listed(vec![pebble.names().server()]);
        let config = Config { resolvers, providers, ..Config::new(Clock::new()) };
        World::configured(pebble, config, routes)
    }

    /// Creates a world with a custom driver configuration, except that it trusts Pebble's root.
    pub(crate) fn configured(
        pebble: &Pebble,
        config: Config,
        routes: &[(&str, Challenge)],
    ) -> World {
        let config = Config { roots: Some(pebble.roots()), ..config };
        let world = World::at(pebble.directory(), config, routes, &Providers::new());
        serve(pebble.http(), world.served_state.clone(), world.mute.clone());
        world
    }

    /// Creates a world whose deployment defines the DNS providers.
    pub(crate) fn with_deployment_providers(
        pebble: &Pebble,
        routes: &[(&str, Challenge)],
        own: &Providers,
    ) -> World {
        let resolvers = Resolvers::Listed(vec![pebble.names().server()]);
        let config = Config { roots: Some(pebble.roots()), resolvers, ..Config::new(Clock::new()) };
        World::at(pebble.directory(), config, routes, own)
    }

    /// Skips all further waits between orders. The skipped time is hidden from the clock skew
    /// check.
    pub(crate) fn skip_time(&mut self) {
        self.ahead = Some(Arc::default());
        self.orders_in_real_time = true;
    }

    /// Creates a world that uses the mock CA and skips all waits.
    pub(crate) fn with_mock_ca(ca: &MockCa, domains: &[&str]) -> World {
        let routes: Vec<_> = domains.iter().map(|domain| (*domain, Challenge::Http)).collect();
        let config = Config {
            roots: Some(ca.roots()),
            resolvers: Resolvers::Listed(vec![ca.names().server()]),
            ..Config::new(Clock::new())
        };
        let mut world = World::at(ca.directory(), config, &routes, &Providers::new());
        world.ahead = Some(ca.ahead());
        world
    }

    fn at(
        directory: String,
        config: Config,
        routes: &[(&str, Challenge)],
        own: &Providers,
    ) -> World {
        let settings = Settings {
            me: NodeId::from("n1"),
            enabled: true,
            directory,
            contact: "ops@example.test".to_owned(),
            skip_staging: false,
            has_binding: false,
            providers: waits(&config),
            seed: 1,
        };
        let (sender, outcomes) = channel();
        let served_state = Arc::new(Mutex::new(State::default()));
        let mute = Arc::new(Mutex::new(false));
        let mut world = World {
            clock: Clock::new(),
            state: State::default(),
            served_state,
            core: AcmeCore::new(settings.clone()),
            driver: driver(&config, 0, &sender),
            settings,
            config,
            leader: 0,
            sender,
            outcomes,
            orders: BTreeSet::new(),
            pending_crashes: BTreeSet::new(),
            max_concurrent_orders: 0,
            mute,
            ahead: None,
            orders_in_real_time: false,
            in_flight: BTreeMap::new(),
            changes: Vec::new(),
            calls: Vec::new(),
        };
        world.command(init()).unwrap();
        world.command(deployment(routes, own)).unwrap();
        world
    }

    pub(crate) fn run(&mut self, leaders_die: bool) {
        let is_done = |state: &State| {
            let domains = jaco_state::acme_domains(state);
            let is_issued = |domain: &String| {
                state.certificates.get(domain).is_some_and(|stored| stored.issued.is_some())
            };
            domains.keys().all(is_issued)
        };
        self.run_until(leaders_die, is_done);
    }

    /// Asserts that a new leader has nothing to do except ARI polls.
    pub(crate) fn assert_idle(&mut self) {
        let mut effects = self.start_new_leader();
        let is_ari_poll =
            |effect: &Effect| matches!(effect, Effect::Call { call: Call::RenewalInfo { .. }, .. });
        effects.retain(|effect| !is_ari_poll(effect));
        assert_eq!(effects, Vec::new(), "nothing is left to do");
    }

    pub(crate) fn run_until(&mut self, leaders_die: bool, is_done: impl Fn(&State) -> bool) {
        let end = self.clock.mono().plus(TIMEOUT);
        let mut effects: VecDeque<Effect> = self.start_new_leader().into();
        while !is_done(&self.state) {
            assert!(
                self.clock.mono() < end,
                "still {:#?}",
                jaco_reports::certificates(&self.state)
            );
            match effects.pop_front() {
                Some(Effect::Call { op, at, call }) => {
                    self.calls.push((WallMs(self.now().wall.0), name(&call)));
                    self.in_flight.insert(op, name(&call));
                    let behind = if self.orders_in_real_time { self.ahead() } else { 0 };
                    self.driver.start_call(op, WallMs(at.0 - behind), call);
                }
                Some(Effect::Propose { op, step }) => {
                    self.changes.push(step.change.clone());
                    let result = self.command(Command::Acme(Box::new(step)));
                    self.max_concurrent_orders =
                        self.max_concurrent_orders.max(self.state.acme_orders.len());
                    if leaders_die {
                        effects = self.start_new_leader().into();
                        continue;
                    }
                    effects.extend(self.step(Input::Proposed { op, result }));
                    let state = Arc::new(self.state.clone());
                    effects.extend(self.step(Input::StateChanged(state)));
                }
                None => effects.extend(self.wait()),
            }
        }
    }

    fn wait(&mut self) -> Vec<Effect> {
        let now = self.now();
        let wait = self.core.deadline().map_or(TIMEOUT, |at| at.since(now.mono));
        let is_waited_for = self.orders_in_real_time && !self.state.acme_orders.is_empty();
        let can_skip = self.in_flight.is_empty() && !is_waited_for;
        if can_skip && let Some(ahead) = &self.ahead {
            ahead.fetch_add(u64::try_from(wait.as_millis()).unwrap(), Ordering::SeqCst);
            return self.core.wake(self.now());
        }
        match self.outcomes.recv_timeout(wait.min(Duration::from_secs(1))) {
            Ok((leader, op, result)) if leader == self.leader => {
                if let Ok(CallResponse::Order { url }) = &result {
                    self.orders.insert(url.clone());
                }
                let call = self.in_flight.remove(&op);
                if call.is_some_and(|call| self.pending_crashes.remove(call)) {
                    return self.start_new_leader();
                }
                self.step(Input::CallFinished { op, result })
            }
            Ok(_) | Err(RecvTimeoutError::Disconnected) => Vec::new(),
            Err(RecvTimeoutError::Timeout) => {
                let now = self.now();
                let is_due = self.core.deadline().is_some_and(|at| at <= now.mono);
                if is_due { self.core.wake(now) } else { Vec::new() }
            }
        }
    }

    /// Returns both clocks, including the skipped time.
    pub(crate) fn now(&self) -> Now {
        let ahead = self.ahead();
        let now = self.clock.now();
        Now { mono: Mono(now.mono.0 + ahead), wall: Wall(now.wall.0 + ahead) }
    }

    fn ahead(&self) -> u64 {
        self.ahead.as_ref().map_or(0, |ahead| ahead.load(Ordering::SeqCst))
    }

    fn step(&mut self, input: Input) -> Vec<Effect> {
        self.core.step(self.now(), input)
    }

    /// Replaces the core and the driver. Only the state survives.
    fn start_new_leader(&mut self) -> Vec<Effect> {
        self.leader += 1;
        self.in_flight.clear();
        self.core = AcmeCore::new(self.settings.clone());
        self.driver = driver(&self.config, self.leader, &self.sender);
        let state = Arc::new(self.state.clone());
        let mut effects = self.step(Input::StateChanged(state));
        effects.extend(self.step(Input::Leadership(Some(self.leader))));
        effects
    }

    pub(crate) fn command(&mut self, command: Command) -> Result<(), jaco_model::Fault> {
        let index = self.state.applied_index + 1;
        let envelope = jaco_fixtures::envelope(index.into(), self.now().wall.0, "system", command);
        let applied = jaco_state::apply(&mut self.state, index, &envelope);
        self.state.check().unwrap();
        let read_back = State::from_sections(&self.state.to_sections()).unwrap();
        assert_eq!(read_back, self.state, "a snapshot holds everything");
        *self.served_state.lock().unwrap() = self.state.clone();
        applied.result.map(|_| ())
    }

    pub(crate) fn chain(&self, domain: &str) -> String {
        self.state.certificates[domain].issued.as_ref().unwrap().chain.clone()
    }

    pub(crate) fn audited(&self) -> Vec<String> {
        let lines = self.state.audit().map(|event| event.kind.to_string());
        lines.filter(|kind| kind.starts_with("certificate")).collect()
    }

    pub(crate) fn fail_challenges(&self) {
        *self.mute.lock().unwrap() = true;
    }

    pub(crate) fn state(&self) -> State {
        self.state.clone()
    }

    /// Rolls back to an earlier state.
    pub(crate) fn restore(&mut self, state: State) {
        self.state = state;
    }

    pub(crate) fn n_orders(&self) -> usize {
        self.orders.len()
    }

    /// Crashes the leader just before the next result of each of these kinds of calls.
    pub(crate) fn crash_during(&mut self, calls: &[&'static str]) {
        self.pending_crashes.extend(calls);
    }

    /// Returns the kinds of calls whose crash has not happened yet.
    pub(crate) fn pending_crashes(&self) -> &BTreeSet<&'static str> {
        &self.pending_crashes
    }

    /// Returns all proposed steps.
    pub(crate) fn changes(&self) -> &[AcmeChange] {
        &self.changes
    }

    /// Performs a call directly, bypassing the core.
    pub(crate) fn call_directly(&self, call: Call) -> Result<CallResponse, CallFailure> {
        let (sender, outcomes) = channel();
        let driver = driver(&self.config, 0, &sender);
        driver.start_call(OpId(1), WallMs(self.clock.wall().0), call);
        outcomes.recv_timeout(TIMEOUT).unwrap().2
    }

    pub(crate) fn max_concurrent_orders(&self) -> usize {
        self.max_concurrent_orders
    }

    /// Returns the time and kind of each call.
    pub(crate) fn calls(&self) -> &[(WallMs, &'static str)] {
        &self.calls
    }

    /// Returns the times of the calls of one kind.
    pub(crate) fn times(&self, call: &str) -> Vec<u64> {
        let found = self.calls.iter().filter(|(_, name)| *name == call);
        found.map(|(at, _)| at.0).collect()
    }

    pub(crate) fn n_leaders(&self) -> u64 {
        self.leader
    }
}

fn name(call: &Call) -> &'static str {
    match call {
        Call::NewAccount { .. } => "account",
        Call::Clock { .. } => "clock",
        Call::Preflight { .. } => "preflight",
        Call::CheckName { .. } => "check-name",
        Call::NewOrder { .. } => "new-order",
        Call::Challenge { .. } => "challenge",
        Call::Publish(_) => "publish",
        Call::Propagated(_) => "propagated",
        Call::Unpublish(_) => "unpublish",
        Call::StartValidation { .. } => "tell",
        Call::Poll { .. } => "poll",
        Call::NewKey => "key",
        Call::Finalize { .. } => "finalize",
        Call::RenewalInfo { .. } => "advice",
        Call::ChangeKey { .. } => "change-key",
        Call::Revoke { .. } => "revoke",
    }
}

/// Returns the propagation timeout of each provider.
fn waits(config: &Config) -> BTreeMap<String, Duration> {
    let providers = config.providers.iter();
    providers.map(|(name, (provider, _))| (name.clone(), provider.propagation.std())).collect()
}

fn driver(config: &Config, leader: u64, sender: &Sender<Outcome>) -> AcmeDriver {
    let sender = sender.clone();
    let deliver = move |op, result| drop(sender.send((leader, op, result)));
    AcmeDriver::spawn(config.clone(), deliver).unwrap()
}
