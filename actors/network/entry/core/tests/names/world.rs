//! The core of `n1` with a real state machine and a [`Zone`], driven by lines of text.
//!
//! The nodes are `n1` to `n3`, with the public addresses 192.0.2.1 to 192.0.2.3. The core gets no
//! network, so it neither reports nor takes an address.

use crate::zone::{Zone, show};
use jaco_entry_core::{Effect, EntryCore, Input, Leader, ProviderCall, RecordAction, Settings};
use jaco_fixtures as fixtures;
use jaco_kit_core::{Core, Mono, Now, OpId, Wall};
use jaco_model::command::{Command, EntryChange};
use jaco_model::entity::{AddressReport, AddressStatus, EntryHost, EntryReport, Node, NodeStatus};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs, level};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

pub(crate) struct World {
    pub(crate) state: State,
    pub(crate) zone: Zone,
    core: EntryCore,
    now: Mono,
    term: u64,
    inputs: VecDeque<Input>,
    /// The call that the provider has not answered yet.
    call: Option<(OpId, ProviderCall)>,
    is_provider_slow: bool,
    /// The node takes itself for the leader, but reaches no majority.
    is_cut_off: bool,
    output: String,
}

impl World {
    pub(crate) fn new() -> World {
        let mut world = World {
            state: State::default(),
            zone: Zone::default(),
            core: core_with(&["zone"]),
            now: Mono(0),
            term: 0,
            inputs: VecDeque::new(),
            call: None,
            is_provider_slow: false,
            is_cut_off: false,
            output: String::new(),
        };
        world.apply(fixtures::init("c1", fixtures::node("n1", "n1", 1), None)).unwrap();
        Arc::make_mut(world.state.cluster.as_mut().unwrap()).feature_level = level::FLOOR;
        for (id, raft_id) in [("n2", 2), ("n3", 3)] {
            world.state.nodes.insert(id.into(), Arc::new(fixtures::node(id, id, raft_id)));
        }
        world.run("lead");
        world
    }

    pub(crate) fn run(&mut self, line: &str) {
        let words = Vec::from_iter(line.split_whitespace());
        match words[..] {
            ["set", key, ref values @ ..] => self.set(key, &values.join(",")),
            ["report", node, ref public @ ..] => self.report(node, public, None),
            ["holds", node] => {
                self.report_address(node, AddressStatus::Held { interface: "eth0".to_owned() })
            }
            ["fails", node] => {
                self.report_address(node, AddressStatus::Failed { cause: "exit 1".to_owned() })
            }
            ["up", node] => self.set_status(node, NodeStatus::Ready),
            ["down", node] => self.set_status(node, NodeStatus::Down),
            ["lead"] => {
                self.term += 1;
                self.inputs.push_back(Input::LeaderChanged(Leader::Me(self.term)));
            }
            ["follow"] => self.inputs.push_back(Input::LeaderChanged(Leader::Other)),
            ["stalled", flag] => self.inputs.push_back(Input::Stalled(flag == "yes")),
            ["cut-off", flag] => self.is_cut_off = flag == "yes",
            ["new-leader", ref providers @ ..] => self.replace_core(providers),
            ["zone", name, ref records @ ..] => self.zone.put(name, records),
            ["refuse", name] => _ = self.zone.failing.insert(name.to_owned(), false),
            ["lose-answers", name] => _ = self.zone.failing.insert(name.to_owned(), true),
            ["mend"] => self.zone.failing.clear(),
            ["slow", flag] => self.is_provider_slow = flag == "yes",
            ["answer"] => self.answer(),
            ["wait", seconds] => self.wait(seconds.parse().unwrap()),
            _ => panic!("unknown command: {line}"),
        }
        self.inputs.push_front(Input::StateChanged(Arc::new(self.state.clone())));
        self.settle();
    }

    pub(crate) fn take_output(&mut self) -> String {
        std::mem::take(&mut self.output)
    }

    pub(crate) fn wall(&self) -> WallMs {
        WallMs(fixtures::START + self.now.0)
    }

    fn set(&mut self, key: &str, value: &str) {
        let set = BTreeMap::from([(format!("entry.{key}"), value.to_owned())]);
        self.apply(Command::ChangeSettings { set, remove: BTreeSet::new() }).unwrap();
        for node in ["n1", "n2", "n3"] {
            if self.state.entry_report(&node.into()).is_none() {
                self.report(node, &[&node.replace('n', "192.0.2.")], None);
            }
        }
    }

    fn report(&mut self, node: &str, public: &[&str], address: Option<AddressReport>) {
        let public = public.iter().map(|address| address.parse().unwrap()).collect();
        let host = EntryHost { public, has_command: true, ..EntryHost::default() };
        let report = EntryReport {
            host,
            has_proxy: true,
            serves_http: true,
            address,
            ..EntryReport::default()
        };
        self.apply(Command::ReportEntry { node: node.into(), report: Box::new(report) }).unwrap();
    }

    fn report_address(&mut self, node: &str, status: AddressStatus) {
        let address = self.state.entry_settings().and_then(|settings| settings.address);
        let report = address.map(|address| AddressReport { address, status });
        self.report(node, &[&node.replace('n', "192.0.2.")], report);
    }

    fn set_status(&mut self, node: &str, status: NodeStatus) {
        let id = NodeId::new(node);
        let node = Node { status, ..Node::clone(&self.state.nodes[&id]) };
        self.state.nodes.insert(id, Arc::new(node));
    }

    /// The last call of the old leader still arrives at the provider.
    fn replace_core(&mut self, providers: &[&str]) {
        if let Some((_, call)) = self.call.take() {
            drop(self.zone.answer(&call));
        }
        self.core = core_with(providers);
        self.run("lead");
    }

    fn apply(&mut self, command: Command) -> Result<(), Fault> {
        let index = self.state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), self.wall().0, "system", command);
        jaco_state::apply(&mut self.state, index, &envelope).result.map(drop)
    }

    fn clocks(&self) -> Now {
        Now { mono: self.now, wall: Wall(self.wall().0) }
    }

    fn wait(&mut self, seconds: u64) {
        let end = Mono(self.now.0 + seconds * 1_000);
        while let Some(deadline) = self.core.deadline()
            && deadline <= end
        {
            assert!(deadline > self.now, "the core spins");
            self.now = deadline;
            let effects = self.core.wake(self.clocks());
            self.perform(effects);
            self.settle();
        }
        self.now = end;
    }

    fn settle(&mut self) {
        for _ in 0..1_000 {
            if !self.is_provider_slow {
                self.answer();
            }
            let Some(input) = self.inputs.pop_front() else { return };
            let effects = self.core.step(self.clocks(), input);
            self.perform(effects);
        }
        panic!("the core does not come to rest: {}", self.output);
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Propose { op, command } => self.propose(op, *command),
                Effect::ConfirmState { op } => {
                    self.inputs
                        .push_back(Input::StateConfirmed { op, is_current: !self.is_cut_off });
                }
                Effect::CallProvider { op, call } => self.start(op, call),
                other => panic!("unexpected {other:?}"),
            }
        }
    }

    fn propose(&mut self, op: OpId, command: Command) {
        let Command::ChangeEntry { change } = &command else { panic!("unexpected {command:?}") };
        let line = describe(change);
        let result = if self.is_cut_off {
            Err(Fault::new(ErrorCode::NoLeader, "no majority"))
        } else {
            self.apply(command)
        };
        if let (Some(line), Ok(())) = (line, &result) {
            self.note(&line);
        }
        self.inputs.push_back(Input::StateChanged(Arc::new(self.state.clone())));
        self.inputs.push_back(Input::Proposed { op, result });
    }

    fn start(&mut self, op: OpId, call: ProviderCall) {
        assert!(matches!(self.core.leader(), Leader::Me(_)), "{call:?} by a follower");
        assert_eq!(self.call, None, "{call:?} overtakes a call");
        if let RecordAction::Change { from, to } = &call.action {
            assert!(!self.is_cut_off, "{call:?} without a majority");
            let published = &self.state.entry().unwrap().published;
            let is_recorded = to.difference(from).all(|address| published.contains(address));
            assert!(is_recorded, "{call:?} writes an address that the state lacks");
        }
        self.call = Some((op, call));
    }

    fn answer(&mut self) {
        let Some((op, call)) = self.call.take() else { return };
        let result = self.zone.answer(&call);
        let ProviderCall { name, action, .. } = call;
        let request = match action {
            RecordAction::Read => format!("read {name}"),
            RecordAction::Change { from, to } => {
                format!("change {name} from {} to {}", show(&from), show(&to))
            }
        };
        match &result {
            Ok(_) => self.note(&request),
            Err(error) => self.note(&format!("{request}: {error}")),
        }
        self.inputs.push_back(Input::ProviderAnswered { op, result });
    }

    fn note(&mut self, line: &str) {
        self.output.push_str(&format!("{}s {line}\n", self.now.0 / 1_000));
    }
}

fn core_with(providers: &[&str]) -> EntryCore {
    let dns_providers = providers.iter().map(|name| ((*name).to_owned(), true)).collect();
    EntryCore::new(NodeId::new("n1"), Settings { dns_providers, ..Settings::default() }, 7)
}

/// Returns `None` for the changes that another part of the core proposes.
fn describe(change: &EntryChange) -> Option<String> {
    let cause = |fault: &Fault| format!("{}: {}", fault.code, fault.message);
    Some(match change {
        EntryChange::Move { .. } | EntryChange::Expire { .. } => return None,
        EntryChange::Publish { addresses } => format!("state: publish {}", show(addresses)),
        EntryChange::Confirm { records, conflict: None } => {
            format!("state: confirm {}", show(&records.addresses))
        }
        EntryChange::Confirm { records, conflict: Some(fault) } => {
            format!("state: confirm {}, {}", show(&records.addresses), cause(fault))
        }
        EntryChange::Fail { fault } => format!("state: {}", cause(fault)),
    })
}
