//! Resolves an image reference to the digest that a revision runs.

use super::fault::pull_fault;
use super::login::with_logins;
use crate::engine::Engine;
use bollard::models::OciPlatform;
use jaco_model::entity::ImagePin;
use jaco_model::image::{canonical_platform, canonical_repository};
use jaco_model::name::repository;
use jaco_model::spec::PullPolicy;
use jaco_model::view::{EngineImage, Login};
use jaco_runtime_core::{PullFault, PullReason};
use std::cmp::Ordering;
use std::time::Duration;

/// Timeout of a registry lookup. It is short because a user is waiting for the apply.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);

/// A reference to resolve.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lookup {
    /// As the user wrote it.
    pub reference: String,
    /// With `Never`, no registry is asked.
    pub policy: PullPolicy,
    /// `os/arch[/variant]` that the image must be offered for.
    pub platform: Option<String>,
    /// The credentials to try, in order.
    pub logins: Vec<Login>,
    /// The pin that the service has for the same reference.
    pub current: Option<ImagePin>,
}

impl Lookup {
    /// Pins an engine's image, as a local one if it may be a build, so that the cluster keeps a copy.
    ///
    /// The containerd store gives every image a repository digest, equal to its id, so only a registry
    /// can tell a build from a pull. The service's own pin stays, because a change replaces containers.
    fn pin_possible_build(&self, image: &EngineImage) -> ImagePin {
        let own = pin_of(&self.reference, image);
        if own.digest == image.id && self.current.as_ref() != Some(&own) {
            return ImagePin { local: true, ..own };
        }
        own
    }

    /// Falls back to the current pin if the registry is unreachable or rate-limited.
    fn keep_current(&self, fault: &PullFault) -> Option<ResolvedImage> {
        if !matches!(fault.reason, PullReason::Network | PullReason::RateLimited) {
            return None;
        }
        let pin = self.current.clone()?;
        Some(ResolvedImage {
            warning: Some(format!("{}: {}; keeping {}", pin.reference, fault.message, pin.digest)),
            ..pin.into()
        })
    }
}

/// The result of resolving a reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedImage {
    /// The reference with its digest or image id.
    pub pin: ImagePin,
    /// Explains why the registry's image was not used.
    pub warning: Option<String>,
    /// The credential that the registry accepted.
    pub login: Option<Login>,
}

impl From<ImagePin> for ResolvedImage {
    fn from(pin: ImagePin) -> ResolvedImage {
        ResolvedImage { pin, warning: None, login: None }
    }
}

impl Engine {
    /// Resolves a reference to its digest in the registry, or to the id of `copy` if that was built
    /// under this name and never pushed.
    ///
    /// # Errors
    /// Fails if there is no copy and the registry lacks the image or the platform.
    pub async fn resolve_image(
        &self,
        lookup: &Lookup,
        copy: Option<&EngineImage>,
    ) -> Result<ResolvedImage, PullFault> {
        let reference = lookup.reference.as_str();
        if let Some(image) = copy.filter(|image| image.built) {
            return Ok(self.pin_build(lookup, image).await);
        }
        if lookup.policy == PullPolicy::Never || is_image_id(reference) {
            let image = copy.ok_or_else(|| not_pullable(reference))?;
            return Ok(lookup.pin_possible_build(image).into());
        }
        if let Some((_, digest)) = reference.split_once('@') {
            // The digest is given. The lookup only finds out which credential to store.
            let queried = if lookup.logins.is_empty() {
                None
            } else {
                self.query_registry(reference, lookup).await.ok()
            };
            let pin = ImagePin::registry(reference, digest);
            return Ok(ResolvedImage {
                login: queried.and_then(|answer| answer.login),
                ..pin.into()
            });
        }
        let Some(image) = copy else {
            let queried = self.query_registry(reference, lookup).await;
            return queried.or_else(|fault| lookup.keep_current(&fault).ok_or(fault));
        };
        let own = pin_of(reference, image);
        if own.local {
            // The image was never pushed, so a registry could only have another of the same name.
            return Ok(own.into());
        }
        self.choose(lookup, lookup.pin_possible_build(image)).await
    }

    /// Pins an image that the apply has built. The registry counts only if it has this very image.
    async fn pin_build(&self, lookup: &Lookup, image: &EngineImage) -> ResolvedImage {
        let reference = lookup.reference.as_str();
        let own = pin_of(reference, image);
        if !own.local
            && lookup.policy != PullPolicy::Never
            && let Ok(found) = self.query_registry(reference, lookup).await
            && found.pin.digest == own.digest
        {
            return found;
        }
        // The classic store has two digests for a pushed image, and a change replaces containers.
        if lookup.current.as_ref() == Some(&own) {
            return own.into();
        }
        ImagePin { local: true, ..ImagePin::registry(reference, image.id.as_str()) }.into()
    }

    /// Chooses between the registry's image and a copy, which is marked local if it may be a build.
    async fn choose(&self, lookup: &Lookup, own: ImagePin) -> Result<ResolvedImage, PullFault> {
        let reference = lookup.reference.as_str();
        // Docker Hub denies a name that it does not have, and one without a namespace cannot be
        // private.
        let is_unknown = |fault: &PullFault| {
            fault.reason == PullReason::NotFound
                || fault.reason == PullReason::Auth && !reference.contains('/')
        };
        let unanswered = |fault: &PullFault| {
            let reason = fault.reason.as_str();
            let message = &fault.message;
            format!(
                "the registry could not be asked for {reference} ({reason}: {message}); the local copy is used"
            )
        };
        let warning = match self.query_registry(reference, lookup).await {
            Ok(found) if !own.local || found.pin.digest == own.digest => return Ok(found),
            // The digests differ. If the registry has the local digest too, the copy is just old.
            Ok(found) => match self
                .query_registry(&format!("{}@{}", repository(reference), own.digest), lookup)
                .await
            {
                Err(fault) if fault.reason == PullReason::NotFound => {
                    format!(
                        "the registry has another {reference}; the local one is used until `docker pull` replaces it"
                    )
                }
                Err(fault) if fault.reason != PullReason::NoPlatform => unanswered(&fault),
                _ => return Ok(found),
            },
            Err(fault) if fault.reason == PullReason::NoPlatform => return Err(fault),
            Err(fault) if own.local && is_unknown(&fault) => {
                return Ok(own.into());
            }
            // A copy that is no build may be an old pull. An outage must not downgrade to it.
            Err(fault) => match lookup.keep_current(&fault) {
                Some(kept) if !own.local => return Ok(kept),
                Some(_) | None => unanswered(&fault),
            },
        };
        Ok(ResolvedImage { warning: Some(warning), ..own.into() })
    }

    /// Asks the registry for a reference, whatever the engine has.
    pub async fn query_registry(
        &self,
        reference: &str,
        lookup: &Lookup,
    ) -> Result<ResolvedImage, PullFault> {
        let (response, login) = with_logins(&lookup.logins, |credentials| async {
            let docker = self.query_client();
            let request = docker.inspect_registry_image(reference, credentials);
            match tokio::time::timeout(REGISTRY_TIMEOUT, request).await {
                Ok(response) => response.map_err(|error| pull_fault(&error)),
                Err(_) => Err(PullFault::new(
                    PullReason::Network,
                    format!("no answer within {} s", REGISTRY_TIMEOUT.as_secs()),
                )),
            }
        })
        .await?;
        if let Some(wanted) = &lookup.platform
            && !response.platforms.is_empty()
            && !response.platforms.iter().any(|offered| matches_platform(offered, wanted))
        {
            return Err(PullFault::new(
                PullReason::NoPlatform,
                format!("{reference} is not offered for {wanted}"),
            ));
        }
        let digest = response
            .descriptor
            .digest
            .ok_or_else(|| PullFault::new(PullReason::Network, "the registry gave no digest"))?;
        Ok(ResolvedImage { login, ..ImagePin::registry(reference, digest).into() })
    }
}

/// Pins an engine's image: by its digest in the repository of `reference`, or else by its id.
pub fn pin_of(reference: &str, image: &EngineImage) -> ImagePin {
    let mut digests = image.repo_digests.iter().filter_map(|name| name.split_once('@'));
    let digest =
        digests.find(|(name, _)| canonical_repository(name) == canonical_repository(reference));
    ImagePin {
        local: digest.is_none(),
        ..ImagePin::registry(reference, digest.map_or(image.id.as_str(), |(_, digest)| digest))
    }
}

fn is_image_id(text: &str) -> bool {
    let digits = text.strip_prefix("sha256:").unwrap_or("");
    digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

pub(super) fn not_pullable(reference: &str) -> PullFault {
    PullFault::new(
        PullReason::NotFound,
        format!(
            "the cluster lacks this image, and does not pull it because of `build` or \
             `pull_policy: never`; run `jaco apply --build`, or `jaco image push {reference}`"
        ),
    )
}

/// A revision pins the id, so no other image of that name can stand in.
pub(super) fn lost_build(reference: &str) -> PullFault {
    PullFault::new(
        PullReason::NotFound,
        format!(
            "the cluster lacks this image, a build of {reference} that is in no registry; deploy \
             its source again with `jaco apply --build`"
        ),
    )
}

/// Returns true if `offered` matches `os/arch[/variant]`. An omitted part matches anything, and a
/// processor also runs the earlier variants.
fn matches_platform(offered: &OciPlatform, wanted: &str) -> bool {
    let wanted = canonical_platform(wanted);
    let mut wanted = wanted.split('/');
    let mut next = |offered: &Option<String>| {
        wanted.next().zip(offered.as_deref()).map(|(wanted, offered)| offered.cmp(wanted))
    };
    next(&offered.os).is_none_or(Ordering::is_eq)
        && next(&offered.architecture).is_none_or(Ordering::is_eq)
        && next(&offered.variant).is_none_or(Ordering::is_le)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn platforms_match_part_by_part() {
        let arm = OciPlatform {
            os: Some("linux".to_owned()),
            architecture: Some("arm".to_owned()),
            variant: Some("v7".to_owned()),
            ..OciPlatform::default()
        };
        for (wanted, fits) in [
            ("linux/arm/v7", true),
            ("linux/arm", true),
            ("linux/armhf", true),
            ("Linux/ARM/8", true),
            ("linux/arm/v6", false),
            ("linux/amd64", false),
        ] {
            assert_eq!(matches_platform(&arm, wanted), fits, "{wanted}");
        }
    }

    #[test]
    fn an_image_of_the_containerd_store_may_be_a_build_unless_the_service_runs_it_as_a_pull() {
        let image = |digest: &str| EngineImage {
            id: "sha256:id".to_owned(),
            repo_digests: vec![format!("web@{digest}")],
            ..EngineImage::default()
        };
        let new = Lookup { reference: "web:1".to_owned(), ..Lookup::default() };
        assert!(new.pin_possible_build(&image("sha256:id")).local);
        assert!(!new.pin_possible_build(&image("sha256:pulled")).local);
        let running = Lookup { current: Some(ImagePin::registry("web:1", "sha256:id")), ..new };
        assert!(!running.pin_possible_build(&image("sha256:id")).local);
    }

    #[test]
    fn an_image_without_digest_of_its_repository_is_local() {
        let image = |repo_digests: &[&str]| EngineImage {
            id: "sha256:id".to_owned(),
            repo_digests: repo_digests.iter().map(|digest| (*digest).to_owned()).collect(),
            ..EngineImage::default()
        };
        let pin = pin_of("web:1", &image(&[]));
        assert_eq!((pin.digest.as_str(), pin.local), ("sha256:id", true));
        let pin = pin_of("docker.io/library/web:1", &image(&["other@sha256:aa", "web@sha256:bb"]));
        assert_eq!((pin.digest.as_str(), pin.local), ("sha256:bb", false));
    }
}
