//! Plays the scripts in `tests/testdata` on a [`Mover`]. Each command prints the step that follows.

use crate::samples::{movement, state_with};
use jaco_fixtures::golden;
use jaco_kit_core::Mono;
use jaco_model::entity::{DataOperation, DataPhase, DataWork, MoveEstimate, MoveWork};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_state::State;
use jaco_volumes_core::{MoveStep, Mover};
use jaco_wire::agent::{PassKind, PassResult};
use std::time::Duration;

struct Script {
    operation: DataOperation,
    mover: Mover,
    now: Mono,
}

impl Script {
    /// Each block begins with a new daemon, and a move that is `filling`.
    fn play(commands: &[&str]) -> String {
        let operation = movement(1, "db", DataPhase::Filling);
        let mut script = Script { operation, mover: Mover::new(1), now: Mono(0) };
        let mut output = String::new();
        for command in commands {
            let result = script.run(&Vec::from_iter(command.split(' ')));
            let result = result.unwrap_or_else(|| script.next_step());
            output += &format!("{command:<24}{result}\n");
        }
        output
    }

    /// Returns the result of a command that has another one than the next step.
    fn run(&mut self, words: &[&str]) -> Option<String> {
        match words {
            ["phase", name] => self.operation.phase = phase(name),
            ["limit", time] => self.work().options.max_downtime = seconds(time).into(),
            ["reported"] => {
                self.work().estimate = Some(MoveEstimate { size: 0, downtime: Millis(0) });
            }
            ["unreported"] => self.work().estimate = None,
            ["restart"] => self.mover = Mover::new(1),
            ["connected", stop_time] => self.mover.connected(seconds(stop_time).into()),
            ["progressed"] => self.mover.progressed(),
            ["wait", time] => self.now = self.now.plus(seconds(time)),
            ["live", time] => self.pass(PassKind::Live, seconds(time)),
            ["point", time] => self.pass(PassKind::Point, seconds(time)),
            ["fail", code] => return Some(self.fail(code)),
            other => panic!("unknown command {other:?}"),
        }
        None
    }

    fn pass(&mut self, kind: PassKind, took: Duration) {
        self.now = self.now.plus(took);
        let pass = PassResult { kind, size: 1_000, read: 0, changed: 0, took: took.into() };
        self.mover.passed(pass, self.now);
    }

    fn fail(&mut self, code: &str) -> String {
        let code = ErrorCode::ALL.iter().find(|known| known.as_str() == code).expect("a code");
        let state = self.state();
        match self.mover.failed(&state, Fault::new(*code, "why"), self.now) {
            Ok(delay) => format!("try again in {delay:?}"),
            Err(fault) => format!("give up: {}: {}", fault.code, fault.message),
        }
    }

    fn next_step(&self) -> String {
        match self.mover.next(&self.state(), self.now) {
            MoveStep::ReportClose(estimate) => format!("ReportClose {}", estimate.downtime),
            MoveStep::Wait(Some(until)) => format!("Wait {:?}", until.since(self.now)),
            other => format!("{other:?}"),
        }
    }

    fn work(&mut self) -> &mut MoveWork {
        let DataWork::Move(work) = &mut self.operation.work else { panic!("it is a move") };
        work
    }

    fn state(&self) -> State {
        state_with(std::slice::from_ref(&self.operation))
    }
}

fn phase(name: &str) -> DataPhase {
    use DataPhase::{Failed, Filling, Finishing, Stopping, Switched, Waiting};
    let phases = [Waiting, Filling, Stopping, Finishing, Switched, Failed];
    phases.into_iter().find(|phase| phase.as_str() == name).expect("a phase")
}

fn seconds(text: &str) -> Duration {
    Duration::from_secs(text.parse().expect("seconds"))
}

#[test]
fn scripts() {
    golden::check_scripts("tests/testdata", |script| golden::play(script, Script::play));
}
