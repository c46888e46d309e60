//! The problem `image_outdated`. Its subject is the service that has the key `follow_image`.

use super::{Search, publishable};
use jaco_model::DeploymentName;
use jaco_model::image::{familiar, short_digest};
use jaco_model::view::{Problem, ProblemKind};
use jaco_state::{FollowedImage, State};

impl Search<'_> {
    pub(super) fn outdated_images(&mut self, name: &DeploymentName) {
        for image in self.cx.state.followed_images(name) {
            let Some(digest) = image.available_update() else { continue };
            let Some(subject) = subject_of(&image) else { continue };
            let summary = format!(
                "{subject} does not run the newest image of {}, which is {}",
                familiar(image.reference),
                short_digest(digest)
            );
            let problem = Problem {
                kind: ProblemKind::ImageOutdated,
                subject: subject.clone(),
                deployment: Some(name.to_string()),
                summary: publishable(&summary),
                hint: Some("`jaco apply` in the project updates its images".to_owned()),
                command: "jaco follow ls".to_owned(),
            };
            self.found.insert((problem.kind, subject), problem);
        }
    }
}

/// Words the end of the problem.
pub(super) fn outcome(state: &State, name: &DeploymentName, subject: &str) -> &'static str {
    let images = state.followed_images(name);
    match images.iter().find(|image| subject_of(image).as_deref() == Some(subject)) {
        None => "no longer follows its image",
        Some(image) if image.pause.is_some() => "has its follow paused",
        Some(image) if image.tag.skipped_head().is_some() => "has had the new image rolled back",
        Some(image) if !image.setting.notify => "is now updated by its follow",
        Some(_) => "has no update waiting any more",
    }
}

fn subject_of(image: &FollowedImage<'_>) -> Option<String> {
    let service = image.services().into_iter().find(|service| service.follow_image.is_some())?;
    Some(format!("{}/{}", image.deployment(), service.name))
}
