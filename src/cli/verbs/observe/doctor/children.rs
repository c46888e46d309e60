//! Checks the daemon's cores, tasks and threads.

use super::Check;
use jaco_endpoints::view::ChildView;

/// Returns a check for each child that has failed, or else one for all.
pub(super) fn checks(children: &[ChildView]) -> Vec<Check> {
    let failed: Vec<Check> = children.iter().filter_map(failure).collect();
    if !failed.is_empty() || children.is_empty() {
        return failed;
    }
    vec![Check::ok("children", "every part of the daemon is running")]
}

fn failure(child: &ChildView) -> Option<Check> {
    let ChildView { name, restarts, .. } = child;
    let cause = child.failure.as_ref()?;
    let hint = "this is a part of the daemon; `journalctl -u jaco` shows what led to its failure";
    Some(if child.running {
        Check::warn(
            "children",
            format!("{name} runs again (restarts: {restarts}) after: {cause}"),
            hint,
        )
    } else {
        Check::fail("children", format!("{name} is failing (restarts: {restarts}): {cause}"), hint)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_child_is_named_with_its_panic() {
        let raft = ChildView { name: "raft".to_owned(), running: true, ..ChildView::default() };
        let results = |running, failure: Option<&str>| {
            let (name, failure) = ("scheduler".to_owned(), failure.map(str::to_owned));
            let child = ChildView { name, running, failure, restarts: 3, ..ChildView::default() };
            let checks = checks(&[raft.clone(), child]).into_iter();
            checks.map(|check| format!("{:?}: {}", check.result, check.message)).collect::<Vec<_>>()
        };
        assert_eq!(results(true, None), ["Ok: every part of the daemon is running"]);
        assert_eq!(
            results(false, Some("no node")),
            ["Fail: scheduler is failing (restarts: 3): no node"]
        );
        assert_eq!(
            results(true, Some("no node")),
            ["Warn: scheduler runs again (restarts: 3) after: no node"]
        );
        assert!(checks(&[]).is_empty());
    }
}
