//! The hosts `n0` to `n2` on one link. `n2` leads, and commands and packets take no time.

use crate::host::{Contact, Host};
use jaco_entry_core::{
    Binding, Effect, EntryCore, Input, LIFETIME, Leader, Mac, Packet, PacketKind,
};
use jaco_fixtures::{self as fixtures, START};
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_model::command::{Command, EntryChange};
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::{ErrorCode, Fault, level};
use jaco_state::State;
use std::net::IpAddr;
use std::sync::Arc;

pub(crate) const LEADER: usize = 2;
const STRANGER: Mac = Mac([2, 0, 0, 0, 0, 0xff]);

pub(crate) struct Lan {
    pub(crate) state: State,
    pub(crate) hosts: Vec<Host>,
    /// The address of a machine that is no node.
    pub(crate) stranger: Option<IpAddr>,
    /// The number of times that a host has added an address.
    pub(crate) n_additions: usize,
    now: Mono,
    doubles_tolerated_until: Mono,
    /// Each line with its first time and its repetitions.
    log: Vec<(Mono, String, u32)>,
}

impl Lan {
    pub(crate) fn new() -> Lan {
        let hosts = (0..3).map(Host::new).collect();
        let state = State::default();
        let mut lan = Lan {
            state,
            hosts,
            stranger: None,
            n_additions: 0,
            now: Mono(0),
            doubles_tolerated_until: Mono(0),
            log: Vec::new(),
        };
        lan.apply(fixtures::init("c1", fixtures::node("n0", "n0", 1), None)).unwrap();
        lan.set_level(level::FLOOR);
        for at in 0..3 {
            lan.set_status(at, NodeStatus::Ready);
            lan.start(at);
        }
        lan.wait(2_000);
        lan
    }

    pub(crate) fn set_level(&mut self, level: u32) {
        Arc::make_mut(self.state.cluster.as_mut().unwrap()).feature_level = level;
    }

    /// Starts a new daemon. Without a leader it gets no state.
    pub(crate) fn start(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let seed = self.now.0 + at as u64;
        host.core = Some(EntryCore::new(host.name.as_str().into(), host.settings.clone(), seed));
        host.inbox.clear();
        host.listened.clear();
        host.is_frozen = false;
        host.report_network();
        host.tell(Input::ProxyChanged(true));
        let contact = if host.contact == Contact::Whole { Contact::Whole } else { Contact::Lost };
        self.connect(at, contact);
    }

    pub(crate) fn connect(&mut self, at: usize, contact: Contact) {
        let host = &mut self.hosts[at];
        host.contact = contact;
        let leader = if at == LEADER { Leader::Me(1) } else { Leader::Other };
        let known = if contact == Contact::Lost { Leader::Unknown } else { leader };
        host.tell(Input::LeaderChanged(known));
        self.publish();
    }

    pub(crate) fn set_status(&mut self, at: usize, status: NodeStatus) {
        let name = &self.hosts[at].name;
        let node = Node { status, ..fixtures::node(name, name, at as u64 + 1) };
        self.state.nodes.insert(node.id.clone(), Arc::new(node));
        self.publish();
    }

    pub(crate) fn apply(&mut self, command: Command) -> Result<(), Fault> {
        let index = self.state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), START + self.now.0, "local", command);
        let applied = jaco_state::apply(&mut self.state, index, &envelope);
        self.publish();
        applied.result.map(drop)
    }

    fn publish(&mut self) {
        let state = Arc::new(self.state.clone());
        for host in self.hosts.iter_mut().filter(|host| host.contact == Contact::Whole) {
            host.tell(Input::StateChanged(state.clone()));
        }
    }

    pub(crate) fn wait(&mut self, millis: u64) {
        let end = Mono(self.now.0 + millis);
        loop {
            self.settle();
            if self.now == end {
                return;
            }
            let running = self.hosts.iter().filter(|host| !host.is_frozen);
            let deadlines = running.filter_map(|host| host.core.as_ref()?.deadline());
            let expiries = self.hosts.iter().flat_map(|host| host.assigned.values().copied());
            self.now = deadlines.chain(expiries).fold(end, Mono::min);
            for at in 0..self.hosts.len() {
                let now = self.now;
                let expired = self.hosts[at].assigned.extract_if(.., |_, until| *until <= now);
                for (address, _) in Vec::from_iter(expired) {
                    self.note(at, &format!("loses {address} to its lifetime"));
                    self.hosts[at].report_network();
                }
            }
        }
    }

    /// Runs the cores until none has an input or a deadline that is due. Timers come first, as they
    /// may in a daemon that thaws.
    fn settle(&mut self) {
        let now = Now { mono: self.now, wall: Wall(START + self.now.0) };
        for _ in 0..1_000 {
            let mut is_idle = true;
            for at in 0..self.hosts.len() {
                let host = &mut self.hosts[at];
                let (Some(core), false) = (&mut host.core, host.is_frozen) else { continue };
                let effects = if core.deadline().is_some_and(|deadline| deadline <= now.mono) {
                    core.wake(now)
                } else if let Some(input) = host.inbox.pop_front() {
                    core.step(now, input)
                } else {
                    continue;
                };
                is_idle = false;
                effects.into_iter().for_each(|effect| self.perform(at, effect));
            }
            if is_idle {
                return;
            }
        }
        panic!("the cores never rest");
    }

    fn perform(&mut self, at: usize, effect: Effect) {
        let has_contact = self.hosts[at].contact == Contact::Whole;
        let reply = match effect {
            Effect::Propose { op, command } if has_contact => {
                self.note_command(at, &command);
                Some(Input::Proposed { op, result: self.apply(*command) })
            }
            Effect::ConfirmState { op } if has_contact => {
                Some(Input::StateConfirmed { op, is_current: true })
            }
            Effect::Propose { op, .. } => {
                let fault = Fault::new(ErrorCode::NoLeader, "no leader");
                Some(Input::Proposed { op, result: Err(fault) })
            }
            // The request times out much later.
            Effect::ConfirmState { .. } => None,
            Effect::Listen(bindings) => {
                self.hosts[at].listened = bindings;
                None
            }
            Effect::Ask { op, binding, sender } => {
                let is_probe = binding.address.is_ipv4() && sender.is_none();
                Some(Input::Finished { op, result: self.ask(at, binding, is_probe) })
            }
            Effect::Assign { op, binding, announces, is_renewal } => {
                let result =
                    if is_renewal && !self.hosts[at].assigned.contains_key(&binding.address) {
                        Err("the address is gone".to_owned())
                    } else {
                        self.assign(at, binding, announces);
                        Ok(())
                    };
                self.hosts[at].tell(Input::Finished { op, result });
                return self.hosts[at].report_network();
            }
            Effect::Unassign(Binding { address, .. }) => {
                if self.hosts[at].assigned.remove(&address).is_some() {
                    self.note(at, &format!("drops {address}"));
                }
                return self.hosts[at].report_network();
            }
            Effect::RunCommand { op, command } => {
                assert!(has_contact, "a command runs on an old state");
                self.note(at, &format!("runs {}", command.join(" ")));
                self.hosts[at].command_result.clone().map(|result| Input::Finished { op, result })
            }
            Effect::Ping { op, .. } => {
                let is_answered = self.hosts[at].is_on_link() && !self.hosts[at].loses_pings;
                let result = if is_answered { Ok(()) } else { Err("no answer".to_owned()) };
                Some(Input::Finished { op, result })
            }
            Effect::Quiesce { op, .. } => {
                self.hosts[at].usage.map(|usage| Input::Quiesced { op, usage })
            }
            // The tests in `names` have a provider.
            Effect::CallProvider { .. } => None,
        };
        if let Some(reply) = reply {
            self.hosts[at].tell(reply);
        }
    }

    fn ask(&mut self, at: usize, binding: Binding, is_probe: bool) -> Result<(), String> {
        let address = binding.address;
        if !self.hosts[at].can_ask {
            return Err("cannot open a socket".to_owned());
        }
        self.note(at, &format!("{} {address}", if is_probe { "probes" } else { "asks for" }));
        if is_probe {
            self.broadcast(at, PacketKind::Probe, address);
        }
        for from in self.others_with(at, address) {
            self.receive(at, Packet { kind: PacketKind::Answer, address, from });
        }
        Ok(())
    }

    fn assign(&mut self, at: usize, Binding { address, .. }: Binding, announces: bool) {
        if self.hosts[at].assigned.insert(address, self.now.plus(LIFETIME)).is_none() {
            self.n_additions += 1;
            self.note(at, &format!("adds {address}"));
            let others = self.others_with(at, address);
            let is_exempt = !announces || self.now < self.doubles_tolerated_until;
            assert!(is_exempt || others.is_empty(), "{others:?} answer:\n{}", self.take_log());
        }
        if announces {
            self.broadcast(at, PacketKind::Answer, address);
        }
    }

    /// Lets hosts add an address for which another answers, for the time of one round of probes.
    pub(crate) fn tolerate_doubles(&mut self) {
        self.doubles_tolerated_until = Mono(self.now.0 + 301);
    }

    /// Returns the machines that would answer the host `at` for an address.
    fn others_with(&self, at: usize, address: IpAddr) -> Vec<Mac> {
        let me = &self.hosts[at];
        if !me.is_on_link() {
            return Vec::new();
        }
        let others = self.hosts.iter().filter(|host| host.mac != me.mac && host.is_on_link());
        let nodes = others.filter(|host| host.assigned.contains_key(&address));
        let stranger = (self.stranger == Some(address)).then_some(STRANGER);
        nodes.map(|host| host.mac).chain(stranger).collect()
    }

    /// The sender gets its packet too, as through a second interface on the link.
    fn broadcast(&mut self, sender: usize, kind: PacketKind, address: IpAddr) {
        let from = self.hosts[sender].mac;
        for at in 0..self.hosts.len() {
            if self.hosts[sender].is_on_link() && self.hosts[at].is_on_link() {
                self.receive(at, Packet { kind, address, from });
            }
        }
    }

    fn receive(&mut self, at: usize, packet: Packet) {
        if self.hosts[at].listened.iter().any(|binding| binding.address == packet.address) {
            self.hosts[at].tell(Input::Received(packet));
        }
    }

    /// Returns the hosts on the link that have an address of the entry.
    pub(crate) fn answering(&self) -> Vec<&str> {
        let hosts = self.hosts.iter().filter(|host| host.is_on_link() && !host.assigned.is_empty());
        hosts.map(|host| host.name.as_str()).collect()
    }

    fn note_command(&mut self, at: usize, command: &Command) {
        let line = match command {
            Command::ChangeEntry { change } => match change.as_ref() {
                EntryChange::Move { to: Some(to), reason, .. } => format!("names {to}: {reason}"),
                other => format!("proposes {other:?}"),
            },
            Command::ReportEntry { report, .. } => {
                let status = report.address.as_ref().map(|address| &address.status);
                let service = if report.is_serving() { "serving" } else { "not serving" };
                format!("reports {service}, {} links, {status:?}", report.host.links.len())
            }
            other => panic!("{other:?}"),
        };
        self.note(at, &line);
    }

    /// Logs an event. Requests that follow each other are counted.
    pub(crate) fn note(&mut self, at: usize, event: &str) {
        let line = format!("n{at} {event}");
        let is_request = |line: &str| line.contains(" probes ") || line.contains(" asks for ");
        let mut requests = self.log.iter_mut().rev().take_while(|(_, text, _)| is_request(text));
        match requests.find(|(_, text, _)| *text == line) {
            Some((_, _, count)) => *count += 1,
            None => self.log.push((self.now, line, 1)),
        }
    }

    pub(crate) fn take_log(&mut self) -> String {
        let mut text = String::new();
        for (Mono(at), line, count) in self.log.drain(..) {
            let times = if count > 1 { format!(", {count} times") } else { String::new() };
            text += &format!("{}.{:03} {line}{times}\n", at / 1_000, at % 1_000);
        }
        text
    }
}
