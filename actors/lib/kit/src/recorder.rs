//! Flight recorder: keeps the most recent inputs of a core for the report of its failure.

use jaco_kit_core::Mono;
use std::collections::VecDeque;

const CAPACITY: usize = 64;

/// Ring buffer of the kinds of the latest inputs, with their times.
#[derive(Debug, Default)]
pub(crate) struct Recorder(VecDeque<(Mono, String)>);

impl Recorder {
    /// Records inputs. Only the variant name is kept, because the fields may hold secrets.
    pub(crate) fn record(&mut self, at: Mono, inputs: &[impl AsRef<str>]) {
        for input in &inputs[inputs.len().saturating_sub(CAPACITY)..] {
            if self.0.len() == CAPACITY {
                self.0.pop_front();
            }
            self.0.push_back((at, input.as_ref().to_owned()));
        }
    }

    /// Empties the buffer and formats its content, oldest first.
    pub(crate) fn take(&mut self) -> String {
        let inputs = self.0.drain(..).map(|(at, kind)| format!("{kind} at {} ms", at.0));
        inputs.collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(strum::AsRefStr)]
    #[expect(dead_code, reason = "only its name is looked at")]
    enum Input {
        Deliver { secret: &'static str },
        Tick,
    }

    #[test]
    fn only_the_kind_of_an_input_is_kept() {
        let mut recorder = Recorder::default();
        recorder.record(Mono(5), &[Input::Deliver { secret: "hush" }]);
        recorder.record(Mono(7), &[Input::Tick]);
        assert_eq!(recorder.take(), "Deliver at 5 ms, Tick at 7 ms");
    }

    #[test]
    fn old_inputs_are_dropped() {
        let mut recorder = Recorder::default();
        (0..100).for_each(|at| recorder.record(Mono(at), &[Input::Tick]));
        let kept = recorder.take();
        assert!(kept.starts_with("Tick at 36 ms") && kept.ends_with("Tick at 99 ms"), "{kept}");
    }
}
