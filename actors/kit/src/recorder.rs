//! Flight recorder: keeps the most recent inputs for the panic message.

use jaco_kit_core::Mono;
use std::collections::VecDeque;
use std::fmt::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};

/// Ring buffer of the latest inputs of all shells. Clones share the buffer.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    steps: Arc<Mutex<VecDeque<Step>>>,
}

#[derive(Debug)]
struct Step {
    at: Mono,
    actor: &'static str,
    kind: String,
}

impl Recorder {
    const CAPACITY: usize = 64;

    /// Records an input. Only the variant name is kept, because the fields may hold secrets.
    pub fn record(&self, at: Mono, actor: &'static str, input: &dyn fmt::Debug) {
        let mut kind = FirstWord(String::new());
        // The writer fails after the first word, which stops the formatting early.
        let _ = write!(kind, "{input:?}");
        let mut steps = self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        if steps.len() == Recorder::CAPACITY {
            steps.pop_front();
        }
        steps.push_back(Step { at, actor, kind: kind.0 });
    }

    /// Formats the recorded inputs, oldest first, one per line.
    pub fn tail(&self) -> String {
        let steps = self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        steps.iter().fold(String::new(), |mut text, Step { at, actor, kind }| {
            let _ = writeln!(text, "{:>10} ms  {actor:<10} {kind}", at.0);
            text
        })
    }
}

struct FirstWord(String);

impl Write for FirstWord {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_');
        self.0.push_str(&text[..end.unwrap_or(text.len())]);
        if end.is_some() { Err(fmt::Error) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    #[expect(dead_code, reason = "only its name is looked at")]
    enum Input {
        Deliver { secret: &'static str },
        Tick,
    }

    #[test]
    fn only_the_kind_of_an_input_is_kept() {
        let recorder = Recorder::default();
        recorder.record(Mono(5), "raft", &Input::Deliver { secret: "hush" });
        recorder.record(Mono(7), "runtime", &Input::Tick);
        let tail = recorder.tail();
        assert!(tail.contains("raft       Deliver\n"), "{tail}");
        assert!(tail.contains("runtime    Tick\n"), "{tail}");
        assert!(!tail.contains("hush"));
    }

    #[test]
    fn old_steps_are_dropped() {
        let recorder = Recorder::default();
        for at in 0..100 {
            recorder.record(Mono(at), "raft", &Input::Tick);
        }
        assert_eq!(recorder.tail().lines().count(), Recorder::CAPACITY);
    }
}
