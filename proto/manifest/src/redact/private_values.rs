//! Chooses the values of a service that text from the engine or a program must not repeat.
//!
//! A node cannot tell which values were encrypted. It hides those that look like credentials, and
//! all others that are too distinct to occur by chance.

#[cfg(test)]
mod tests;

use super::arguments::{Arguments, names_credential};
use super::decrypted::{DISTINCT_LENGTH, PART_LENGTH};
use super::{REDACTED, looks_secret, quotations, without_passwords};
use jaco_model::Fault;
use jaco_model::spec::{
    ContainerSpec, DeploymentSpec, HealthcheckTest, MountKind, ProbeCheck, ServiceSpec,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The most letters of a word that counts as language, such as `healthcheck`.
const PLAIN_WORD_MAX: usize = 14;

/// The values to hide, in each of their spellings. `Debug` shows none.
pub struct PrivateValues(BTreeSet<String>);

impl PrivateValues {
    pub fn of_service(service: &ServiceSpec, deployment: &DeploymentSpec) -> PrivateValues {
        let mut values = Collector::default();
        values.add_commands(&service.container);
        values.add_settings(&service.container);
        values.add_mounts(&service.container, deployment);
        if let Some(probes) = &service.probe {
            for probe in probes.readiness.iter().chain(&probes.liveness) {
                values.add_probe(&probe.check);
            }
        }
        values.finish()
    }

    pub fn of_command(command: &[String]) -> PrivateValues {
        let mut values = Collector::default();
        values.add_command(command);
        values.finish()
    }

    pub fn hide_in_text(&self, text: &str) -> String {
        quotations::hide(text, &self.0)
    }

    /// Hides the values in the fault of an engine's operation, a hook or a check. Returns any other
    /// fault unchanged.
    pub fn hide_in_fault(&self, mut fault: Fault) -> Fault {
        let has_foreign_text =
            ["op", "hook", "output"].iter().any(|key| fault.detail(key).is_some());
        if !has_foreign_text {
            return fault;
        }
        fault.message = self.hide_in_text(&fault.message);
        for key in ["reason", "output"] {
            if let Some(text) = fault.details.get_mut(key) {
                *text = self.hide_in_text(text);
            }
        }
        fault
    }
}

impl fmt::Debug for PrivateValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrivateValues").finish_non_exhaustive()
    }
}

#[derive(Default)]
struct Collector {
    credentials: Vec<String>,
    others: Vec<String>,
    /// Programs and mounted paths, without which an error would be useless.
    shown_names: Vec<String>,
}

impl Collector {
    fn add_commands(&mut self, container: &ContainerSpec) {
        let process = container.entrypoint.iter().chain(&container.command).flatten();
        self.add_command(&Vec::from_iter(process.cloned()));
        for hook in container.post_start.iter().chain(&container.pre_stop) {
            self.add_command(&hook.command);
            self.add_map(&hook.environment);
            for value in hook.user.iter().chain(&hook.working_dir) {
                self.add_value(value);
            }
        }
        match container.healthcheck.as_ref().map(|check| &check.test) {
            Some(HealthcheckTest::Command(command)) => self.add_command(command),
            Some(HealthcheckTest::Shell(line)) => self.add_line(line),
            Some(HealthcheckTest::Inherit | HealthcheckTest::Disabled) | None => {}
        }
    }

    fn add_settings(&mut self, container: &ContainerSpec) {
        for map in [
            &container.environment,
            &container.labels,
            &container.annotations,
            &container.logging.options,
            &container.storage_opt,
            &container.security.sysctls,
        ] {
            self.add_map(map);
        }
        let texts =
            [&container.user, &container.working_dir, &container.hostname, &container.domainname];
        for value in texts.into_iter().flatten().chain(&container.group_add) {
            self.add_value(value);
        }
    }

    fn add_mounts(&mut self, container: &ContainerSpec, deployment: &DeploymentSpec) {
        for mount in &container.mounts {
            self.shown_names.push(mount.target.clone());
            if let MountKind::Bind { source, .. } = &mount.kind {
                self.shown_names.push(source.clone());
            }
        }
        for volume in deployment.volumes.values() {
            self.shown_names.push(volume.name.clone());
            self.shown_names.extend(volume.driver_opts.get("device").cloned());
            self.add_map(&volume.driver_opts);
        }
    }

    fn add_probe(&mut self, check: &ProbeCheck) {
        match check {
            ProbeCheck::Exec { command } => self.add_command(command),
            ProbeCheck::Http(http) => {
                self.add_map(&http.headers);
                if let Some((_, query)) = http.path.split_once('?') {
                    self.add_value(query);
                }
            }
            ProbeCheck::Tcp { .. } | ProbeCheck::Grpc { .. } => {}
        }
    }

    fn add_command(&mut self, command: &[String]) {
        self.credentials.extend(passwords_in(&command.join(" ")));
        let has_script =
            matches!(command, [shell, flag, ..] if shell.ends_with("sh") && flag == "-c");
        for (index, item) in command.iter().enumerate() {
            if index == 0 || (has_script && index == 2) {
                self.add_line(item);
            } else {
                self.add_value(item);
            }
        }
    }

    /// Adds a text that starts with a program, unless it starts with an option or an assignment.
    fn add_line(&mut self, line: &str) {
        let line = line.trim();
        let (first, arguments) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        if first.starts_with('-') || (first.contains('=') && !first.starts_with('/')) {
            self.add_value(line);
            return;
        }
        self.credentials.extend(passwords_in(line));
        self.shown_names.push(first.to_owned());
        self.add_value(arguments);
    }

    fn add_map(&mut self, map: &BTreeMap<String, String>) {
        for (name, value) in map {
            if looks_secret(name) || names_credential(name) {
                self.credentials.push(value.trim().to_owned());
            }
            self.add_value(value);
        }
    }

    /// Also adds the words of the value, because a program may quote only one.
    fn add_value(&mut self, value: &str) {
        let is_separator =
            |character: char| character.is_whitespace() || "=,;&\"'{}".contains(character);
        self.credentials.extend(passwords_in(value));
        self.others.push(value.trim().to_owned());
        self.others.extend(value.split(is_separator).map(str::to_owned));
    }

    fn finish(self) -> PrivateValues {
        let is_shown = |value: &str| self.shown_names.iter().any(|name| name.contains(value));
        let others =
            self.others.iter().filter(|value| is_distinct(value) && !is_shown(value.as_str()));
        let credentials = self.credentials.iter().filter(|value| value.len() >= PART_LENGTH);
        let hidden = credentials.chain(others).map(String::as_str);
        PrivateValues(hidden.flat_map(quotations::spellings).collect())
    }
}

fn is_distinct(value: &str) -> bool {
    let mut after_initial = value.trim_start_matches("--").chars().skip(1);
    let is_plain_word = value.len() <= PLAIN_WORD_MAX && after_initial.all(char::is_lowercase);
    value.len() >= DISTINCT_LENGTH && !is_plain_word
}

/// Returns the parts of `text` that the redaction of a document replaces.
fn passwords_in(text: &str) -> Vec<String> {
    let shown = Arguments::default().redact(&without_passwords(text));
    let mut kept_parts = shown.split(REDACTED);
    let mut rest = text.strip_prefix(kept_parts.next().unwrap_or_default()).unwrap_or_default();
    let mut passwords = Vec::new();
    for kept in kept_parts {
        let parts = if kept.is_empty() { None } else { rest.split_once(kept) };
        let (replaced, after) = parts.unwrap_or((rest, ""));
        let password = replaced.trim_matches(['"', '\'']);
        passwords.push(password.to_owned());
        // In a list of options, the redaction also covers those after the password.
        passwords.extend(password.split_once([',', ';', '&']).map(|(first, _)| first.to_owned()));
        rest = after;
    }
    passwords
}
