//! `apply --build`: images from source, by the caller's own Docker.

use super::client::{Call, Client};
use super::manifest::Checked;
use super::output::notice;
use super::{Failure, Globals};
use jaco_manifest::{Build, Loaded};
use jaco_model::spec::ContainerSpec;
use jaco_model::view::NodesView;
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::process::{Command, Stdio};

/// Builds the image of each service with `build`, for the platform of the nodes if they have only one.
/// Returns the references.
pub(crate) fn all(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
) -> Result<Vec<String>, Failure> {
    let nodes =
        client.call_once::<NodesView>(&Call::get("/v1/nodes")).into_iter().flat_map(|it| it.nodes);
    let platforms: BTreeSet<_> = nodes
        .filter(|it| !it.platform.arch.is_empty())
        .map(|it| format!("{}/{}", it.platform.os, it.platform.arch))
        .collect();
    let (common, mut built) = (platforms.first().filter(|_| platforms.len() == 1), Vec::new());
    for service in checked.outcome.spec.iter().flat_map(|spec| spec.services.values()) {
        let Some(build) = checked.outcome.builds.get(&service.name) else { continue };
        notice(globals, &format!("Building {}", service.container.image));
        let container = ContainerSpec {
            platform: service.container.platform.as_ref().or(common).cloned(),
            ..service.container.clone()
        };
        run(globals, &checked.loaded, &container, build).map_err(|error| {
            let message =
                format!("docker build for service {}: {error}; nothing was applied", service.name);
            Fault::new(ErrorCode::DockerError, message)
                .with("op", "build")
                .with("service", &service.name)
        })?;
        built.push(container.image);
    }
    Ok(built)
}

fn run(
    globals: &Globals,
    loaded: &Loaded,
    container: &ContainerSpec,
    build: &Build,
) -> io::Result<()> {
    let mut command = Command::new("docker");
    command.current_dir(&loaded.compose_dir).args(["build", &format!("--tag={}", container.image)]);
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
    command.args(container.platform.iter().map(|platform| format!("--platform={platform}")));
    let directory = Some(loaded.compose_dir.join(&build.context)).filter(|path| path.is_dir());
    if build.dockerfile_inline.is_some() {
        command.arg("--file=-");
    } else if let Some(file) = &build.dockerfile {
        command.arg("--file").arg(directory.clone().unwrap_or_default().join(file));
    }
    command.arg("--").arg(directory.unwrap_or_else(|| build.context.clone().into()));
    // Standard output is for the result of the apply.
    let mut child = command.stdin(Stdio::piped()).stdout(io::stderr()).spawn()?;
    let written = child.stdin.take().map(|mut input| {
        input.write_all(build.dockerfile_inline.as_deref().unwrap_or_default().as_bytes())
    });
    match child.wait()? {
        status if status.success() => written.unwrap_or(Ok(())),
        status => Err(io::Error::other(status.to_string())),
    }
}
