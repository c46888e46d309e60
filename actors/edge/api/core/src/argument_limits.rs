//! Linux's limits on the arguments and variables of a new program; see execve(2).
//!
//! Beyond them, Docker creates the container, and each start fails with "argument list too long".
//! The limits depend on the host, so only what fits on none of a service's nodes is refused. No
//! message has a value, since it may be a secret.

use jaco_endpoints::view::Warning;
use jaco_model::entity::Node;
use jaco_model::spec::{
    ContainerSpec, DeploymentSpec, HealthcheckTest, ProbeCheck, ServiceMode, ServiceSpec,
};
use jaco_model::template::expand;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use std::collections::BTreeMap;

pub(crate) const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// One argument or variable may have 32 pages, with its final NUL. Pages have 4 KiB on x86-64.
const STRING_MAX: usize = 128 * KIB;
/// Other processors can have pages of up to 64 KiB.
const STRING_MAX_WITH_LARGE_PAGES: usize = 2 * MIB;
/// All of them may have a quarter of the stack's limit, which is usually 8 MiB.
const USUAL_TOTAL_MAX: usize = 2 * MIB;
/// No limit of the stack raises the total beyond this.
const TOTAL_MAX: usize = 6 * MIB;
/// Each string also has a pointer in the total.
const POINTER_SIZE: usize = 8;

/// A program that would be started, by the sizes of its arguments and variables.
#[derive(Clone, Debug, Default)]
pub struct Program<'a> {
    /// With the field that has each of them.
    arguments: Vec<(&'a str, usize)>,
    /// The size of `NAME=value`, by name.
    variables: BTreeMap<&'a str, usize>,
}

/// A limit that a program is beyond.
#[derive(Debug)]
enum Excess {
    OnAllHosts(Fault),
    OnUsualHosts(Fault),
}

impl<'a> Program<'a> {
    /// Returns a program with the variables of a container, whose placeholders count as empty.
    pub fn in_container(container: &'a ContainerSpec) -> Program<'a> {
        let mut program = Program::default();
        for (name, value) in &container.environment {
            program.set_variable(name, &expand(value, |_| Some(String::new())));
        }
        program
    }

    #[must_use]
    pub fn with_arguments(mut self, field: &'a str, arguments: &[String]) -> Program<'a> {
        self.arguments.extend(arguments.iter().map(|argument| (field, argument.len())));
        self
    }

    #[must_use]
    pub fn with_variables(mut self, all: impl Iterator<Item = (&'a str, &'a str)>) -> Program<'a> {
        all.for_each(|(name, value)| self.set_variable(name, value));
        self
    }

    /// Returns the main program of a container, without the arguments of its image.
    pub fn of_container(container: &'a ContainerSpec) -> Program<'a> {
        Program::in_container(container)
            .with_arguments("entrypoint", container.entrypoint.as_deref().unwrap_or_default())
            .with_arguments("command", container.command.as_deref().unwrap_or_default())
    }

    /// Refuses a program that can start on none of `nodes`.
    ///
    /// # Errors
    /// Names the argument or variable, and the limit.
    pub fn check<'n>(&self, nodes: impl Iterator<Item = &'n Node>) -> Result<(), Fault> {
        match self.excess(string_max(nodes)) {
            Some(Excess::OnAllHosts(fault)) => Err(fault),
            Some(Excess::OnUsualHosts(_)) | None => Ok(()),
        }
    }

    fn set_variable(&mut self, name: &'a str, value: &str) {
        self.variables.insert(name, name.len() + "=".len() + value.len());
    }

    fn excess(&self, string_max: usize) -> Option<Excess> {
        let refusal = self.long_string(string_max).or_else(|| self.large_total(TOTAL_MAX));
        let warning = || self.long_string(STRING_MAX).or_else(|| self.large_total(USUAL_TOTAL_MAX));
        refusal.map(Excess::OnAllHosts).or_else(|| warning().map(Excess::OnUsualHosts))
    }

    fn long_string(&self, limit: usize) -> Option<Fault> {
        let rule = format!("but Linux needs each to be smaller than {} KiB", limit / KIB);
        if let Some((name, size)) = self.variables.iter().find(|(_, size)| **size >= limit) {
            // The name can be the long part.
            let message =
                format!("the variable {name:.100} has {size} bytes with its name, {rule}");
            return Some(too_large(message, *size, limit));
        }
        let (field, size) = self.arguments.iter().find(|(_, size)| *size >= limit)?;
        Some(too_large(format!("an argument of `{field}` has {size} bytes, {rule}"), *size, limit))
    }

    fn large_total(&self, limit: usize) -> Option<Fault> {
        let sizes = self.arguments.iter().map(|(_, size)| size).chain(self.variables.values());
        let total: usize = sizes.map(|size| size + 1 + POINTER_SIZE).sum();
        if total <= limit {
            return None;
        }
        let message = format!(
            "the arguments and variables of a program take {total} bytes, but Linux allows {} MiB",
            limit / MIB
        );
        Some(too_large(message, total, limit))
    }
}

/// Refuses a service whose replicas can never start or become healthy. Returns warnings of the other
/// programs that are too large, since a deployment can work without them.
pub(crate) fn check(state: &State, spec: &DeploymentSpec) -> Result<Vec<Warning>, Fault> {
    let mut warnings = Vec::new();
    for service in spec.services.values() {
        let nodes = state.nodes.values().map(AsRef::as_ref);
        let string_max = string_max(nodes.filter(|node| service.placement.admits(node)));
        let has_replicas =
            !service.is_scheduled() && service.mode != ServiceMode::Replicated { replicas: 0 };
        let essential = essential_programs(service).into_iter().map(|own| (own, has_replicas));
        let all = essential.chain(other_programs(service).into_iter().map(|own| (own, false)));
        let mut warning = None;
        for (program, is_essential) in all {
            let located = |fault: Fault, remark: &str| {
                let message = format!("services.{}: {}{remark}", service.name, fault.message);
                Fault { message, ..fault }.with_service(&service.name)
            };
            match program.excess(string_max) {
                Some(Excess::OnAllHosts(fault)) if is_essential => return Err(located(fault, "")),
                Some(Excess::OnAllHosts(fault)) => warning = warning.or(Some(located(fault, ""))),
                Some(Excess::OnUsualHosts(fault)) => {
                    warning = warning.or(Some(located(fault, " on most hosts")));
                }
                None => {}
            }
        }
        warnings.extend(warning);
    }
    Ok(warnings)
}

fn essential_programs(service: &ServiceSpec) -> Vec<Program<'_>> {
    let container = &service.container;
    let mut programs = vec![Program::of_container(container)];
    let test = match container.healthcheck.as_ref().map(|healthcheck| &healthcheck.test) {
        Some(HealthcheckTest::Command(command)) => command,
        Some(HealthcheckTest::Shell(line)) => std::slice::from_ref(line),
        Some(HealthcheckTest::Inherit | HealthcheckTest::Disabled) | None => return programs,
    };
    programs.push(Program::in_container(container).with_arguments("healthcheck.test", test));
    programs
}

fn other_programs(service: &ServiceSpec) -> Vec<Program<'_>> {
    let container = &service.container;
    let program = |field, command| Program::in_container(container).with_arguments(field, command);
    let mut programs = Vec::new();
    for (field, hooks) in [("post_start", &container.post_start), ("pre_stop", &container.pre_stop)]
    {
        for hook in hooks {
            let variables = hook.environment.iter().map(|(name, value)| (&**name, &**value));
            programs.push(program(field, &hook.command).with_variables(variables));
        }
    }
    for probe in service.probe.iter().flat_map(|both| both.readiness.iter().chain(&both.liveness)) {
        if let ProbeCheck::Exec { command } = &probe.check {
            programs.push(program("x-jaco.probe", command));
        }
    }
    for command in service.schedules.iter().filter_map(|schedule| schedule.command.as_ref()) {
        programs.push(program("x-jaco.cron", command));
    }
    programs
}

/// Without a node, any kind may come.
fn string_max<'n>(nodes: impl Iterator<Item = &'n Node>) -> usize {
    let of_node = |node: &Node| match node.facts.platform.arch.as_str() {
        "amd64" => STRING_MAX,
        _ => STRING_MAX_WITH_LARGE_PAGES,
    };
    nodes.map(of_node).max().unwrap_or(STRING_MAX_WITH_LARGE_PAGES)
}

fn too_large(message: String, size: usize, limit: usize) -> Fault {
    Fault::new(ErrorCode::LimitExceeded, message)
        .with("size", size)
        .with("limit", limit)
        .with("hint", "pass large data in a file, such as a config or a secret")
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::spec::{Healthcheck, Hook};
    use std::sync::Arc;

    /// Returns the refusal, or else the warnings, of the service `web` on nodes of these kinds.
    fn checked(archs: &[&str], change: impl FnOnce(&mut ServiceSpec)) -> Result<String, String> {
        let mut state = State::default();
        for arch in archs {
            let mut node = fixtures::node(arch, arch, 1);
            node.facts.platform.arch = (*arch).to_owned();
            state.nodes.insert(node.id.clone(), Arc::new(node));
        }
        let mut service = fixtures::service("web", &[]);
        change(&mut service);
        let warnings = check(&state, &fixtures::deployment("shop", &[service]));
        let warnings = warnings.map_err(|fault| fault.message)?;
        Ok(warnings.into_iter().map(|warning| warning.message).collect())
    }

    fn with_variable(size: usize) -> impl FnOnce(&mut ServiceSpec) {
        move |web| _ = web.container.environment.insert("KEY".into(), "x".repeat(size - 4))
    }

    #[test]
    fn a_variable_is_refused_from_the_first_size_that_no_node_can_start() {
        assert_eq!(checked(&["amd64"], with_variable(131_071)), Ok(String::new()));
        let refusal = "services.web: the variable KEY has 131072 bytes with its name, but Linux \
                       needs each to be smaller than 128 KiB";
        assert_eq!(checked(&["amd64"], with_variable(131_072)), Err(refusal.to_owned()));

        let mixed = ["amd64", "arm64"];
        assert_eq!(checked(&mixed, with_variable(131_072)), Ok(format!("{refusal} on most hosts")));
        assert!(checked(&mixed, with_variable(2 * MIB)).unwrap_err().ends_with("2048 KiB"));
        let on_amd64 = |web: &mut ServiceSpec| {
            with_variable(131_072)(web);
            web.placement.hosts = vec!["amd64".into()];
        };
        assert_eq!(checked(&mixed, on_amd64), Err(refusal.to_owned()));
    }

    #[test]
    fn a_refusal_names_the_field_of_an_argument() {
        let long = || vec!["x".repeat(200_000)];
        let refusal = |change: &dyn Fn(&mut ContainerSpec)| {
            checked(&["amd64"], |web| change(&mut web.container)).unwrap_err()
        };
        assert!(refusal(&|own| own.command = Some(long())).contains("of `command` has 200000"));
        assert!(refusal(&|own| own.entrypoint = Some(long())).contains("of `entrypoint`"));
        for test in [HealthcheckTest::Command(long()), HealthcheckTest::Shell(long().concat())] {
            let healthcheck = Healthcheck {
                test,
                interval: None,
                timeout: None,
                retries: None,
                start_period: None,
                start_interval: None,
            };
            let refusal = refusal(&|own| own.healthcheck = Some(healthcheck.clone()));
            assert!(refusal.contains("of `healthcheck.test`"), "{refusal}");
        }
    }

    #[test]
    fn many_short_arguments_count_with_their_pointers() {
        let words = |count| {
            checked(&["amd64"], |web| web.container.command = Some(vec!["x".to_owned(); count]))
        };
        assert_eq!(words(200_000), Ok(String::new()));
        assert!(words(210_000).unwrap().ends_with("allows 2 MiB on most hosts"));
        assert!(
            words(630_000).unwrap_err().ends_with("take 6300000 bytes, but Linux allows 6 MiB")
        );
    }

    #[test]
    fn a_program_that_the_deployment_can_do_without_gets_a_warning() {
        let without_replicas = |web: &mut ServiceSpec| {
            with_variable(200_000)(web);
            web.mode = ServiceMode::Replicated { replicas: 0 };
        };
        assert!(checked(&["amd64"], without_replicas).unwrap().contains("the variable KEY"));
        let hook = Hook {
            command: vec!["x".repeat(200_000)],
            user: None,
            privileged: false,
            working_dir: None,
            environment: BTreeMap::new(),
        };
        let warning = checked(&["amd64"], |web| web.container.pre_stop.push(hook)).unwrap();
        assert!(warning.contains("of `pre_stop`"), "{warning}");
    }

    #[test]
    fn a_placeholder_may_be_shorter_than_its_text() {
        let value = "{{.Task.Slot}}".repeat(10_000);
        let change =
            |web: &mut ServiceSpec| _ = web.container.environment.insert("K".into(), value);
        assert_eq!(checked(&["amd64"], change), Ok(String::new()));
    }
}
