//! Test fixture: a state, a sequence of leaders and a mock CA.

use jaco_acme_core::{
    AcmeCore, Call, CallFailure, CallResponse, Effect, Input, NameCheck, PeerProgress, Settings,
};
use jaco_fixtures as fixtures;
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_model::command::{Command, KeyChangeOutcome};
use jaco_model::entity::{Certificate, IssuedCertificate, Node};
use jaco_model::spec::{
    Challenge, DeploymentSpec, DnsMethod, DnsProvider, RouteSpec, SecretText, TlsMode,
};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use jaco_fixtures::START;

pub(crate) const DOMAIN: &str = "a.example";
pub(crate) const WILDCARD: &str = "*.a.example";
pub(crate) const PROVIDER: &str = "zone";
pub(crate) const HOUR: u64 = 3_600_000;
pub(crate) const DAY: u64 = 24 * HOUR;
/// Duration of a call in milliseconds.
const ROUND_TRIP: u64 = 100;

pub(crate) type Outcome = Result<CallResponse, CallFailure>;

pub(crate) struct World {
    pub(crate) state: State,
    pub(crate) settings: Settings,
    core: AcmeCore,
    term: u64,
    progress: BTreeMap<NodeId, PeerProgress>,
    /// The index of the table that the leader's proxy has.
    pub(crate) proxy_index: u64,
    pub(crate) now: u64,
    /// All calls with their times.
    pub(crate) calls: Vec<(u64, Call)>,
    /// Indexes of the steps after which the leader crashes.
    pub(crate) crash_after_steps: BTreeSet<usize>,
    /// Indexes of the steps whose result is lost.
    pub(crate) lost_results: BTreeSet<usize>,
    /// Indexes of the calls during which the leader crashes.
    pub(crate) crash_during_calls: BTreeSet<usize>,
    pub(crate) n_steps: usize,
    /// Overrides the mock CA's response, given the call and the number of orders so far.
    pub(crate) override_response: fn(&Call, usize) -> Option<Outcome>,
    /// The CA's orders: the domain, and true once finalized.
    pub(crate) orders: Vec<(String, bool)>,
    /// The published TXT records.
    pub(crate) records: BTreeSet<(String, String)>,
    /// The ARI window of every certificate, in milliseconds since issuance.
    pub(crate) window: Option<(i64, i64)>,
    /// Certificate lifetime in milliseconds.
    pub(crate) lifetime: u64,
    /// The time of a repeated apply that changes nothing.
    pub(crate) applies_at: Option<u64>,
    /// Domains point to another server until this time.
    pub(crate) moved_at: u64,
    /// The leader's reachability probes can reach the cluster.
    pub(crate) is_reached: bool,
}

impl World {
    pub(crate) fn new(directory: &str, nodes: &[&str]) -> World {
        World::with(directory, nodes, &[(DOMAIN, Challenge::Http)])
    }

    /// Creates a world with one wildcard domain that uses DNS-01.
    pub(crate) fn with_dns01() -> World {
        let challenge = Challenge::Dns(PROVIDER.to_owned());
        World::with("https://ca.example/dir", &["n1"], &[(WILDCARD, challenge)])
    }

    /// Like `with_dns01`, but the deployment defines the provider.
    pub(crate) fn with_deployment_provider() -> World {
        let mut world = World::with_dns01();
        let challenge = Challenge::Dns(PROVIDER.to_owned());
        let Command::Apply(mut request) = deployment(&[(WILDCARD, challenge)]) else {
            return world;
        };
        let url = "https://dns.example/hook".to_owned();
        let headers_secret = Some("credentials".to_owned());
        let provider = DnsProvider::new(DnsMethod::Webhook { url, headers_secret });
        request.spec.acme_dns.insert(PROVIDER.to_owned(), provider);
        request.spec.secrets.insert("credentials".to_owned(), SecretText::new("hush"));
        world.command(Command::Apply(request)).unwrap();
        world
    }

    pub(crate) fn with(directory: &str, nodes: &[&str], routes: &[(&str, Challenge)]) -> World {
        let settings = Settings {
            me: NodeId::from("n1"),
            enabled: true,
            directory: directory.to_owned(),
            contact: "ops@example".to_owned(),
            skip_staging: false,
            has_binding: false,
            providers: BTreeMap::from([(PROVIDER.to_owned(), Duration::from_secs(120))]),
            seed: 7,
        };
        let mut world = World {
            state: State::default(),
            core: AcmeCore::new(settings.clone()),
            settings,
            term: 0,
            progress: BTreeMap::new(),
            proxy_index: u64::MAX,
            now: 0,
            calls: Vec::new(),
            crash_after_steps: BTreeSet::new(),
            lost_results: BTreeSet::new(),
            crash_during_calls: BTreeSet::new(),
            n_steps: 0,
            override_response: |_, _| None,
            orders: Vec::new(),
            records: BTreeSet::new(),
            window: None,
            lifetime: 90 * DAY,
            applies_at: None,
            moved_at: 0,
            is_reached: true,
        };
        world.command(init()).unwrap();
        world.command(deployment(routes)).unwrap();
        for id in &nodes[1..] {
            world.state.nodes.insert(NodeId::from(*id), Arc::new(node(id)));
        }
        world
    }

    pub(crate) fn progress(&mut self, progress: BTreeMap<NodeId, PeerProgress>) {
        self.progress = progress;
    }

    /// Starts a new leader and runs it for `millis`.
    pub(crate) fn run_for(&mut self, millis: u64) {
        let end = self.now + millis;
        let mut effects: VecDeque<Effect> = self.start_new_leader().into();
        loop {
            match effects.pop_front() {
                Some(Effect::Propose { op, step }) => {
                    let n = self.n_steps;
                    self.n_steps += 1;
                    let mut result = self.command(Command::Acme(Box::new(step)));
                    if self.crash_after_steps.contains(&n) {
                        effects = self.start_new_leader().into();
                        continue;
                    }
                    if self.lost_results.contains(&n) {
                        result = Err(Fault::new(ErrorCode::NoLeader, "result lost"));
                    }
                    effects.extend(self.step(Input::Proposed { op, result }));
                    let state = Arc::new(self.state.clone());
                    effects.extend(self.step(Input::StateChanged(state)));
                }
                Some(Effect::Call { op, call, .. }) => {
                    let n = self.calls.len();
                    let result = self.mock_ca(&call);
                    self.now += ROUND_TRIP;
                    if self.crash_during_calls.contains(&n) {
                        effects = self.start_new_leader().into();
                        continue;
                    }
                    effects.extend(self.step(Input::CallFinished { op, result }));
                }
                None => {
                    let Some(at) = self.core.deadline().filter(|at| at.0 <= end) else { break };
                    if let Some(apply) = self.applies_at.take_if(|apply| *apply <= at.0) {
                        self.now = self.now.max(apply);
                        self.command(deployment(&[(DOMAIN, Challenge::Http)])).unwrap();
                        let state = Arc::new(self.state.clone());
                        effects.extend(self.step(Input::StateChanged(state)));
                        continue;
                    }
                    self.now = self.now.max(at.0);
                    let now = self.clock();
                    effects.extend(self.core.wake(now));
                }
            }
        }
        self.now = self.now.max(end);
    }

    fn mock_ca(&mut self, call: &Call) -> Outcome {
        let n_orders = self.orders.len();
        self.calls.push((self.now, call.clone()));
        self.check(call);
        if let Some(answer) = (self.override_response)(call, n_orders) {
            if matches!(call, Call::NewOrder { .. }) {
                self.orders.push((String::new(), true));
            }
            return answer;
        }
        Ok(self.usual_response(call))
    }

    fn usual_response(&mut self, call: &Call) -> CallResponse {
        match call {
            Call::NewAccount { directory, .. } => CallResponse::Account {
                url: "account".to_owned(),
                credentials: SecretText::new(directory.clone()),
            },
            Call::NewOrder { domain, find_existing, .. } => {
                let is_open = |(of, is_done): &(String, bool)| of == domain && !is_done;
                let stored =
                    if *find_existing { self.orders.iter().position(is_open) } else { None };
                let n = stored.unwrap_or(self.orders.len());
                if stored.is_none() {
                    self.orders.push((domain.clone(), false));
                }
                CallResponse::Order { url: format!("order-{n}") }
            }
            Call::Challenge { order, dns, .. } => CallResponse::Challenge {
                url: "challenge".to_owned(),
                token: format!("token-of-{order}"),
                key_authorisation: "token.thumb".to_owned(),
                record: dns.then(|| format!("digest-of-{order}")),
            },
            Call::Publish(record) => {
                self.records.insert((record.name.clone(), record.value.clone()));
                CallResponse::Done
            }
            Call::Unpublish(record) => {
                self.records.remove(&(record.name.clone(), record.value.clone()));
                CallResponse::Done
            }
            Call::Propagated(record) => {
                let key = (record.name.clone(), record.value.clone());
                if self.records.contains(&key) {
                    CallResponse::Verified
                } else {
                    CallResponse::Waiting { retry_after: None, detail: "nothing".to_owned() }
                }
            }
            Call::StartValidation { .. } | Call::Clock { .. } | Call::Revoke { .. } => {
                CallResponse::Done
            }
            Call::Poll { .. } if self.now < self.moved_at => CallResponse::Invalid {
                kind: "unauthorized".to_owned(),
                detail: "another server answers".to_owned(),
            },
            Call::Poll { .. } | Call::Preflight { .. } => CallResponse::Verified,
            Call::CheckName { .. } => CallResponse::NameChecked(NameCheck::Clear {
                addresses: [Ipv4Addr::new(192, 0, 2, u8::from(self.now >= self.moved_at)).into()]
                    .into(),
                points_here: self.is_reached && self.now >= self.moved_at,
            }),
            Call::NewKey => CallResponse::Key(SecretText::new(self.now.to_string())),
            Call::Finalize { order, .. } => {
                let n: usize = order.trim_start_matches("order-").parse().unwrap();
                self.orders[n].1 = true;
                let not_before = WallMs(START + self.now);
                let not_after = WallMs(not_before.0 + self.lifetime);
                CallResponse::Certificate { chain: START.to_string(), not_before, not_after }
            }
            Call::RenewalInfo { .. } => self.renewal_info(),
            Call::ChangeKey { next_key, .. } => CallResponse::KeyChangeEnded {
                next_key: next_key.clone(),
                outcome: KeyChangeOutcome::Changed { credentials: next_key.clone() },
            },
        }
    }

    fn renewal_info(&self) -> CallResponse {
        let issued = self.state.certificates.values().filter_map(|stored| stored.issued.as_ref());
        let from = issued.map(|issued| issued.not_before.0).max().unwrap();
        let at = |offset: i64| WallMs(from.saturating_add_signed(offset));
        CallResponse::RenewalInfo {
            id: self.window.map(|_| format!("id-{from}")),
            window: self.window.map(|(start, end)| (at(start), at(end))),
            explanation: None,
            retry_after: None,
        }
    }

    /// Asserts that no order is sent during an account hold or clock skew, and that no stored
    /// certificate is revoked.
    fn check(&self, call: &Call) {
        if let Call::Revoke { key, .. } = call {
            let mut issued = self.state.certificates.values().flat_map(|stored| &stored.issued);
            assert!(issued.all(|issued| issued.key != *key), "a certificate in use is revoked");
        }
        let Call::NewOrder { account, .. } = call else { return };
        let now = START + self.now;
        for stored in self.state.acme_accounts.values() {
            let is_held = stored.held_until.is_some_and(|until| until.0 > now);
            assert!(stored.directory != account.directory || !is_held, "an account on hold");
        }
        for stored in self.state.acme_directories.values() {
            assert!(
                stored.directory != account.directory || stored.clock.is_none(),
                "a wrong clock"
            );
        }
    }

    fn clock(&self) -> Now {
        Now { mono: Mono(self.now), wall: Wall(START + self.now) }
    }

    fn step(&mut self, input: Input) -> Vec<Effect> {
        let now = self.clock();
        self.core.step(now, input)
    }

    fn start_new_leader(&mut self) -> Vec<Effect> {
        self.term += 1;
        self.core = AcmeCore::new(self.settings.clone());
        let state = Arc::new(self.state.clone());
        let mut effects = self.step(Input::StateChanged(state));
        effects.extend(self.step(Input::Progress(self.progress.clone())));
        effects.extend(self.step(Input::ProxyConfirmed(self.proxy_index)));
        effects.extend(self.step(Input::Leadership(Some(self.term))));
        effects
    }

    pub(crate) fn command(&mut self, command: Command) -> Result<(), Fault> {
        let index = self.state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), START + self.now, "system", command);
        let applied = jaco_state::apply(&mut self.state, index, &envelope);
        assert!(self.state.acme_orders.len() <= 10);
        // Nodes that were inserted without a command are missing from the state hash.
        if self.state.nodes.len() <= 1 {
            self.state.check().unwrap();
        }
        applied.result.map(|_| ())
    }

    pub(crate) fn issued(&self) -> Option<&IssuedCertificate> {
        self.stored()?.issued.as_ref()
    }

    /// Returns the certificate entry of the first domain.
    pub(crate) fn stored(&self) -> Option<&Certificate> {
        self.state.certificates.values().next().map(AsRef::as_ref)
    }

    pub(crate) fn audited(&self, kind: &str) -> usize {
        self.state.audit().filter(|event| event.kind.as_str() == kind).count()
    }

    pub(crate) fn order_times(&self) -> Vec<u64> {
        let is_order = |call: &Call| matches!(call, Call::NewOrder { .. });
        self.calls.iter().filter(|(_, call)| is_order(call)).map(|(at, _)| *at).collect()
    }

    pub(crate) fn ordered_at(&self) -> Vec<String> {
        let directory = |(_, call): &(u64, Call)| match call {
            Call::NewOrder { account, .. } => Some(account.directory.clone()),
            _ => None,
        };
        self.calls.iter().filter_map(directory).collect()
    }
}

fn node(id: &str) -> Node {
    fixtures::node(id, id, 1)
}

fn init() -> Command {
    fixtures::init("c0ffee", node("n1"), None)
}

pub(crate) fn deployment(routes: &[(&str, Challenge)]) -> Command {
    let route = |(domain, challenge): &(&str, Challenge)| RouteSpec {
        challenge: challenge.clone(),
        ..fixtures::route(domain, "", TlsMode::Auto)
    };
    let routes = routes.iter().map(route).collect();
    fixtures::apply(DeploymentSpec { routes, ..fixtures::deployment("shop", &[]) })
}
