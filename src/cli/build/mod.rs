//! Builds images from source, with the caller's own Docker.
//!
//! This folder also reads the images and the registry credentials of that Docker.

mod build_command;
mod context;
pub(crate) mod docker;
pub(crate) mod docker_credentials;
mod later_builds;
mod missing;

use super::output::notice;
use super::{Failure, Globals};
use crate::connect::client::Client;
use crate::project::encrypted_files::decrypt_build_secrets;
use crate::project::manifest::{Checked, OsFiles};
use build_command::{Builder, Target};
use docker::Docker;
use jaco_endpoints::ListNodes;
use jaco_endpoints::view::{DocumentsRequest, EngineImage, NodeView, Suffrage};
use jaco_manifest::{BuildStep, plan_builds};
use jaco_model::entity::Node;
use jaco_model::image::canonical_platform;
use jaco_model::name::repository;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, WallMs};
use later_builds::LaterBuilds;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

pub(crate) use missing::MissingImage;
pub use missing::WhenMissing;

/// The results of the builds that services run.
#[derive(Debug, Default)]
pub struct Built {
    /// By the references of the services, and by those of the variants.
    images: BTreeMap<String, EngineImage>,
    /// For the reference of a service, those of its builds for other platforms.
    variants: BTreeMap<String, Vec<String>>,
}

/// The id of an image that a dry run has not built.
const UNBUILT_ID: &str = "sha256:ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff";

impl Built {
    /// Returns the results that a dry run assumes: an image that the cluster has never had.
    pub(crate) fn assumed(checked: &Checked, steps: &[BuildStep]) -> Built {
        let image =
            EngineImage { id: UNBUILT_ID.to_owned(), built: true, ..EngineImage::default() };
        let services = checked.outcome.spec.iter().flat_map(|spec| spec.services.values());
        let references = services.map(|service| &service.container.image);
        let built = references.filter(|reference| steps.iter().any(|step| step.makes(reference)));
        let images = built.map(|reference| (reference.clone(), image.clone())).collect();
        Built { images, variants: BTreeMap::new() }
    }

    pub fn add_to(&self, documents: &mut DocumentsRequest) {
        let Some(project) = &mut documents.project else { return };
        project.images.extend(self.images.clone());
        if !self.variants.is_empty() {
            project.variants.get_or_insert_default().extend(self.variants.clone());
        }
    }

    /// Records the images of a step, which has one for each target.
    fn add(
        &mut self,
        spec: &DeploymentSpec,
        step: &BuildStep,
        targets: &[Target],
        images: &[EngineImage],
    ) {
        let ([_, others @ ..], [first, variants @ ..]) = (targets, images) else { return };
        let tags = || others.iter().map(|target| target.tag.clone());
        let references = spec.services.values().map(|service| &service.container.image);
        for reference in references.filter(|reference| step.makes(reference)) {
            self.images.insert(reference.clone(), first.clone());
            self.images.extend(tags().zip(variants.iter().cloned()));
            if !others.is_empty() {
                self.variants.insert(reference.clone(), tags().collect());
            }
        }
    }
}

/// Returns the builds of the services with `build`, each after those of its bases.
pub(crate) fn steps(checked: &Checked) -> Result<Vec<BuildStep>, Failure> {
    let Some(spec) = &checked.outcome.spec else { return Ok(Vec::new()) };
    let mut steps = plan_builds(&checked.loaded, spec, &checked.outcome.builds, &OsFiles)?;
    for step in &mut steps {
        decrypt_build_secrets(&checked.loaded, step)?;
    }
    Ok(steps)
}

/// The images that a list of steps is run for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    AllImages,
    /// The other steps are its bases, and are skipped if the caller's Docker has them.
    LastImage,
}

/// Builds the image of each service with `build`, for each platform of the nodes that may run it.
pub fn all(globals: &Globals, client: &Client, checked: &Checked) -> Result<Built, Failure> {
    run(globals, client, checked, &steps(checked)?, Wanted::AllImages)
}

fn run(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
    steps: &[BuildStep],
    wanted: Wanted,
) -> Result<Built, Failure> {
    let mut built = Built::default();
    let Some(spec) = &checked.outcome.spec else { return Ok(built) };
    if steps.is_empty() {
        return Ok(built);
    }
    let nodes = client.call_once(ListNodes {});
    let nodes = nodes.into_iter().flat_map(|view| view.nodes);
    // A drained node must not force a cross-build.
    let nodes: Vec<_> =
        nodes.filter(|node| node.schedulable || node.replicas > 0).map(node_of).collect();
    let mut builder = Builder::new(globals, &checked.loaded);
    for (index, step) in steps.iter().enumerate() {
        let targets = targets(spec, &steps[index..], &nodes);
        let is_only_a_base = wanted == Wanted::LastImage && index + 1 < steps.len();
        if is_only_a_base && are_present(client, &targets) {
            builder.reuse(step, targets);
            continue;
        }
        builder.check_context(step)?;
        let started = WallMs(jaco_kit::Clock::new().wall().0);
        for target in &targets {
            notice(globals, &format!("Building {}", target.tag));
            builder.run(step, target).map_err(|error| {
                let fault = build_failed(step, &error);
                let own = canonical_platform(std::env::consts::ARCH);
                let may_be_foreign = |platform: &&String| {
                    targets.len() > 1 || step.platform.is_none() && **platform != own
                };
                match target.platform.as_ref().filter(may_be_foreign) {
                    Some(platform) => fault.with("hint", cross_build_hint(platform)),
                    None => fault,
                }
            })?;
        }
        built.add(spec, step, &targets, &inspect(client, step, &targets, started)?);
    }
    Ok(built)
}

/// Returns true if the caller's Docker has the image of each target, for the target's processor.
fn are_present(client: &Client, targets: &[Target]) -> bool {
    let tags = targets.iter().map(|target| target.tag.as_str()).collect();
    let found = Docker { client, host: None }.images(&tags);
    targets.iter().all(|Target { tag, platform }| {
        let wanted = platform.as_ref().and_then(|platform| platform.split('/').nth(1));
        found.get(tag).is_some_and(|image| wanted.is_none_or(|arch| arch == image.arch))
    })
}

/// Returns a node with the fields that placement constraints read.
fn node_of(view: NodeView) -> Node {
    let mut node = Node::new("".into(), view.host.as_str().into(), 0);
    node.voter = view.suffrage == Suffrage::Voter;
    node.labels = view.labels;
    node.facts.platform = view.platform;
    node
}

/// Returns the builds of the first of the remaining `steps`. The first build has the image's name,
/// the others `<tag>-<arch>`.
fn targets(spec: &DeploymentSpec, steps: &[BuildStep], nodes: &[Node]) -> Vec<Target> {
    let BuildStep { image, platform, .. } = &steps[0];
    // A base is also needed for the platforms of the images that are built on it.
    let mut family = vec![&steps[0]];
    for step in &steps[1..] {
        if step.bases.iter().any(|(_, base)| family.iter().any(|member| member.image == *base)) {
            family.push(step);
        }
    }
    // A worker often runs the image that another service builds.
    let is_used = |reference: &str| family.iter().any(|member| member.makes(reference));
    let users = || spec.services.values().filter(|service| is_used(&service.container.image));
    let is_admitted = |node: &Node| users().any(|service| service.placement.admits(node));
    // The API lists no node ids, so a constraint on one admits no node here.
    let admits_none = !nodes.iter().any(is_admitted);
    let architectures: BTreeSet<_> = nodes
        .iter()
        .filter(|node| admits_none || is_admitted(node))
        .map(|node| &node.facts.platform.arch)
        .filter(|arch| !arch.is_empty())
        .collect();
    if platform.is_some() || architectures.is_empty() {
        return vec![Target {
            tag: image.clone(),
            platform: platform.as_deref().map(canonical_platform),
        }];
    }
    let default_tag = if repository(image) == image { ":latest" } else { "" };
    let target = |(index, arch)| Target {
        tag: if index == 0 { image.clone() } else { format!("{image}{default_tag}-{arch}") },
        platform: Some(format!("linux/{arch}")),
    };
    architectures.into_iter().enumerate().map(target).collect()
}

/// Returns the image of each target, and notes that it is not older than `started`.
///
/// Fails if a target has another platform than requested. The cache of Docker's legacy builder
/// ignores the platform, and so does a base image that exists for only one.
fn inspect(
    client: &Client,
    step: &BuildStep,
    targets: &[Target],
    started: WallMs,
) -> Result<Vec<EngineImage>, Fault> {
    let tags = targets.iter().map(|target| target.tag.as_str()).collect();
    let mut found = Docker { client, host: None }.images(&tags);
    let mut images = Vec::new();
    for Target { tag, platform } in targets {
        let missing = || build_failed(step, &format!("`docker image inspect` does not find {tag}"));
        let image = found.remove(tag).ok_or_else(missing)?;
        if targets.len() > 1
            && let Some(wanted) = platform
            && format!("linux/{}", image.arch) != *wanted
        {
            let hint =
                "use BuildKit (docker-buildx) and multi-platform base images, or set `platform`";
            let reason = format!("{tag} was not built for {wanted}");
            return Err(build_failed(step, &reason).with("hint", hint));
        }
        if let Some(later) = LaterBuilds::of_user() {
            later.note_cached(&image, started);
        }
        images.push(EngineImage { built: true, ..image });
    }
    Ok(images)
}

fn build_failed(step: &BuildStep, error: &dyn Display) -> Fault {
    let message =
        format!("docker build for service {}: {error}; nothing was applied", step.service);
    Fault::new(ErrorCode::DockerError, message)
        .with_engine_operation("build")
        .with_service(&step.service)
}

fn cross_build_hint(platform: &str) -> String {
    format!(
        "some nodes are {platform}; if this machine is not, install docker-buildx and \
         qemu-user-static, or set `platform` to keep the service off those nodes"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::build_command::base_flags;
    use crate::project::input_flags::InputFlags;
    use crate::project::manifest::{Rules, check};

    const COMPOSE: &str = r#"
name: shop
services:
  app: {build: {dockerfile_inline: FROM docker.io/library/shop-base}}
  base:
    build: {dockerfile_inline: FROM scratch}
    deploy: {placement: {constraints: [node.hostname == amd64]}}
"#;

    #[test]
    fn a_dry_run_assumes_a_new_image_for_each_service_that_runs_a_build() {
        let directory = tempfile::tempdir().unwrap();
        let compose = format!("{COMPOSE}  worker: {{image: shop-app}}\n  db: {{image: pg}}\n");
        std::fs::write(directory.path().join("compose.yaml"), compose).unwrap();
        let path = Some(directory.path().display().to_string());
        let checked = check(&InputFlags { path, ..Default::default() }, &Rules::default()).unwrap();
        let assumed = Built::assumed(&checked, &steps(&checked).unwrap());
        assert_eq!(Vec::from_iter(assumed.images.keys()), ["shop-app", "shop-base"]);
        assert!(assumed.images.values().all(|image| image.built && image.id == UNBUILT_ID));
        assert!(Built::assumed(&checked, &[]).images.is_empty());
    }

    #[test]
    fn each_architecture_is_built_on_a_base_of_its_own() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("compose.yaml"), COMPOSE).unwrap();
        let path = Some(dir.path().display().to_string());
        let flags = InputFlags { path, ..Default::default() };
        let Checked { loaded, outcome, .. } = check(&flags, &Rules::default()).unwrap();
        let spec = outcome.spec.unwrap();
        let steps = plan_builds(&loaded, &spec, &outcome.builds, &OsFiles).unwrap();
        let nodes = ["amd64", "arm64"].map(|arch| {
            let mut node = Node::new("".into(), arch.into(), 0);
            node.facts.platform.arch = arch.to_owned();
            node
        });
        let (mut done, mut builds) = (Vec::new(), Vec::new());
        for (index, step) in steps.iter().enumerate() {
            for target in targets(&spec, &steps[index..], &nodes) {
                builds.push([vec![target.tag.clone()], base_flags(&done, step, &target)].concat());
                done.push((step, target));
            }
        }
        let base = "--build-context=shop-base=docker-image://shop-base:latest-arm64";
        let expected: [&[&str]; 4] = [
            &["shop-base"],
            &["shop-base:latest-arm64"],
            &["shop-app"],
            &["shop-app:latest-arm64", base],
        ];
        assert_eq!(builds, expected);
    }
}
