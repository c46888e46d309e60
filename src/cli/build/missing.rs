//! Builds an image that exists nowhere, as `docker compose up` does.
//!
//! Only the daemon knows all places of an image, so the client first sends its request. It builds
//! when the daemon rejects that for want of an image. An apply that succeeds therefore builds nothing.

use super::{Built, Wanted, steps};
use crate::build::docker;
use crate::connect::client::Client;
use crate::output::notice;
use crate::project::manifest::Checked;
use crate::{Failure, Globals};
use jaco_endpoints::view::DocumentsRequest;
use jaco_manifest::BuildStep;
use jaco_model::error::PullReason;
use jaco_model::{ErrorCode, Fault};

/// The treatment of an image that exists nowhere and that the project can build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenMissing {
    Build,
    /// `--no-build`.
    Fail,
    /// Return the daemon's error, and read no Dockerfile: a follow builds nothing.
    Report,
}

impl WhenMissing {
    pub fn of_flag(no_build: bool) -> WhenMissing {
        if no_build { WhenMissing::Fail } else { WhenMissing::Build }
    }
}

/// An image that the daemon has not found, with the builds that make it.
#[derive(Debug)]
pub(crate) struct MissingImage {
    service: String,
    image: String,
    /// True if the image is called `<deployment>-<service>`, as it is without `image`.
    has_default_name: bool,
    /// The daemon's error.
    fault: Fault,
    /// The builds of the project that `step` reads, each after its own bases.
    bases: Vec<BuildStep>,
    step: BuildStep,
}

impl MissingImage {
    /// Returns the image for whose lack the daemon has rejected `documents`, if the project builds it.
    pub(crate) fn of(
        checked: &Checked,
        documents: &DocumentsRequest,
        failure: &Failure,
    ) -> Result<Option<MissingImage>, Failure> {
        let Some(fault) = failure.fault().filter(|fault| is_failed_lookup(fault)) else {
            return Ok(None);
        };
        let Some((service, image)) = absent_image(checked, documents, fault) else {
            return Ok(None);
        };
        let mut earlier = match steps(checked) {
            Ok(steps) => steps,
            Err(invalid) if checked.outcome.builds.contains_key(service) => return Err(invalid),
            // A mistake in some build must not hide that another service's image is missing.
            Err(_) => return Ok(None),
        };
        // Of several builds with one name, the last one has it after `--build` too.
        let Some(position) = earlier.iter().rposition(|step| step.makes(image)) else {
            return Ok(None);
        };
        let step = earlier.remove(position);
        earlier.truncate(position);
        let default_name = format!("{}-{}", documents.name, step.service);
        Ok(Some(MissingImage {
            service: service.to_owned(),
            image: image.to_owned(),
            has_default_name: image.eq_ignore_ascii_case(&default_name),
            fault: fault.clone(),
            bases: bases_of(&step, earlier),
            step,
        }))
    }

    /// Builds the image, and those of its bases that the caller's Docker lacks.
    pub(crate) fn build(
        self,
        globals: &Globals,
        client: &Client,
        checked: &Checked,
        when_missing: WhenMissing,
    ) -> Result<Built, Failure> {
        self.check_allowed(when_missing)?;
        docker::check_running().map_err(|cause| self.without_docker(&cause))?;
        notice(globals, &format!("{}, so it is built now.", self.finding()));
        let mut steps = self.bases;
        steps.push(self.step);
        super::run(globals, client, checked, &steps, Wanted::LastImage)
    }

    /// Returns the result that a preview assumes, and the name of the image.
    pub(crate) fn assume(
        self,
        checked: &Checked,
        when_missing: WhenMissing,
    ) -> Result<(Built, String), Failure> {
        self.check_allowed(when_missing)?;
        Ok((Built::assumed(checked, std::slice::from_ref(&self.step)), self.step.image))
    }

    fn check_allowed(&self, when_missing: WhenMissing) -> Result<(), Fault> {
        match when_missing {
            WhenMissing::Build => Ok(()),
            WhenMissing::Report => Err(self.fault.clone()),
            WhenMissing::Fail => Err(self.refusal(
                "--no-build forbids building it",
                "leave out --no-build, or send an image with `jaco image push`",
            )),
        }
    }

    fn without_docker(&self, cause: &str) -> Fault {
        self.refusal(
            &format!("building it needs Docker, but {cause}"),
            "install or start Docker on this machine, or apply once from a machine that has it",
        )
    }

    /// Keeps the code and the details of the daemon's error, on which scripts may depend.
    fn refusal(&self, obstacle: &str, hint: &str) -> Fault {
        let message = format!("{}, and {obstacle}", self.finding());
        Fault { message, ..self.fault.clone() }.with("hint", hint)
    }

    /// Says why the image counts as missing. A registry that has not answered may well have it.
    fn finding(&self) -> String {
        let MissingImage { service, image, .. } = self;
        let outcome = match self.fault.pull_reason() {
            // The user has named no registry, so its answer would only confuse.
            _ if self.has_default_name => "does not exist yet",
            Some(reason) if reason.is_outage() => "is not here and its registry does not answer",
            Some(PullReason::Auth) => "is not here and its registry lacks it or denies access",
            _ => "does not exist yet",
        };
        format!("{service}: the image {image} {outcome}")
    }
}

/// Returns true if the daemon has looked for an image in vain. As in Compose, a registry that
/// denies access or does not answer counts, because Docker Hub denies each name that it lacks.
fn is_failed_lookup(fault: &Fault) -> bool {
    match fault.code {
        ErrorCode::ImagePullFailed => {
            fault.reason().is_some() && fault.pull_reason() != Some(PullReason::NoPlatform)
        }
        // A token for one deployment is refused each image that is not its own.
        ErrorCode::Forbidden => fault.is_beyond_reach(),
        _ => false,
    }
}

/// Returns the service that `fault` is about and its image, unless the request has described that
/// image. A request describes each image that was built for it, which bounds the retries.
fn absent_image<'a>(
    checked: &'a Checked,
    documents: &DocumentsRequest,
    fault: &Fault,
) -> Option<(&'a str, &'a str)> {
    let service = checked.outcome.spec.as_ref()?.services.get(fault.service()?)?;
    let image = service.container.image.as_str();
    if documents.project.as_ref()?.images.contains_key(image) {
        return None;
    }
    Some((service.name.as_str(), image))
}

/// Returns those of the `earlier` steps that `step` reads, also through another one.
fn bases_of(step: &BuildStep, earlier: Vec<BuildStep>) -> Vec<BuildStep> {
    let mut bases: Vec<BuildStep> = Vec::new();
    for candidate in earlier.into_iter().rev() {
        let reads = |user: &BuildStep| user.bases.iter().any(|(_, base)| *base == candidate.image);
        if reads(step) || bases.iter().any(reads) {
            bases.insert(0, candidate);
        }
    }
    bases
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::input_flags::InputFlags;
    use crate::project::manifest::{Rules, check};

    const COMPOSE: &str = "
name: shop
services:
  app: {build: {dockerfile_inline: FROM shop-middle}}
  middle: {profiles: [build], build: {dockerfile_inline: FROM shop-base}}
  base: {build: {dockerfile_inline: FROM scratch}}
  admin: {image: example.com/admin, pull_policy: always, build: {dockerfile_inline: FROM scratch}}
  worker: {image: shop-app}
  db: {image: postgress}
";

    fn project(compose: &str) -> Checked {
        let directory = tempfile::tempdir().expect("a temporary directory");
        std::fs::write(directory.path().join("compose.yaml"), compose).expect("it is writable");
        let path = Some(directory.path().display().to_string());
        check(&InputFlags { path, ..Default::default() }, &Rules::default()).expect("it is valid")
    }

    fn rejection(code: ErrorCode, service: &str, reason: &str) -> Failure {
        Fault::new(code, "no").with("service", service).with("reason", reason).into()
    }

    fn missing(checked: &Checked, service: &str) -> Result<Option<MissingImage>, Failure> {
        let failure = rejection(ErrorCode::ImagePullFailed, service, "not_found");
        MissingImage::of(checked, &checked.documents, &failure)
    }

    #[test]
    fn only_the_missing_image_and_its_bases_are_built() {
        let checked = project(COMPOSE);
        let builds = |service| {
            let MissingImage { bases, step, .. } = missing(&checked, service).unwrap()?;
            Some(Vec::from_iter(bases.into_iter().chain([step]).map(|step| step.image)).join(" "))
        };
        assert_eq!(builds("app").as_deref(), Some("shop-base shop-middle shop-app"));
        assert_eq!(builds("worker"), builds("app"));
        assert_eq!(builds("admin").as_deref(), Some("example.com/admin"));
        assert_eq!(builds("db"), None);
    }

    #[test]
    fn only_a_failed_lookup_leads_to_a_build() {
        let checked = project(COMPOSE);
        for (code, reason, builds) in [
            (ErrorCode::ImagePullFailed, "auth", true),
            (ErrorCode::ImagePullFailed, "network", true),
            (ErrorCode::ImagePullFailed, "no_platform", false),
            (ErrorCode::Forbidden, "reach", true),
            (ErrorCode::Forbidden, "privileged", false),
            (ErrorCode::ValidationFailed, "unknown", false),
        ] {
            let failure = rejection(code, "admin", reason);
            let found = MissingImage::of(&checked, &checked.documents, &failure).unwrap();
            assert_eq!(found.is_some(), builds, "{reason}");
        }
    }

    #[test]
    fn an_image_is_built_once() {
        let mut checked = project(COMPOSE);
        let image = missing(&checked, "app").unwrap().unwrap();
        let (built, name) = image.assume(&checked, WhenMissing::Build).unwrap();
        assert_eq!(name, "shop-app");
        built.add_to(&mut checked.documents);
        assert!(missing(&checked, "app").unwrap().is_none());
        assert!(missing(&checked, "worker").unwrap().is_none());
    }

    #[test]
    fn no_build_keeps_the_code_of_the_error() {
        let checked = project(COMPOSE);
        let image = missing(&checked, "app").unwrap().unwrap();
        let fault = image.check_allowed(WhenMissing::Fail).unwrap_err();
        assert_eq!(fault.code, ErrorCode::ImagePullFailed);
        assert_eq!(
            fault.message,
            "app: the image shop-app does not exist yet, and --no-build forbids building it"
        );
    }

    #[test]
    fn a_registry_is_mentioned_only_if_the_image_was_named() {
        let checked = project(COMPOSE);
        let finding = |service| {
            let failure = rejection(ErrorCode::ImagePullFailed, service, "network");
            MissingImage::of(&checked, &checked.documents, &failure).unwrap().unwrap().finding()
        };
        assert_eq!(finding("app"), "app: the image shop-app does not exist yet");
        assert!(finding("admin").ends_with("its registry does not answer"));
    }

    #[test]
    fn a_mistake_in_a_build_hides_no_other_error() {
        let checked = project(&COMPOSE.replacen("FROM scratch", "FROM shop-app", 1));
        assert!(missing(&checked, "app").is_err());
        assert!(missing(&checked, "db").unwrap().is_none());
    }
}
