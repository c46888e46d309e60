//! `apply --build`: images from source, by the caller's own Docker.

use super::client::Client;
use super::docker::{Docker, not_started};
use super::manifest::Checked;
use super::output::notice;
use super::{Failure, Globals};
use jaco_endpoints::{GetCluster, ListNodes};
use jaco_manifest::{Build, Loaded};
use jaco_model::entity::Node;
use jaco_model::image::docker_arch;
use jaco_model::name::repository;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::view::{DocumentsRequest, EngineImage, NodeView};
use jaco_model::{ErrorCode, Fault, level};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io::{self, Write};
use std::process::{Command, Stdio};

/// Images of the caller's engine, by reference.
type Images = BTreeMap<String, EngineImage>;

/// The references of the built images, each with its builds for other platforms.
#[derive(Default)]
pub(crate) struct Built(BTreeMap<String, Images>);

impl Built {
    pub(crate) fn add_to(&self, documents: &mut DocumentsRequest) {
        let Some(project) = &mut documents.project else { return };
        for (reference, variants) in &self.0 {
            // A fully cached build may keep its old tag time, but its image must still be used.
            project.images.entry(reference.clone()).and_modify(|it| it.tagged_at = None);
            if !variants.is_empty() {
                project.images.extend(variants.clone());
                project
                    .variants
                    .get_or_insert_default()
                    .insert(reference.clone(), variants.keys().cloned().collect());
            }
        }
    }
}

/// One run of `docker build`.
struct Target {
    tag: String,
    /// `None` is the builder's own platform.
    platform: Option<String>,
}

/// Builds the image of each service with `build`, for each platform of the nodes that may run it.
pub(crate) fn all(globals: &Globals, client: &Client, checked: &Checked) -> Result<Built, Failure> {
    let mut built = Built::default();
    let Some(spec) = &checked.outcome.spec else { return Ok(built) };
    let nodes = client.call_once(ListNodes {});
    let nodes = nodes.into_iter().flat_map(|it| it.nodes);
    // A drained node must not force a cross-build.
    let nodes: Vec<_> = nodes.filter(|it| it.schedulable || it.replicas > 0).map(node_of).collect();
    let cluster = client.call_once(GetCluster {});
    let level = cluster.ok().and_then(|it| it.features).map_or(1, |it| it.level);
    for service in spec.services.values() {
        let Some(build) = checked.outcome.builds.get(&service.name) else { continue };
        let targets = targets(spec, service, &nodes, level);
        for target in &targets {
            notice(globals, &format!("Building {}", target.tag));
            run(globals, &checked.loaded, target, build).map_err(|error| {
                let fault = build_failed(service, &error);
                let own = format!("linux/{}", docker_arch(std::env::consts::ARCH));
                let is_chosen = service.container.platform.is_none();
                let may_be_foreign = |it: &&String| targets.len() > 1 || is_chosen && **it != own;
                match target.platform.as_ref().filter(may_be_foreign) {
                    Some(platform) => fault.with("hint", cross_build_hint(platform)),
                    None => fault,
                }
            })?;
        }
        let variants = variants(client, service, &targets)?;
        built.0.insert(service.container.image.clone(), variants);
    }
    Ok(built)
}

/// Returns a node with the fields that placement constraints read.
fn node_of(view: NodeView) -> Node {
    let mut node = Node::new("".into(), view.host.as_str().into(), 0);
    node.voter = view.suffrage == "voter";
    node.labels = view.labels;
    node.facts.platform = view.platform;
    node
}

/// Returns the builds of a service. The first has the image's name, the others `<tag>-<arch>`.
fn targets(
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    nodes: &[Node],
    level: u32,
) -> Vec<Target> {
    let image = &service.container.image;
    // A worker often runs the image that another service builds.
    let users = || spec.services.values().filter(|it| it.container.image == *image);
    let is_admitted = |node: &Node| users().any(|it| it.placement.admits(node));
    // The API lists no node ids, so a constraint on one admits no node here.
    let admits_none = !nodes.iter().any(is_admitted);
    let architectures: BTreeSet<_> = nodes
        .iter()
        .filter(|node| admits_none || is_admitted(node))
        .map(|node| &node.facts.platform.arch)
        .filter(|arch| !arch.is_empty())
        .collect();
    // An older cluster would run the first build on all nodes, and an older daemon rejects variants.
    let is_unsupported = architectures.len() > 1 && level < level::IMAGE_VARIANTS;
    if service.container.platform.is_some() || architectures.is_empty() || is_unsupported {
        return vec![Target { tag: image.clone(), platform: service.container.platform.clone() }];
    }
    let default_tag = if repository(image) == image { ":latest" } else { "" };
    let target = |(index, arch)| Target {
        tag: if index == 0 { image.clone() } else { format!("{image}{default_tag}-{arch}") },
        platform: Some(format!("linux/{arch}")),
    };
    architectures.into_iter().enumerate().map(target).collect()
}

/// Returns the images of all targets but the first.
///
/// Fails if a target has another platform than requested. The cache of Docker's legacy builder
/// ignores the platform, and so does a base image that exists for only one.
fn variants(client: &Client, service: &ServiceSpec, targets: &[Target]) -> Result<Images, Fault> {
    let [first, _, ..] = targets else { return Ok(Images::new()) };
    let tags = targets.iter().map(|it| it.tag.as_str()).collect();
    let mut images = Docker { client, host: None }.images(&tags);
    for Target { tag, platform } in targets {
        let found = images.get(tag).map(|it| format!("linux/{}", it.arch));
        if let Some(wanted) = platform
            && found != *platform
        {
            let hint =
                "use BuildKit (docker-buildx) and multi-platform base images, or set `platform`";
            let reason = format!("{tag} was not built for {wanted}");
            return Err(build_failed(service, &reason).with("hint", hint));
        }
    }
    images.remove(&first.tag);
    Ok(images)
}

fn build_failed(service: &ServiceSpec, error: &dyn Display) -> Fault {
    let message =
        format!("docker build for service {}: {error}; nothing was applied", service.name);
    Fault::new(ErrorCode::DockerError, message).with("op", "build").with("service", &service.name)
}

fn cross_build_hint(platform: &str) -> String {
    format!(
        "some nodes are {platform}; if this machine is not, install qemu-user-static, or set \
         `platform` to keep the service off those nodes"
    )
}

fn run(globals: &Globals, loaded: &Loaded, target: &Target, build: &Build) -> io::Result<()> {
    let mut command = Command::new("docker");
    command.current_dir(&loaded.compose_dir).args(["build", &format!("--tag={}", target.tag)]);
    // Attestations carry the time of the build, so every build would be another image.
    command
        .env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1")
        .args(&build.flags)
        .args(globals.quiet.then_some("--quiet"));
    // Docker takes an argument without a value from its environment.
    command.envs(
        build
            .flags
            .iter()
            .filter_map(|flag| loaded.variables.get_key_value(flag.strip_prefix("--build-arg=")?)),
    );
    command.args(target.platform.iter().map(|platform| format!("--platform={platform}")));
    let directory = Some(loaded.compose_dir.join(&build.context)).filter(|path| path.is_dir());
    if build.dockerfile_inline.is_some() {
        command.arg("--file=-");
    } else if let Some(file) = &build.dockerfile {
        command.arg("--file").arg(directory.clone().unwrap_or_default().join(file));
    }
    command.arg("--").arg(directory.unwrap_or_else(|| build.context.clone().into()));
    // Standard output is for the result of the apply.
    let mut child =
        command.stdin(Stdio::piped()).stdout(io::stderr()).spawn().map_err(not_started)?;
    let written = child.stdin.take().map(|mut input| {
        input.write_all(build.dockerfile_inline.as_deref().unwrap_or_default().as_bytes())
    });
    match child.wait()? {
        status if status.success() => written.unwrap_or(Ok(())),
        status => Err(io::Error::other(status.to_string())),
    }
}
