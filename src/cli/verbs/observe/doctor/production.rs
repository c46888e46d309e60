//! Asks the daemon whether the cluster is ready for production, and formats the answer.

use super::fit;
use crate::Failure;
use crate::connect::client::Client;
use crate::output::check::{Check, Grade};
use jaco_endpoints::GetAdvice;
use jaco_endpoints::view::{Advice, AdviceResult, AdviceTopic};
use serde::Serialize;

/// The answer to "is this ready for production?". It never changes the exit code.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct Production {
    /// True if no check has failed, and every topic was checked and has nothing to do.
    ready: bool,
    advice: Vec<Advice>,
}

/// Fetches the daemon's advice. Without an answer, no topic is checked.
pub(super) fn fetch(client: &Client) -> Vec<Advice> {
    client.call_once(GetAdvice {}).unwrap_or_else(|failure| unchecked(cause(&failure)))
}

pub(super) fn cause(failure: &Failure) -> &str {
    failure.fault().map_or("the request has failed", |fault| fault.message.as_str())
}

/// Returns "not checked" for each topic.
pub(super) fn unchecked(cause: &str) -> Vec<Advice> {
    let message = format!("The voters, alerts and backups are unknown: {cause}.");
    AdviceTopic::WORDS.iter().map(|topic| Advice::not_checked((*topic).into(), &message)).collect()
}

impl Production {
    pub(super) fn new(advice: Vec<Advice>, checks: &[Check]) -> Production {
        let is_fine = advice
            .iter()
            .all(|finding| matches!(finding.result, AdviceResult::Fine | AdviceResult::Notice));
        Production { ready: is_fine && !checks.iter().any(Check::has_failed), advice }
    }

    /// Formats the findings, those with a remedy first, and ends with the verdict.
    pub(super) fn text(&self, checks: &[Check], width: Option<usize>) -> String {
        let mut advice = Vec::from_iter(&self.advice);
        advice.sort_by_key(|finding| rank(&finding.result));
        // One cause can leave all topics unchecked.
        advice.dedup_by(|one, other| one.message == other.message);
        let mut text = String::new();
        for finding in advice {
            text.push_str(&paragraph(finding, width));
        }
        format!("{}\n\n{}", text.trim_end(), fit(self.verdict(checks), width))
    }

    /// The voters get a note only if there is one node.
    fn is_single_host(&self) -> bool {
        let mut of_voters = self.advice.iter().filter(|one| one.topic == AdviceTopic::Voters);
        of_voters.any(|finding| finding.result == AdviceResult::Notice)
    }

    /// Says the same as `ready`, and then what is left to look at.
    fn verdict(&self, checks: &[Check]) -> &'static str {
        let has_work = self.advice.iter().any(|finding| finding.result == AdviceResult::ToDo);
        if checks.iter().any(Check::has_failed) {
            "This is not ready for production. Begin with the checks that have failed."
        } else if has_work {
            "This cluster is not ready for production yet. The steps above get it there."
        } else if !self.ready {
            "It is not known whether this is ready for production, because not all was checked."
        } else if checks.iter().any(|check| check.result == Grade::Warn) {
            "The voters, alerts and backups are ready for production, but the warnings above need attention."
        } else if checks.iter().any(|check| check.result == Grade::NotChecked) {
            "The voters, alerts and backups are ready for production, but not every check was made."
        } else if self.is_single_host() {
            "This is as ready for production as a single host can be. The notes say what that leaves open."
        } else if self.advice.iter().any(|finding| finding.result == AdviceResult::Notice) {
            "The voters, alerts and backups are ready for production, with the gaps in the notes."
        } else {
            "The voters, alerts and backups of this cluster are ready for production."
        }
    }
}

fn rank(result: &AdviceResult) -> u8 {
    match result {
        AdviceResult::ToDo => 0,
        AdviceResult::NotChecked | AdviceResult::Other(_) => 1,
        AdviceResult::Notice => 2,
        AdviceResult::Fine => 3,
    }
}

/// Formats a finding. The lines of a step are never wrapped, so that they can be copied.
fn paragraph(advice: &Advice, width: Option<usize>) -> String {
    let label = match advice.result {
        AdviceResult::ToDo => "To do",
        AdviceResult::NotChecked | AdviceResult::Other(_) => "Not checked",
        AdviceResult::Notice => "Note",
        AdviceResult::Fine => "Fine",
    };
    let mut text = fit(&format!("{label}: {}", advice.message), width);
    for step in &advice.steps {
        text.push_str(&fit(&format!("  {}:", step.text), width));
        text.extend(step.lines.iter().map(|line| format!("      {line}\n")));
    }
    if !advice.steps.is_empty() {
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fine() -> Advice {
        Advice::fine(AdviceTopic::Voters, "It has three voters.")
    }

    fn last_line(advice: Vec<Advice>, checks: &[Check]) -> (bool, String) {
        let production = Production::new(advice, checks);
        let text = production.text(checks, None);
        (production.ready, text.lines().last().unwrap_or_default().to_owned())
    }

    #[test]
    fn work_comes_first_and_its_lines_stay_whole() {
        let alerts = Advice::to_do(AdviceTopic::Alerts, "There is no alert channel at all.")
            .step("Test it", ["jaco notify test a-channel-with-a-long-name"]);
        let expected = "\
To do: There is no alert channel
    at all.
  Test it:
      jaco notify test a-channel-with-a-long-name

Fine: It has three voters.

This cluster is not ready for
    production yet. The steps
    above get it there.
";
        assert_eq!(Production::new(vec![fine(), alerts], &[]).text(&[], Some(32)), expected);
    }

    #[test]
    fn only_a_cluster_with_all_topics_fine_and_no_failure_is_ready() {
        let ready = (
            true,
            "The voters, alerts and backups of this cluster are ready for production.".to_owned(),
        );
        assert_eq!(last_line(vec![fine()], &[Check::ok("disk", "room")]), ready);

        let (is_ready, line) = last_line(vec![Advice::notice(AdviceTopic::Entry, "None.")], &[]);
        assert!(is_ready && line.ends_with("the gaps in the notes."), "{line}");

        let (is_ready, line) = last_line(vec![Advice::notice(AdviceTopic::Voters, "One.")], &[]);
        assert!(is_ready && line.contains("as a single host can be"), "{line}");

        let (is_ready, line) = last_line(vec![fine()], &[Check::warn("disk", "low", "free")]);
        assert!(is_ready && line.ends_with("the warnings above need attention."), "{line}");

        let (is_ready, line) = last_line(vec![fine()], &[Check::fail("disk", "full", "free")]);
        assert!(!is_ready && line.contains("not ready"), "{line}");

        let newer = Advice { result: "doubtful".into(), ..fine() };
        for advice in [unchecked("too old"), vec![newer]] {
            let (is_ready, line) = last_line(advice, &[]);
            assert!(!is_ready && line.contains("not known"), "{line}");
        }
    }

    #[test]
    fn the_last_sentence_says_ready_exactly_if_the_json_does() {
        let advice = [
            fine(),
            Advice::notice(AdviceTopic::Voters, "One."),
            Advice::notice(AdviceTopic::Entry, "None."),
            Advice::to_do(AdviceTopic::Alerts, "None."),
            Advice::not_checked(AdviceTopic::Alerts, "Unknown."),
        ];
        let checks = [
            Check::ok("disk", "room"),
            Check::warn("disk", "low", "free"),
            Check::fail("disk", "full", "free"),
            Check::not_checked("disk", "unknown"),
        ];
        for finding in &advice {
            for check in checks.chunks(1) {
                let (is_ready, line) = last_line(vec![finding.clone()], check);
                let says_so = line.contains("ready for production")
                    && !line.contains("not ready")
                    && !line.contains("not known");
                assert_eq!(is_ready, says_so, "{line}");
            }
        }
    }

    #[test]
    fn one_cause_for_all_topics_is_printed_once() {
        let production = Production::new(unchecked("the daemon is too old"), &[]);
        assert_eq!(production.advice.len(), 9);
        assert_eq!(production.text(&[], None).matches("Not checked: ").count(), 1);
    }
}
