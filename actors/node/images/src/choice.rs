//! Chooses among the images that share a name, before and after a registry is queried.

use jaco_model::entity::{ImagePin, StoredImage};
use jaco_model::error::PullReason;
use jaco_model::image::is_under;
use jaco_model::spec::PullPolicy;
use jaco_model::view::EngineImage;
use jaco_model::{Fault, WallMs};
use jaco_runtime::{Lookup, ResolvedImage, pin_of};
use jaco_state::State;

/// The images that have one name.
#[derive(Clone, Copy, Default)]
pub(crate) struct Candidates<'a> {
    pub(crate) reference: &'a str,
    pub(crate) callers: Option<&'a EngineImage>,
    pub(crate) nodes: Option<&'a EngineImage>,
    pub(crate) stored: Option<&'a StoredImage>,
    /// The registry's image that the service runs, and the time of its first kept revision.
    pub(crate) running: Option<(&'a ImagePin, WallMs)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Choice<'a> {
    /// An engine's image that may be a build. For the containerd store, only the registry can tell.
    Build(&'a EngineImage),
    /// The stored image, because a user pushed it.
    Pushed(&'a StoredImage),
    /// The stored image, because the builds here are older.
    Newer(&'a StoredImage),
    /// The registry's image, with the copies that may stand in for it.
    Registry(Option<&'a EngineImage>, Option<&'a StoredImage>),
}

impl<'a> Candidates<'a> {
    pub(crate) fn choose(self) -> Choice<'a> {
        let mut builds = [self.callers, self.nodes]
            .into_iter()
            .flatten()
            .filter(|image| self.may_be_built(image));
        let has_build = builds.clone().next().is_some();
        let newest = builds.find(|build| {
            self.stored.is_none_or(|stored| !is_before(build, &stored.digest, stored.stored_at))
        });
        let runs = |image: &StoredImage| self.running.map(|(pin, _)| pin.digest == image.digest);
        match (newest, self.stored) {
            (_, Some(stored))
                if stored.pushed && newest.is_none_or(|build| build.id == stored.digest) =>
            {
                Choice::Pushed(stored)
            }
            (Some(build), _) => Choice::Build(build),
            (None, Some(stored)) if has_build && stored.local && self.running.is_none() => {
                Choice::Newer(stored)
            }
            // An old build does not stand in for the registry's image that has replaced it.
            (None, Some(stored)) if runs(stored) != Some(false) => {
                Choice::Registry(None, Some(stored))
            }
            (None, _) => Choice::Registry(
                self.nodes.filter(|image| pin_of(self.reference, image).digest != image.id),
                None,
            ),
        }
    }

    fn may_be_built(&self, image: &EngineImage) -> bool {
        let pin = pin_of(self.reference, image);
        let is_old_pull =
            self.running.is_some_and(|(running, since)| is_before(image, &running.digest, since));
        image.built || pin.local || pin.digest == image.id && !is_old_pull
    }
}

/// Returns true if `image` was tagged before the image with digest `other`.
fn is_before(image: &EngineImage, other: &str, named_at: WallMs) -> bool {
    !image.built && image.id != other && image.tagged_at.is_some_and(|at| at < named_at)
}

/// Returns [`Candidates::stored`]. The build of a confined token has no name, and counts only for the
/// service that runs it.
pub(crate) fn stored<'a>(state: &'a State, lookup: &Lookup) -> Option<&'a StoredImage> {
    let running = lookup.current.as_ref().and_then(|pin| state.images.get(&pin.digest));
    let unnamed =
        running.map(AsRef::as_ref).filter(|image: &&StoredImage| image.deployment.is_some());
    let named = state.image_by_reference(&lookup.reference);
    named.into_iter().chain(unnamed).max_by_key(|image| image.stored_at)
}

/// Returns [`Candidates::running`].
pub(crate) fn running<'a>(state: &State, lookup: &'a Lookup) -> Option<(&'a ImagePin, WallMs)> {
    let pin = lookup.current.as_ref()?;
    if pin.local || lookup.policy == PullPolicy::Never {
        return None;
    }
    let with_pin = state
        .revisions
        .values()
        .filter(|record| record.images.values().any(|pinned| pinned == pin));
    let since = with_pin.map(|record| record.applied_at).min()?;
    Some((pin, since))
}

/// Answers a failed look-up with the cluster's copy, unless the platform is the cause.
pub(crate) fn fall_back(
    reference: &str,
    fault: Fault,
    stored: Option<&StoredImage>,
) -> Result<ResolvedImage, Fault> {
    let hint = "check the name; a private image needs `docker login` or `jaco registry login`";
    match (fault.pull_reason(), stored) {
        (Some(PullReason::Auth), None) => Err(fault.with("hint", hint)),
        (Some(PullReason::NoPlatform), _) | (_, None) => Err(fault),
        (_, Some(image)) => {
            let warning = format!("{}; the cluster's copy is used", fault.message);
            Ok(from_store(reference, image, Some(warning)))
        }
    }
}

pub(crate) fn from_store(
    name: &str,
    image: &StoredImage,
    warning: Option<String>,
) -> ResolvedImage {
    let pin = ImagePin { local: image.local, ..ImagePin::registry(name, image.digest.clone()) };
    ResolvedImage { warning, ..pin.into() }
}

/// Returns true for Docker's official images. They count against Docker Hub's allowance, and unlike
/// with others the user cannot have pushed one a moment ago.
pub(crate) fn is_cacheable(lookup: &Lookup, found: &ResolvedImage) -> bool {
    let is_official = is_under(&lookup.reference, "docker.io/library");
    is_official && lookup.policy == PullPolicy::Missing && found.warning.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(id: &str, digest: Option<&str>, tagged_at: Option<u64>) -> EngineImage {
        let repo_digests = Vec::from_iter(digest.map(|digest| format!("app@{digest}")));
        EngineImage {
            id: id.to_owned(),
            repo_digests,
            tagged_at: tagged_at.map(WallMs),
            ..EngineImage::default()
        }
    }

    fn stored_at_5(local: bool, pushed: bool) -> StoredImage {
        let digest = "v2".to_owned();
        let arch = String::new();
        StoredImage {
            digest,
            local,
            references: [].into(),
            content: "".into(),
            size: 0,
            arch,
            pushed,
            stored_at: WallMs(5),
            deployment: None,
        }
    }

    #[test]
    fn the_build_that_was_named_last_wins() {
        let old = image("v1", None, Some(4));
        let new = image("v3", None, Some(6));
        let loaded = image("v4", None, None);
        let applied = stored_at_5(true, false);
        let pushed = stored_at_5(true, true);
        let choose = |callers, nodes, stored| {
            Candidates { reference: "app", callers, nodes, stored, running: None }.choose()
        };
        assert_eq!(choose(Some(&old), Some(&new), None), Choice::Build(&old));
        assert_eq!(choose(Some(&old), None, Some(&applied)), Choice::Newer(&applied));
        assert_eq!(choose(None, Some(&old), Some(&pushed)), Choice::Pushed(&pushed));
        assert_eq!(choose(Some(&old), Some(&new), Some(&pushed)), Choice::Build(&new));
        assert_eq!(choose(None, Some(&loaded), Some(&applied)), Choice::Build(&loaded));
        assert_eq!(choose(None, None, Some(&applied)), Choice::Registry(None, Some(&applied)));
    }

    #[test]
    fn a_cached_build_that_was_once_pushed_wins_over_all_others() {
        let built = EngineImage { built: true, ..image("id", Some("v1"), Some(4)) };
        let pin = ImagePin::registry("app", "v2");
        let pushed = stored_at_5(false, true);
        let candidates = Candidates {
            reference: "app",
            callers: Some(&built),
            nodes: None,
            stored: Some(&pushed),
            running: Some((&pin, WallMs(5))),
        };
        assert_eq!(candidates.choose(), Choice::Build(&built));
    }

    #[test]
    fn the_stored_copy_stands_in_for_a_registry_that_fails() {
        let copy = stored_at_5(false, false);
        for (reason, stored, digest, has_hint) in [
            ("network", Some(&copy), Some("v2"), false),
            ("auth", Some(&copy), Some("v2"), false),
            ("no_platform", Some(&copy), None, false),
            ("network", None, None, false),
            ("auth", None, None, true),
        ] {
            let fault =
                Fault::new(jaco_model::ErrorCode::ImagePullFailed, "no").with("reason", reason);
            let found = fall_back("app", fault, stored);
            assert_eq!(
                found.as_ref().ok().map(|found| found.pin.digest.as_str()),
                digest,
                "{reason}"
            );
            assert_eq!(
                found.is_err_and(|fault| fault.detail("hint").is_some()),
                has_hint,
                "{reason}"
            );
        }
    }

    #[test]
    fn only_a_clean_answer_for_an_official_image_is_cached() {
        for (reference, policy, warning, expected) in [
            ("nginx", PullPolicy::Missing, None, true),
            ("nginx", PullPolicy::Always, None, false),
            ("nginx", PullPolicy::Missing, Some("keeping v1".to_owned()), false),
            ("ann/app", PullPolicy::Missing, None, false),
        ] {
            let lookup = Lookup { reference: reference.to_owned(), policy, ..Lookup::default() };
            let found = ResolvedImage { warning, ..ImagePin::registry(reference, "v1").into() };
            assert_eq!(is_cacheable(&lookup, &found), expected, "{lookup:?}");
        }
    }

    #[test]
    fn an_old_pull_does_not_replace_the_running_image() {
        let pin = ImagePin::registry("app", "v2");
        let base = Candidates {
            reference: "app",
            running: Some((&pin, WallMs(5))),
            ..Candidates::default()
        };
        let old = image("v1", Some("v1"), Some(4));
        let new = image("v3", Some("v3"), Some(6));
        assert_eq!(
            Candidates { callers: Some(&old), nodes: Some(&old), ..base }.choose(),
            Choice::Registry(None, None)
        );
        assert_eq!(Candidates { callers: Some(&new), ..base }.choose(), Choice::Build(&new));
        let classic = image("id", Some("v1"), None);
        let kept = stored_at_5(false, false);
        assert_eq!(
            Candidates { nodes: Some(&classic), stored: Some(&kept), ..base }.choose(),
            Choice::Registry(None, Some(&kept))
        );
    }
}
