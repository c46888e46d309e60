//! Remembers the builds that the cluster would take for older than its own image of their name.
//!
//! One kind got its name while an apply was sending the previous image, which the cluster dates by
//! the end of that apply. The other kind came from Docker's cache, and has kept its old tag time.

use crate::project::notices;
use jaco_endpoints::view::EngineImage;
use jaco_model::WallMs;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

/// The time by which the cluster's clock may be ahead.
const SKEW_MS: u64 = 10_000;

/// Images by their names.
type Images = BTreeMap<String, EngineImage>;

/// A directory with the time of each such image, in a file that is named after its id.
pub(crate) struct LaterBuilds(PathBuf);

impl LaterBuilds {
    pub(crate) fn of_user() -> Option<LaterBuilds> {
        let directory = notices::cache_directory()?.join("jaco/later-builds");
        notices::is_own(&directory).then_some(LaterBuilds(directory))
    }

    /// Notes the `current` images that have replaced those of an apply that has ended `now`.
    pub(crate) fn note(&self, applied: &Images, current: &Images, now: WallMs) {
        for (name, image) in current {
            if applied.get(name).is_some_and(|earlier| earlier.id != image.id) {
                self.write(image, WallMs(now.0 + SKEW_MS));
            }
        }
    }

    /// Notes the result of a build that has `started` after the time that Docker gives for it.
    pub(crate) fn note_cached(&self, image: &EngineImage, started: WallMs) {
        if image.tagged_at.is_some_and(|tagged_at| tagged_at < started) {
            self.write(image, started);
        }
    }

    fn write(&self, image: &EngineImage, named_at: WallMs) {
        // Without the note, the next apply warns and names the remedy.
        let _ = fs::create_dir_all(&self.0)
            .and_then(|()| fs::write(self.path(image), named_at.0.to_string()));
    }

    /// Moves the time at which a noted image was tagged to the time of its note.
    pub(crate) fn correct(&self, images: &mut Images) {
        for image in images.values_mut() {
            let noted =
                fs::read_to_string(self.path(image)).ok().and_then(|text| text.parse().ok());
            // An image without a time wins anyway.
            image.tagged_at = image.tagged_at.map(|at| at.max(noted.map_or(at, WallMs)));
        }
    }

    fn path(&self, image: &EngineImage) -> PathBuf {
        self.0.join(image.id.replace(|character: char| !character.is_ascii_alphanumeric(), "-"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn images(all: &[(&str, &str, Option<u64>)]) -> Images {
        let image = |&(name, id, at): &(&str, &str, Option<u64>)| {
            let (id, tagged_at) = (id.to_owned(), at.map(WallMs));
            (name.to_owned(), EngineImage { id, tagged_at, ..EngineImage::default() })
        };
        all.iter().map(image).collect()
    }

    #[test]
    fn a_build_from_the_cache_counts_from_its_start() {
        let directory = tempfile::tempdir().unwrap();
        let later = LaterBuilds(directory.path().join("new"));
        let mut built = images(&[("cached", "s:1", Some(1)), ("fresh", "s:2", Some(7))]);
        for image in built.values() {
            later.note_cached(image, WallMs(5));
        }
        later.correct(&mut built);
        let times = Vec::from_iter(built.values().map(|image| image.tagged_at));
        assert_eq!(times, [Some(WallMs(5)), Some(WallMs(7))]);
    }

    #[test]
    fn only_an_image_that_was_named_during_an_apply_counts_as_later_than_that() {
        let directory = tempfile::tempdir().unwrap();
        let later = LaterBuilds(directory.path().join("new"));
        let applied =
            images(&[("app", "s:1", Some(1)), ("db", "s:2", Some(2)), ("x", "s:3", None)]);
        let mut current =
            images(&[("app", "s:4", Some(5)), ("db", "s:2", Some(2)), ("x", "s:5", None)]);
        later.note(&applied, &current, WallMs(9));
        later.correct(&mut current);
        let times: Vec<_> = current.values().map(|image| image.tagged_at.map(|at| at.0)).collect();
        assert_eq!(times, [Some(9 + SKEW_MS), Some(2), None]);
    }
}
