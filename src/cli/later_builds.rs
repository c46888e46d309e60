//! Remembers the images that got their name while an apply was sending the previous one.
//!
//! The cluster dates an image by the end of its apply, and would take such a build for an older one.

use crate::notices;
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
                // Without the note, the next apply warns and names the remedy.
                let _ = fs::create_dir_all(&self.0)
                    .and_then(|()| fs::write(self.path(image), (now.0 + SKEW_MS).to_string()));
            }
        }
    }

    /// Moves the time at which a noted image was tagged to after that apply.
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
