//! Keeps an installation from restarting a daemon into a cluster that is too old for it (ADR 0132).
//!
//! Such a cluster is raised to the floor as soon as the new daemons run, so no failed gate could
//! bring the old daemon back.

use super::process::version_of;
use jaco_endpoints::view::ClusterView;
use jaco_model::{Fault, level};
use std::path::Path;

/// Returns the version of the first of these binaries that is too old.
pub(super) fn find<'a>(binaries: impl IntoIterator<Item = &'a Path>) -> Option<String> {
    let mut versions = binaries.into_iter().filter_map(|binary| version_of(binary).ok());
    versions.find(|version| is_too_old(version))
}

/// Fails if a daemon of the last release has a member that the new daemon would refuse.
pub(super) fn check_members(view: &ClusterView) -> Result<(), Fault> {
    // A daemon of this version refuses that member already, and a restart makes nothing worse.
    if view.features.as_ref().is_some_and(|features| features.newest >= level::NEWEST) {
        return Ok(());
    }
    match view.nodes.iter().find(|node| is_too_old(&node.version)) {
        Some(node) => Err(level::too_old(&format!("node {}", node.hostname), &node.version)),
        None => Ok(()),
    }
}

/// Says what follows once the files of `version` have been replaced.
pub(super) fn next_steps(version: &str) -> String {
    format!(
        "{version} cannot run beside this version. Install it on every node with `--no-start`, then \
         run `systemctl restart jaco` on all together, or the others take this one for lost. There \
         is no way back to {version} after that"
    )
}

fn is_too_old(version: &str) -> bool {
    level::of_version(version) < level::FLOOR
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{FeatureView, NodeView};

    #[test]
    fn only_a_daemon_of_the_last_release_is_kept_for_an_old_member() {
        let check = |newest, version: &str| {
            let hostname = "b".to_owned();
            let node = NodeView { hostname, version: version.to_owned(), ..NodeView::default() };
            let features = FeatureView { level: 8, newest, waits_for: Vec::new(), rises_at: None };
            let features = Some(features);
            check_members(&ClusterView { nodes: vec![node], features, ..ClusterView::default() })
        };
        assert_eq!(check(level::FLOOR, "v0.8.0"), Err(level::too_old("node b", "v0.8.0")));
        assert_eq!(check(level::FLOOR, "v0.9.0"), Ok(()));
        assert_eq!(check(level::NEWEST, "v0.8.0"), Ok(()));
    }
}
