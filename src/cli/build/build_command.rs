//! Runs `docker build` for one image and platform.

use super::context;
use super::docker::not_started;
use crate::Globals;
use crate::output::notice;
use jaco_manifest::{BuildStep, Loaded, ObjectSource};
use jaco_model::Fault;
use jaco_model::image::{canonical_reference, familiar};
use std::io::{self, Write};
use std::process::{Command, Stdio};

/// One run of `docker build`.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) tag: String,
    /// `None` is the builder's own platform.
    pub(crate) platform: Option<String>,
}

/// The caller's `docker build`, and the images that it has made so far.
pub(crate) struct Builder<'a> {
    globals: &'a Globals,
    loaded: &'a Loaded,
    /// False for the legacy builder and old clients, which reject `--load` and need none.
    is_buildx: bool,
    done: Vec<(&'a BuildStep, Target)>,
}

impl<'a> Builder<'a> {
    pub(crate) fn new(globals: &'a Globals, loaded: &'a Loaded) -> Builder<'a> {
        let help = Command::new("docker").args(["build", "--help"]).output();
        let is_buildx =
            help.is_ok_and(|help| String::from_utf8_lossy(&help.stdout).contains("--load"));
        Builder { globals, loaded, is_buildx, done: Vec::new() }
    }

    /// Fails if the build would read JACO's copies of a host directory.
    pub(crate) fn check_context(&self, step: &BuildStep) -> Result<(), Fault> {
        context::check(&self.loaded.compose_dir, &step.build, self.is_buildx)
            .map_err(|fault| fault.with_service(&step.service))
    }

    pub(crate) fn run(&mut self, step: &'a BuildStep, target: &Target) -> io::Result<()> {
        let mut command = self.command(step, target);
        // Standard output is for the result of the apply.
        let mut child =
            command.stdin(Stdio::piped()).stdout(io::stderr()).spawn().map_err(not_started)?;
        let inline = step.build.dockerfile_inline.as_deref().unwrap_or_default();
        let written = child.stdin.take().map(|mut input| input.write_all(inline.as_bytes()));
        self.done.push((step, target.clone()));
        match child.wait()? {
            status if status.success() => written.unwrap_or(Ok(())),
            status => Err(io::Error::other(status.to_string())),
        }
    }

    /// Lets later builds read the images of a step that Docker already has.
    pub(crate) fn reuse(&mut self, step: &'a BuildStep, targets: Vec<Target>) {
        self.done.extend(targets.into_iter().map(|target| (step, target)));
    }

    fn command(&self, step: &BuildStep, target: &Target) -> Command {
        let Builder { globals, loaded, .. } = self;
        let build = &step.build;
        let mut command = Command::new("docker");
        command.current_dir(&loaded.compose_dir).args(["build", &format!("--tag={}", target.tag)]);
        // Attestations carry the time of the build, so every build would be another image.
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
        // A builder in a container otherwise keeps the result to itself.
        command.args(self.is_buildx.then_some("--load")).args(globals.quiet.then_some("--quiet"));
        for flag in &build.flags {
            if flag == "--pull=true" && !step.bases.is_empty() {
                notice(globals, "warning: `pull` is left out, because a base image was built here");
            } else if !flag.starts_with("--tag=") || target.tag == step.image {
                command.arg(flag);
            }
        }
        // Docker takes an argument without a value from its environment.
        command.envs(
            build.values("--build-arg=").filter_map(|name| loaded.variables.get_key_value(name)),
        );
        command.args(target.platform.iter().map(|platform| format!("--platform={platform}")));
        if !step.bases.is_empty() {
            // Only the engine's own builder sees the engine's images.
            command.env_remove("BUILDX_BUILDER").args(base_flags(&self.done, step, target));
        }
        self.add_secrets(&mut command, step);
        let directory = Some(loaded.compose_dir.join(&build.context)).filter(|path| path.is_dir());
        if build.dockerfile_inline.is_some() {
            command.arg("--file=-");
        } else if let Some(file) = &build.dockerfile {
            command.arg("--file").arg(directory.clone().unwrap_or_default().join(file));
        }
        command.arg("--").arg(directory.unwrap_or_else(|| build.context.clone().into()));
        command
    }

    /// Passes secrets as files and variables, because all users can read a command line.
    fn add_secrets(&self, command: &mut Command, step: &BuildStep) {
        // The flag's value is a line of CSV.
        let quote = |field: String| format!("\"{}\"", field.replace('"', "\"\""));
        for (index, (id, source)) in step.secrets.iter().enumerate() {
            let mut variable = |value: Option<&String>| {
                let name = format!("JACO_BUILD_SECRET_{index}");
                command.env(&name, value.map_or("", String::as_str));
                format!("env={name}")
            };
            let source = match source {
                ObjectSource::File(path) => format!("src={path}"),
                ObjectSource::Environment(name) => variable(self.loaded.variables.get(name)),
                ObjectSource::Content(text) => variable(Some(text)),
            };
            command.arg(format!("--secret={},{}", quote(format!("id={id}")), quote(source)));
            // Clients before Docker 23 have BuildKit, but not as the default.
            command.env("DOCKER_BUILDKIT", "1");
        }
    }
}

/// Points each name of a base to the one among the builds `done` that has the target's platform.
pub(crate) fn base_flags(
    done: &[(&BuildStep, Target)],
    step: &BuildStep,
    target: &Target,
) -> Vec<String> {
    let mut flags = Vec::new();
    for (name, image) in &step.bases {
        let mut builds = done.iter().filter(|(base, _)| base.image == *image);
        let same = builds.clone().find(|(_, built)| built.platform == target.platform);
        let tag = same.map_or(image, |(_, built)| &built.tag);
        // The legacy builder has no named contexts, and needs none to find an image by its name.
        if tag != image || !builds.any(|(base, _)| base.makes(name)) {
            let canonical = canonical_reference(name);
            // BuildKit looks a context up by the shortest form of its name.
            let name = familiar(&canonical).trim_end_matches(":latest");
            flags.push(format!("--build-context={name}=docker-image://{tag}"));
        }
    }
    flags
}
