//! Builds an explanation as a chain of links. Each link is one check, and causes precede effects.

use jaco_model::{Fault, WallMs};
use jaco_views::{SubjectKind, WhyStep, WhyView};

/// An explanation under construction. Its first broken link becomes the summary, but a warning gives
/// way to a later failure.
#[derive(Debug)]
pub(crate) struct Chain {
    view: WhyView,
}

/// A failed check: a stable code for scripts, the finding, and a suggested fix.
pub(crate) struct BrokenLink {
    pub(crate) code: String,
    pub(crate) detail: String,
    /// The state of the instance, which precedes the detail in a chain, but not in a problem.
    pub(crate) label: Option<&'static str>,
    pub(crate) fix: String,
    /// True if nothing has failed, and the step needs only time.
    pub(crate) is_in_progress: bool,
    /// True if the failure stops no service.
    pub(crate) is_warning: bool,
}

impl BrokenLink {
    pub(crate) fn new(
        code: impl ToString,
        detail: impl Into<String>,
        fix: impl Into<String>,
    ) -> BrokenLink {
        let code = code.to_string();
        let detail = detail.into();
        let fix = fix.into();
        BrokenLink { code, detail, label: None, fix, is_in_progress: false, is_warning: false }
    }

    /// Creates a broken link from an error. The error's own hint takes precedence over `fix`.
    pub(crate) fn of(
        fault: &Fault,
        detail: impl Into<String>,
        fix: impl Into<String>,
    ) -> BrokenLink {
        let fix = fault.detail("hint").map_or_else(|| fix.into(), str::to_owned);
        BrokenLink::new(fault.code, detail, fix)
    }

    /// Marks a failure that stops no service, such as that of a backup.
    pub(crate) fn into_warning(self) -> BrokenLink {
        BrokenLink { is_warning: true, ..self }
    }

    fn is_waiting(&self) -> bool {
        self.is_in_progress
            || matches!(
                self.code.as_str(),
                "pending" | "pulling" | "starting" | "updating" | "draining"
            )
    }
}

/// The result of one check, with its description.
pub(crate) type Link = Result<String, BrokenLink>;

/// Returns the result of a failed check.
pub(crate) fn broken<T>(
    code: impl ToString,
    detail: impl Into<String>,
    fix: impl Into<String>,
) -> Result<T, BrokenLink> {
    Err(BrokenLink::new(code, detail, fix))
}

impl Chain {
    pub(crate) fn new(kind: SubjectKind, subject: String) -> Chain {
        Chain { view: WhyView { kind, subject, ok: true, ..WhyView::default() } }
    }

    /// Reopens an explanation.
    pub(crate) fn of(view: WhyView) -> Chain {
        Chain { view }
    }

    /// Reopens an explanation whose only problem is work in progress.
    pub(crate) fn of_waiting(view: &WhyView) -> Option<Chain> {
        view.is_waiting().then(|| Chain { view: view.clone() })
    }

    /// Adds a link and returns true if it is intact. `source` names the origin of the data.
    pub(crate) fn add(&mut self, step: &str, source: &str, link: Link) -> bool {
        self.add_since(step, source, None, link)
    }

    /// Like [`Chain::add`], with the time since which the finding has applied.
    pub(crate) fn add_since(
        &mut self,
        step: &str,
        source: &str,
        since: Option<WallMs>,
        link: Link,
    ) -> bool {
        let ok = link.is_ok();
        let warning = link.as_ref().is_err_and(|broken| broken.is_warning);
        let (code, detail) = match link {
            Ok(detail) => (None, detail),
            Err(broken) => {
                let label = broken.label.map(|label| format!("{label}: ")).unwrap_or_default();
                let detail = label + &broken.detail;
                let is_first_failure = !warning
                    && !broken.is_waiting()
                    && !self.view.chain.iter().any(WhyStep::is_broken);
                if self.view.ok || is_first_failure {
                    self.view.ok = false;
                    let verdict = verdict(&broken, source);
                    self.view.summary = format!("{verdict} {step}: {detail}");
                    self.view.headline = Some(format!("{verdict} {step}"));
                    self.view.finding = Some(broken.detail.clone());
                    self.view.waiting = Some(broken.is_waiting());
                    self.view.hint = Some(broken.fix).filter(|fix| !fix.is_empty());
                }
                (Some(broken.code), detail)
            }
        };
        // Zero means that the time was never recorded.
        let ts = since.filter(|at| at.0 > 0).map(|at| at.to_string());
        let step = step.to_owned();
        let source = source.to_owned();
        self.view.chain.push(WhyStep { step, ok, warning, ts, code, detail, source });
        ok
    }

    /// Makes the last link a warning if it is intact, but `has_gap`.
    pub(crate) fn warn_if(&mut self, has_gap: bool) {
        if let Some(last) = self.view.chain.last_mut()
            && last.ok
        {
            last.warning = has_gap;
        }
    }

    /// Adds a link that, if broken, replaces any earlier broken link as the summary.
    pub(crate) fn add_overriding(&mut self, step: &str, source: &str, link: Link) {
        if link.is_err() {
            self.view.ok = true;
        }
        self.add(step, source, link);
    }

    /// Adds a broken link. If it needs a user, it matters more than earlier ones that need only time.
    pub(crate) fn add_urgent(&mut self, step: &str, source: &str, link: BrokenLink) {
        if self.view.is_waiting() && !link.is_waiting() {
            self.add_overriding(step, source, Err(link));
        } else {
            self.add(step, source, Err(link));
        }
    }

    /// Adds a broken link that may be the cause of an earlier failure, and names it in the summary
    /// and first in the hint. Does nothing without such a failure, or if the chain has the step.
    pub(crate) fn add_suspect(&mut self, step: &str, source: &str, link: Link) {
        let has_step = self.view.chain.iter().any(|known| known.step == step && !known.ok);
        if self.view.ok || self.view.is_waiting() || has_step {
            return;
        }
        if let Err(BrokenLink { detail, fix, .. }) = &link {
            self.view.summary = format!("{}; {detail}", self.view.summary);
            self.view.headline = Some(self.view.summary.clone());
            self.view.finding = self.view.finding.take().map(|first| format!("{first}; {detail}"));
            let hints = [Some(fix.clone()), self.view.hint.take()];
            self.view.hint = Some(Vec::from_iter(hints.into_iter().flatten()).join("; "));
        }
        self.add(step, source, link);
    }

    /// Returns true if no link is broken so far.
    pub(crate) fn is_intact(&self) -> bool {
        self.view.ok
    }

    /// Returns true if a link that rests on the state alone is broken, and is more than a warning.
    pub(crate) fn has_fault_in_state(&self) -> bool {
        self.view.chain.iter().any(|step| step.source == "state" && step.is_broken())
    }

    /// Returns the explanation. `summary` is used only if no link is broken.
    pub(crate) fn end(mut self, summary: impl Into<String>) -> WhyView {
        if self.view.ok {
            self.view.summary = summary.into();
        }
        self.view
    }
}

/// Classifies a broken link as a policy denial, work in progress, a warning, unknown, or a failure.
/// Only the state defines policy; a node that drops traffic which the state allows has failed.
fn verdict(broken: &BrokenLink, source: &str) -> &'static str {
    match broken.code.as_str() {
        _ if broken.is_waiting() => "waiting at",
        _ if broken.is_warning => "needs attention at",
        "cross_scope" | "host" | "control" | "internal" if source == "state" => "denied at",
        "metadata" => "denied at",
        // The node's containers may still be running and reachable.
        "node_unreachable" => "unknown beyond",
        _ => "broken at",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_broken_link_is_the_answer() {
        let mut chain = Chain::new(SubjectKind::Path, "a to b".to_owned());
        assert!(chain.add("one", "state", Ok("fine".to_owned())));
        assert!(!chain.add("two", "state", Err(BrokenLink::new("x", "not so", "mend it"))));
        assert!(!chain.add("three", "n1", Err(BrokenLink::new("y", "nor this", "other"))));
        let view = chain.end("all is well");
        assert_eq!(view.summary, "broken at two: not so");
        assert_eq!(view.headline.as_deref(), Some("broken at two"));
        assert_eq!((view.finding.as_deref(), view.waiting), (Some("not so"), Some(false)));
        assert_eq!(view.hint.as_deref(), Some("mend it"));
        let codes: Vec<_> = view.chain.iter().map(|step| step.code.as_deref()).collect();
        assert_eq!(codes, [None, Some("x"), Some("y")]);
    }

    #[test]
    fn a_warning_hides_no_failure() {
        let mut chain = Chain::new(SubjectKind::Deployment, "shop".to_owned());
        chain.add("backups", "state", Err(BrokenLink::new("x", "late", "wait").into_warning()));
        chain.add("port", "nodes", broken("y", "taken", "free it"));
        assert_eq!(chain.end("").summary, "broken at port: taken");
    }
}
