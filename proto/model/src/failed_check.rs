//! The sentence about a health check that does not pass, with and without the check's output.
//!
//! The stored errors of rollouts, runs and follows quote this sentence, also those of older releases.
//! Its form is therefore fixed: another one would let the output into alerts.

const VERB: &str = " fails";
const BEFORE_OUTPUT: &str = ": ";

/// Describes a check of this `kind`. The output is put on one line, and cannot send escape sequences
/// to a terminal.
pub fn describe(kind: &str, output: &str) -> String {
    match output.replace(char::is_control, " ").trim() {
        "" => format!("its {kind}{VERB}"),
        output => format!("its {kind}{VERB}{BEFORE_OUTPUT}{output}"),
    }
}

/// Returns `text` up to the output of the first check that it quotes.
pub fn before_output(text: &str) -> &str {
    match text.find(&format!("{VERB}{BEFORE_OUTPUT}")) {
        Some(at) => &text[..at + VERB.len()],
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_check_loses_its_output() {
        for output in ["", "secret", "secret\nlogin fails: secret"] {
            let quoted = format!("web: {}", describe("probe", output));
            assert_eq!(before_output(&quoted), "web: its probe fails");
        }
    }
}
