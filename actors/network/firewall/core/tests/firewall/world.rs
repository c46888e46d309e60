//! Runs the core against a fake kernel with virtual time and injected failures.

use jaco_firewall_core::{
    Effect, FirewallCore, FirewallError, FirewallErrorKind, FlowFilter, Input, Options, Report,
    Ruleset, Settings, TableSnapshot, Written,
};
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_model::NodeId;

pub(crate) struct World {
    pub(crate) core: FirewallCore,
    pub(crate) now: u64,
    pub(crate) table: Option<Ruleset>,
    pub(crate) generation: u32,
    /// The kernel rejects all writes.
    pub(crate) rejects: bool,
    /// The kernel rejects element updates.
    pub(crate) rejects_elements: bool,
    /// The kernel adds a foreign part to every full write.
    pub(crate) corrupts: bool,
    /// Number of upcoming read-backs that fail with a conflict.
    pub(crate) torn: u32,
    /// Another process has changed the table since the last full write.
    pub(crate) is_damaged: bool,
    pub(crate) log: Vec<String>,
    pub(crate) reports: Vec<Report>,
    pub(crate) ended: Vec<FlowFilter>,
    results: Vec<Input>,
}

impl World {
    pub(crate) fn new() -> World {
        let me = NodeId::new("n-1");
        World {
            core: FirewallCore::new(me, Options::default(), Settings::default(), 7),
            now: 1,
            table: None,
            generation: 10,
            rejects: false,
            rejects_elements: false,
            corrupts: false,
            torn: 0,
            is_damaged: false,
            log: Vec::new(),
            reports: Vec::new(),
            ended: Vec::new(),
            results: Vec::new(),
        }
    }

    /// Delivers an input and completes all resulting operations.
    pub(crate) fn step(&mut self, input: Input) {
        let effects = self.core.step(self.clock(), input);
        self.execute(effects);
        self.settle();
    }

    fn settle(&mut self) {
        while !self.results.is_empty() {
            self.now += 1;
            let input = self.results.remove(0);
            let effects = self.core.step(self.clock(), input);
            self.execute(effects);
        }
    }

    /// Advances virtual time.
    pub(crate) fn run(&mut self, millis: u64) {
        let end = self.now + millis;
        let mut wakes = 0;
        while let Some(Mono(due)) = self.core.deadline().filter(|due| due.0 <= end) {
            wakes += 1;
            assert!(wakes < 10_000, "it spins");
            self.now = self.now.max(due).max(self.now);
            let effects = self.core.wake(self.clock());
            if effects.is_empty() && self.core.deadline() == Some(Mono(due)) {
                self.now += 1;
            }
            self.execute(effects);
            self.settle();
        }
        self.now = self.now.max(end);
    }

    /// Changes the table as another process would. Notifies the core if `is_noticed`.
    pub(crate) fn tamper(&mut self, is_noticed: bool, change: impl FnOnce(&mut Option<Ruleset>)) {
        change(&mut self.table);
        self.is_damaged = true;
        self.generation += 1;
        if is_noticed {
            self.step(Input::Drifted { by: Some("nft".to_owned()) });
        }
    }

    fn clock(&self) -> Now {
        Now { mono: Mono(self.now), wall: Wall(0) }
    }

    fn execute(&mut self, effects: Vec<Effect>) {
        self.core.check_invariants();
        let refused = || FirewallError {
            kind: FirewallErrorKind::Rejected,
            message: "no such file".to_owned(),
        };
        for effect in effects {
            match effect {
                Effect::Write { op, ruleset } => {
                    self.log.push(format!("{} write", self.now));
                    if !self.rejects {
                        self.is_damaged = false;
                        let mut table = (*ruleset).clone();
                        if self.corrupts {
                            table.foreign.insert("strange".to_owned());
                        }
                        self.table = Some(table);
                        self.generation += 1;
                    }
                    let written = Written { generation: self.generation };
                    let result = if self.rejects { Err(refused()) } else { Ok(written) };
                    self.results.push(Input::Written { op, result });
                }
                Effect::WriteElements { op, delta, generation } => {
                    self.log.push(format!("{} elements {}", self.now, delta.len()));
                    let result = if generation != self.generation {
                        let message = "stale".to_owned();
                        Err(FirewallError { kind: FirewallErrorKind::Conflict, message })
                    } else if let (false, Some(table)) =
                        (self.rejects || self.rejects_elements, &mut self.table)
                    {
                        delta.apply(table);
                        self.generation += 1;
                        Ok(Written { generation: self.generation })
                    } else {
                        Err(refused())
                    };
                    self.results.push(Input::Written { op, result });
                }
                Effect::ReadBack { op } => {
                    self.log.push(format!("{} read", self.now));
                    let found =
                        TableSnapshot { ruleset: self.table.clone(), generation: self.generation };
                    let message = "torn".to_owned();
                    let torn = FirewallError { kind: FirewallErrorKind::Conflict, message };
                    let is_torn = self.torn > 0;
                    self.torn = self.torn.saturating_sub(1);
                    let result = if is_torn { Err(torn) } else { Ok(found) };
                    self.results.push(Input::ReadBack { op, result });
                }
                Effect::EndFlows { op, flows } => {
                    self.ended.extend(flows);
                    self.results.push(Input::FlowsEnded { op, result: Ok(0) });
                }
                Effect::Report(report) => self.reports.push(report),
            }
        }
    }
}
