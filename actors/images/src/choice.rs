//! Chooses among the images that share a name, before any registry is queried.

use jaco_model::WallMs;
use jaco_model::entity::{ImagePin, StoredImage};
use jaco_model::view::EngineImage;
use jaco_runtime::pin_of;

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
        let mut builds =
            [self.callers, self.nodes].into_iter().flatten().filter(|it| self.may_be_built(it));
        let has_build = builds.clone().next().is_some();
        let newest = builds.find(|it| {
            self.stored.is_none_or(|stored| !is_before(it, &stored.digest, stored.stored_at))
        });
        let runs = |image: &StoredImage| self.running.map(|(pin, _)| pin.digest == image.digest);
        match (newest, self.stored) {
            (_, Some(stored))
                if stored.pushed && newest.is_none_or(|it| it.id == stored.digest) =>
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
                self.nodes.filter(|it| pin_of(self.reference, it).digest != it.id),
                None,
            ),
        }
    }

    fn may_be_built(&self, image: &EngineImage) -> bool {
        let pin = pin_of(self.reference, image);
        let is_old_pull =
            self.running.is_some_and(|(running, since)| is_before(image, &running.digest, since));
        pin.local || pin.digest == image.id && !is_old_pull
    }
}

/// Returns true if `image` was tagged before the image with digest `other`.
fn is_before(image: &EngineImage, other: &str, named_at: WallMs) -> bool {
    image.id != other && image.tagged_at.is_some_and(|at| at < named_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(id: &str, digest: Option<&str>, tagged_at: Option<u64>) -> EngineImage {
        let repo_digests = Vec::from_iter(digest.map(|it| format!("app@{it}")));
        EngineImage {
            id: id.to_owned(),
            repo_digests,
            tagged_at: tagged_at.map(WallMs),
            ..EngineImage::default()
        }
    }

    fn stored_at_5(local: bool, pushed: bool) -> StoredImage {
        let (digest, arch) = ("v2".to_owned(), String::new());
        StoredImage {
            digest,
            local,
            references: [].into(),
            content: "".into(),
            size: 0,
            arch,
            pushed,
            stored_at: WallMs(5),
        }
    }

    #[test]
    fn the_build_that_was_named_last_wins() {
        let (old, new, loaded) =
            (image("v1", None, Some(4)), image("v3", None, Some(6)), image("v4", None, None));
        let (applied, pushed) = (stored_at_5(true, false), stored_at_5(true, true));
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
    fn an_old_pull_does_not_replace_the_running_image() {
        let pin = ImagePin::registry("app", "v2");
        let base = Candidates {
            reference: "app",
            running: Some((&pin, WallMs(5))),
            ..Candidates::default()
        };
        let (old, new) = (image("v1", Some("v1"), Some(4)), image("v3", Some("v3"), Some(6)));
        assert_eq!(
            Candidates { callers: Some(&old), nodes: Some(&old), ..base }.choose(),
            Choice::Registry(None, None)
        );
        assert_eq!(Candidates { callers: Some(&new), ..base }.choose(), Choice::Build(&new));
        let (classic, kept) = (image("id", Some("v1"), None), stored_at_5(false, false));
        assert_eq!(
            Candidates { nodes: Some(&classic), stored: Some(&kept), ..base }.choose(),
            Choice::Registry(None, Some(&kept))
        );
    }
}
