//! Tags the builds that only an engine has, so that `docker image prune` spares them for a rollback.
//!
//! The next build takes an image's name, and a prune removes images without one. The tag is that of
//! a loaded image, and goes like it with the last revision that uses the image (ADR 0030).

use crate::{Images, failed};
use jaco_kit::Clock;
use jaco_model::{Fault, Millis};
use jaco_state::State;
use std::collections::BTreeMap;

/// The longest time between two checks. An image can lose its name without any change of the state.
const CHECK_INTERVAL: Millis = Millis::secs(60);
/// Bounds the work while the state changes often.
const PAUSE: Millis = Millis(250);

/// The ids of builds, each with true if it may be tagged while it still has its own name.
type Builds = BTreeMap<String, bool>;

impl Images {
    /// Tags and releases builds for as long as the daemon runs. No apply waits for it.
    pub async fn keep_builds(&self) {
        let mut states = self.cluster.states();
        let mut known = Builds::new();
        let mut next_check = 0;
        loop {
            tokio::time::sleep(PAUSE.std()).await;
            let state = states.borrow_and_update().clone();
            let builds = unstored_builds(&state);
            drop(state);
            if builds != known || Clock::since_boot() >= next_check {
                next_check = Clock::since_boot() + CHECK_INTERVAL.0;
                match self.update_tags(&known, &builds).await {
                    Ok(()) => known = builds,
                    Err(fault) => tracing::debug!(%fault, "cannot update the tags of builds yet"),
                }
            }
            // A change and the timeout both lead to the next check.
            let _ = tokio::time::timeout(CHECK_INTERVAL.std(), states.changed()).await;
        }
    }

    async fn update_tags(&self, known: &Builds, builds: &Builds) -> Result<(), Fault> {
        let mut outcome = Ok(());
        for (id, even_if_named) in builds {
            let tagged = self.engine().await?.keep_build(id, *even_if_named).await;
            // One image that fails must not leave the others without a tag.
            outcome = outcome.and(tagged.map_err(failed(id)));
        }
        if known.keys().any(|id| !builds.contains_key(id)) {
            self.prune_engine().await?;
        }
        outcome
    }
}

/// Returns the images of kept revisions that neither a registry nor the content store has.
///
/// A tag renews the time by which an apply chooses among the images of one name. So an image that
/// another one has superseded gets none until it has lost that name.
fn unstored_builds(state: &State) -> Builds {
    let mut builds = Builds::new();
    for record in state.revisions.values() {
        let current = state.current(&record.spec.name);
        let is_current = current.is_some_and(|current| current.number == record.number);
        // Releasing an image that the user names by its id would remove it.
        for pin in record.images.values().filter(|pin| pin.local && pin.reference != pin.digest) {
            let is_newest = is_current && state.image_by_reference(&pin.reference).is_none();
            for id in pin.digests().filter(|id| !state.images.contains_key(*id)) {
                *builds.entry(id.clone()).or_default() |= is_newest;
            }
        }
    }
    builds
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::command::Command;
    use jaco_model::level;

    #[test]
    fn the_builds_of_earlier_revisions_are_kept_and_pulled_images_are_not() {
        let mut node = fixtures::node("a", "a", 1);
        node.facts.version = level::first_version(level::NEWEST);
        let mut commands =
            vec![fixtures::init("c1", node, None), Command::raise_level(level::NEWEST)];
        for (digest, local) in [("old", true), ("pulled", false), ("new", true)] {
            let spec = fixtures::deployment("blog", &[fixtures::service("web", &[])]);
            let mut apply = fixtures::apply_request(spec);
            for pin in apply.images.values_mut() {
                digest.clone_into(&mut pin.digest);
                pin.local = local;
            }
            commands.push(Command::Apply(Box::new(apply)));
        }
        let mut state = State::default();
        for (command, index) in commands.into_iter().zip(1_u64..) {
            let envelope = fixtures::envelope(index.into(), fixtures::START, "local", command);
            jaco_state::apply(&mut state, index, &envelope).result.unwrap();
        }
        let expected = [("new".to_owned(), true), ("old".to_owned(), false)];
        assert_eq!(unstored_builds(&state), Builds::from(expected));
    }
}
