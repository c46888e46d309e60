//! Plans `apply --build`: the images to build, their bases and secrets, and their order.
//!
//! Only the client has the Dockerfiles. The errors here fail no apply that builds nothing.

use super::build_inputs::inputs;
use super::secrets_configs::{self, Kind, ObjectSource};
use super::service;
use crate::compile::decode::context::{Context, Item};
use crate::compile::{Build, top_level};
use crate::{Files, Loaded, Variables};
use jaco_model::image::canonical_reference;
use jaco_model::name::normalise_path;
use jaco_model::spec::{ContainerSpec, DeploymentSpec};
use jaco_model::{ErrorCode, Fault, ServiceName};
use std::collections::BTreeMap;
use std::path::Path;

const CONTEXT_FLAG: &str = "--build-context=";

/// The build of one service.
#[derive(Debug)]
pub struct BuildStep {
    pub service: ServiceName,
    pub image: String,
    pub platform: Option<String>,
    /// Without the contexts that are in `bases`.
    pub build: Build,
    /// The images of earlier steps that this one reads, each after its name in the Dockerfile.
    pub bases: Vec<(String, String)>,
    /// The secrets, by their id in the Dockerfile.
    pub secrets: Vec<(String, ObjectSource)>,
}

impl BuildStep {
    fn new(service: &ServiceName, container: &ContainerSpec, build: &Build) -> BuildStep {
        BuildStep {
            service: service.clone(),
            image: container.image.clone(),
            platform: container.platform.clone(),
            build: build.clone(),
            bases: Vec::new(),
            secrets: Vec::new(),
        }
    }

    /// Returns true if the build gets this name, as its image or as one of its `tags`.
    pub fn makes(&self, reference: &str) -> bool {
        let wanted = canonical_reference(reference);
        let mut names = self.build.values("--tag=").chain([self.image.as_str()]);
        names.any(|name| canonical_reference(name) == wanted)
    }

    fn contexts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.build.values(CONTEXT_FLAG).filter_map(|context| context.split_once('='))
    }

    fn invalid(&self, field: &str, problem: &str) -> Fault {
        let path = format!("services.{}.build{field}", self.service);
        Fault::new(ErrorCode::ValidationFailed, format!("{path}: {problem}")).with_path(path)
    }
}

/// Returns the builds of a deployment, each after its bases.
///
/// # Errors
/// Fails on a cycle, on a `service:` context without a build, and on a secret without a value.
pub fn plan_builds(
    loaded: &Loaded,
    spec: &DeploymentSpec,
    builds: &BTreeMap<ServiceName, Build>,
    files: &dyn Files,
) -> Result<Vec<BuildStep>, Fault> {
    let enabled = spec.services.values().filter_map(|service| {
        Some(BuildStep::new(&service.name, &service.container, builds.get(&service.name)?))
    });
    let mut steps = Vec::from_iter(enabled);
    let mut next = 0;
    while next < steps.len() {
        add_contexts(loaded, spec, &mut steps, next)?;
        add_disabled_bases(loaded, spec, files, &mut steps, next);
        next += 1;
    }
    let cx = &mut Context::default();
    let root = Item::root(&loaded.compose).map(cx, &top_level::COMPOSE);
    let declared = secrets_configs::decode_declared(cx, &root);
    for index in 0..steps.len() {
        let bases = image_bases(loaded, files, &steps, &steps[index]);
        let step = &mut steps[index];
        step.bases.extend(bases);
        let is_base = |context: &str| {
            step.bases.iter().any(|(name, _)| context.starts_with(&format!("{name}=")))
        };
        step.build.flags.retain(|flag| !flag.strip_prefix(CONTEXT_FLAG).is_some_and(is_base));
        for (id, key) in &step.build.secrets {
            let problem = format!("declare the secret \"{key}\" with `file` or `environment`");
            let source = declared.source_of(Kind::Secret, key);
            let source = source.ok_or_else(|| step.invalid(".secrets", &problem))?;
            step.secrets.push((id.clone(), source.clone()));
        }
    }
    sorted(spec, steps)
}

/// Resolves the `service:` contexts of a step. A service of a disabled profile becomes a step.
fn add_contexts(
    loaded: &Loaded,
    spec: &DeploymentSpec,
    steps: &mut Vec<BuildStep>,
    index: usize,
) -> Result<(), Fault> {
    let contexts = steps[index].contexts().filter_map(|(name, value)| {
        Some((name.to_owned(), ServiceName::new(value.strip_prefix("service:")?)))
    });
    for (name, service) in Vec::from_iter(contexts) {
        if !steps.iter().any(|step| step.service == service) {
            steps.extend(disabled_step(loaded, spec, service.as_str()));
        }
        let Some(base) = steps.iter().find(|step| step.service == service) else {
            let problem = format!("{name} needs a service \"{service}\" that has `build`");
            return Err(steps[index].invalid(".additional_contexts", &problem));
        };
        let image = base.image.clone();
        steps[index].bases.push((name, image));
    }
    Ok(())
}

/// Makes a step of each service of a disabled profile whose image a step reads by name.
fn add_disabled_bases(
    loaded: &Loaded,
    spec: &DeploymentSpec,
    files: &dyn Files,
    steps: &mut Vec<BuildStep>,
    index: usize,
) {
    let disabled =
        loaded.disabled.iter().filter_map(|entry| disabled_step(loaded, spec, &entry.key));
    let disabled = Vec::from_iter(disabled);
    let bases = image_bases(loaded, files, &disabled, &steps[index]);
    for step in
        disabled.into_iter().filter(|step| bases.iter().any(|(_, image)| *image == step.image))
    {
        // Profiles often hold variants of one image, of which the enabled one counts.
        if !steps.iter().any(|enabled| enabled.makes(&step.image)) {
            steps.push(step);
        }
    }
}

fn disabled_step(loaded: &Loaded, spec: &DeploymentSpec, name: &str) -> Option<BuildStep> {
    let item = Item::root(&loaded.disabled.iter().find(|entry| entry.key == name)?.value);
    let mut draft = service::decode(&mut Context::default(), name, &item.location, &item);
    if draft.container.image.is_empty() {
        draft.container.image = format!("{}-{name}", spec.name).to_ascii_lowercase();
    }
    Some(BuildStep::new(&draft.name, &draft.container, draft.build.as_ref()?))
}

/// Returns the bases that a step names as images, in its Dockerfile or in a context.
fn image_bases(
    loaded: &Loaded,
    files: &dyn Files,
    steps: &[BuildStep],
    step: &BuildStep,
) -> Vec<(String, String)> {
    let build = &step.build;
    let file = build.dockerfile.as_deref().unwrap_or("Dockerfile");
    let path = loaded.compose_dir.join(&build.context).join(file);
    // A context that is a URL has no file here.
    let read =
        || files.read(Path::new(&normalise_path(&path.to_string_lossy()))).unwrap_or_default();
    let text = build.dockerfile_inline.clone();
    let text = text.unwrap_or_else(|| String::from_utf8_lossy(&read()).into_owned());
    let mut arguments = Variables::new();
    for argument in build.values("--build-arg=") {
        let inherited = || Some((argument, loaded.variables.get(argument)?.as_str()));
        let pair = argument.split_once('=').or_else(inherited);
        arguments.extend(pair.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    let names = inputs(&text, &arguments, build.values("--target=").next());
    let images = names.iter().filter(|name| step.contexts().all(|(context, _)| context != *name));
    let images = images.map(|name| (name.as_str(), name.as_str()));
    let contexts = step
        .contexts()
        .filter_map(|(name, source)| Some((name, source.strip_prefix("docker-image://")?)));
    // A build from its own name extends the image that was there before.
    let others = images.chain(contexts).filter(|(_, image)| !step.makes(image));
    let base = |(name, image): (&str, &str)| {
        Some((name.to_owned(), steps.iter().find(|step| step.makes(image))?.image.clone()))
    };
    others.filter_map(base).collect()
}

/// Sorts steps topologically. `depends_on` counts unless it contradicts the bases, and so orders
/// the builds whose Dockerfile is elsewhere.
fn sorted(spec: &DeploymentSpec, mut left: Vec<BuildStep>) -> Result<Vec<BuildStep>, Fault> {
    let mut done = Vec::new();
    while !left.is_empty() {
        let is_ready = |step: &BuildStep| awaited_base(&left, step).is_none();
        let is_first = |step: &BuildStep| {
            let needed = dependencies(spec, &step.service);
            is_ready(step) && !left.iter().any(|other| needed.contains(&&other.service))
        };
        let next = left.iter().position(is_first).or_else(|| left.iter().position(is_ready));
        let next = next.ok_or_else(|| cycle(&left))?;
        done.push(left.remove(next));
    }
    Ok(done)
}

fn awaited_base<'a>(left: &'a [BuildStep], step: &BuildStep) -> Option<&'a BuildStep> {
    left.iter().find(|other| step.bases.iter().any(|(_, image)| *image == other.image))
}

/// Returns the services that a service depends on, directly or not.
fn dependencies<'a>(spec: &'a DeploymentSpec, service: &'a ServiceName) -> Vec<&'a ServiceName> {
    let mut found = Vec::new();
    let mut open = vec![service];
    while let Some(name) = open.pop() {
        for dependency in
            spec.services.get(name).into_iter().flat_map(|service| &service.depends_on)
        {
            if !found.contains(&&dependency.service) {
                found.push(&dependency.service);
                open.push(&dependency.service);
            }
        }
    }
    found
}

/// Reports a cycle. Each of the steps waits for another, so any walk runs into one.
fn cycle(left: &[BuildStep]) -> Fault {
    let mut step = &left[0];
    let mut names = Vec::new();
    while !names.contains(&step.service.as_str()) {
        names.push(step.service.as_str());
        step = awaited_base(left, step).unwrap_or(step);
    }
    let first = step.service.as_str();
    let names = Vec::from_iter(names.into_iter().skip_while(|name| *name != first).chain([first]));
    let path = names.join(" -> ");
    let fault = step.invalid("", &format!("images are built from each other: {path}"));
    fault.with("cycle", path).with("hint", "remove one `FROM` or `service:` context of the cycle")
}
