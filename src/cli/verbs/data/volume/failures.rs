//! [`Failures`]: the errors of a verb that acts on several data groups.

use crate::{Failure, Globals, Outcome};
use jaco_model::{ErrorCode, Fault};

/// The failures of single data groups. Each is printed at once, and the first gives the exit code.
#[derive(Default)]
pub(crate) struct Failures {
    printed: Vec<Fault>,
    exit_code: Option<u8>,
}

impl Failures {
    /// Prints a failure, unless another group had the same one.
    ///
    /// # Errors
    /// Returns the failure if it is an interrupt, which ends the whole command.
    pub(crate) fn add(&mut self, globals: &Globals, failure: Failure) -> Outcome {
        let is_interrupt = match &failure {
            Failure::Silent(code) => *code == ErrorCode::Canceled.exit_code(),
            Failure::Fault(body) => body.error.code == ErrorCode::Canceled,
        };
        if is_interrupt {
            return Err(failure);
        }
        if failure.fault().is_some_and(|fault| self.printed.contains(fault)) {
            return Ok(());
        }
        self.printed.extend(failure.fault().cloned());
        let exit_code = failure.print(globals.output);
        self.exit_code.get_or_insert(exit_code);
        Ok(())
    }

    pub(crate) fn into_outcome(self) -> Outcome {
        self.exit_code.map_or(Ok(()), |code| Err(Failure::Silent(code)))
    }
}

/// Acts on each item, also after a failure.
pub(super) fn for_each<T>(
    globals: &Globals,
    items: Vec<T>,
    mut act: impl FnMut(T) -> Outcome,
) -> Outcome {
    if items.len() == 1 {
        return items.into_iter().try_for_each(act);
    }
    let mut failures = Failures::default();
    for item in items {
        if let Err(failure) = act(item) {
            failures.add(globals, failure)?;
        }
    }
    failures.into_outcome()
}
