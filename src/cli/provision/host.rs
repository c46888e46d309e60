//! The steps on a host: connect, check, install, and run its `jaco`.

use super::Options;
use super::binary::{Program, USE_NEWER};
use super::docker::{Consent, Installation};
use super::session::Session;
use super::supply::Supply;
use super::system::{INSTALLED, System};
use crate::connect::ssh::{Destination, printable};
use crate::output::check::Check;
use crate::output::notice;
use crate::output::prompt::{has_terminal, require_yes};
use crate::release::Binary;
use crate::wait::progress::parse_timeout;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::ClusterView;
use jaco_model::{ErrorCode, Fault, Millis, level};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

const DOCKER_CHECK: &str = "docker";

/// The ids of the checks that the trial container makes.
pub const TRIAL_CHECKS: [&str; 5] = ["container", "mount", "pause", "signal", "memory"];

/// The output of `jaco node check`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct HostReport {
    /// True if no check has failed.
    pub ok: bool,
    /// The name that the node has or would have.
    pub node: String,
    /// The cluster whose data the host has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Known only while the daemon runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_name: Option<String>,
    /// Omitted unless a daemon responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub daemon_version: Option<String>,
    /// The highest level that the checking binary supports.
    pub feature_level: u32,
    pub socket: String,
    pub mesh_port: u16,
    /// The reason why the host wants a reboot. Release 0.9.0 does not look for one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wants_reboot: Option<String>,
    pub checks: Vec<Check>,
}

impl HostReport {
    fn failed_docker_check(&self) -> Option<&Check> {
        self.checks.iter().find(|check| check.id == DOCKER_CHECK && check.has_failed())
    }
}

/// A host on which commands run as root, and which has the binary to install.
pub(super) struct Host<'a> {
    globals: &'a Globals,
    options: &'a Options,
    /// The limit of the final checks.
    pub(super) timeout: Millis,
    /// The `--set` flags for `node check` and `install`.
    settings: Vec<String>,
    pub(super) system: System,
    // Declared before `session`, so that a temporary copy is removed before the connection ends.
    pub(super) program: Program,
    session: Session,
}

impl<'a> Host<'a> {
    /// Logs in, checks the system, and provides the binary without installing it.
    pub(super) fn connect(globals: &'a Globals, options: &'a Options) -> Result<Self, Failure> {
        let destination = options.host.parse::<Destination>();
        let destination =
            destination.map_err(|fault| fault.with("hint", "write ssh://[user@]host[:port]"))?;
        let file = options.file.as_deref().map(|path| Binary::of_file(globals, path));
        let supply =
            Supply::new(Vec::from_iter(file.transpose()?), options.release_url.as_deref())?;
        Host::open(globals, options, destination, |name, system| {
            system.check(name)?;
            let machine = system.processor();
            let installed = system.installed_version().unwrap_or_default();
            let keeps_package = system.package_manager().is_some() && options.file.is_none();
            if keeps_package || supply.keeps(&machine, &installed) {
                return Ok(None);
            }
            supply.binary(globals, name, &machine).map(Some)
        })
    }

    /// Logs in, and provides the binary that `choose` returns for the host's name and system.
    pub(super) fn open<'b>(
        globals: &'a Globals,
        options: &'a Options,
        destination: Destination,
        choose: impl FnOnce(&str, &System) -> Result<Option<&'b Binary>, Fault>,
    ) -> Result<Self, Failure> {
        let timeout = parse_timeout(options.timeout.as_deref().unwrap_or("2m"))?;
        let name = destination.host.clone();
        let say = |text: &str| notice(globals, &format!("{name}: {text}"));
        say("connecting");
        let mut session = Session::open(destination, globals.request_timeout)?;
        let system = System::of(&session)?;
        let file = choose(&name, &system)?;
        if let Some(user) = system.unprivileged_user() {
            session.use_sudo(&user)?;
        }
        let program = Program::provide(&session, &system, file, &say)?;
        refuse_too_old(&format!("the jaco for {name}"), &program.version)
            .map_err(|fault| fault.with("hint", USE_NEWER))?;
        let settings = settings(options);
        Ok(Host { globals, options, timeout, settings, system, program, session })
    }

    pub(super) fn destination(&self) -> &Destination {
        &self.session.destination
    }

    /// Announces a step.
    pub(super) fn say(&self, text: &str) {
        notice(self.globals, &format!("{}: {}", self.destination().host, printable(text)));
    }

    /// Checks the host and its way to `peers`. Fails with one error for each failed check, except
    /// for a missing engine that [`Host::install_docker`] can provide.
    pub(super) fn check(&self, peers: &[String]) -> Result<HostReport, Failure> {
        self.say(if peers.is_empty() {
            "checking the host"
        } else {
            "checking the connection to the cluster"
        });
        let name = &self.destination().host;
        self.refuse_downgrade(self.system.installed_version())?;
        let report = self.report(peers)?;
        self.refuse_downgrade(report.daemon_version.clone())?;
        self.refuse_old_member(&report)?;
        let mut failed = Vec::from_iter(report.checks.iter().filter(|check| check.has_failed()));
        if report.failed_docker_check().is_some() && self.plan_docker()?.is_some() {
            failed.retain(|check| check.id != DOCKER_CHECK);
        }
        let faults: Vec<Fault> = failed.iter().map(|check| fault(name, check)).collect();
        if faults.is_empty() {
            return Ok(report);
        }
        self.say("a check has failed, so nothing was changed");
        Err(Failure::manifest(faults))
    }

    fn refuse_downgrade(&self, present: Option<String>) -> Result<(), Fault> {
        let Some(newer) = present.filter(|version| self.program.is_older_than(version)) else {
            return Ok(());
        };
        let name = &self.destination().host;
        let ours = &self.program.version;
        let message = format!("{name} has JACO {newer}, which is newer than {ours}");
        Err(Fault::new(ErrorCode::VersionSkew, message).with("hint", USE_NEWER))
    }

    /// Returns the version of the daemon, or else that of the installed binary.
    pub(super) fn present_version(&self, report: &HostReport) -> Option<String> {
        report.daemon_version.clone().or_else(|| self.system.installed_version())
    }

    /// Refuses a member that would be cut off from its cluster once it has the new binary.
    pub(super) fn refuse_old_member(&self, report: &HostReport) -> Result<(), Fault> {
        let is_member = report.cluster_id.is_some();
        if is_member && let Some(version) = self.present_version(report) {
            refuse_too_old(&format!("node {}", printable(&report.node)), &version)?;
        }
        Ok(())
    }

    /// Runs `jaco node check`, whether or not the checks pass. It is repeated while the host joins,
    /// so it omits the trial container, which takes seconds.
    pub(super) fn report(&self, peers: &[String]) -> Result<HostReport, Failure> {
        let mut flags: Vec<String> = peers.iter().map(|peer| format!("--peer={peer}")).collect();
        flags.push("--no-trial".to_owned());
        self.node_check(&flags)
    }

    /// Adds the results of the trial container to `checks`. None of them is a failure.
    pub(super) fn run_trial(&self, checks: &mut Vec<Check>) -> Outcome {
        let all = self.node_check(&[])?.checks;
        checks.extend(all.into_iter().filter(|check| TRIAL_CHECKS.contains(&check.id.as_str())));
        Ok(())
    }

    fn node_check(&self, flags: &[String]) -> Result<HostReport, Failure> {
        let mut words = vec![&self.program.path, "--output=json", "node", "check"];
        words.extend(self.settings.iter().chain(flags).map(String::as_str));
        let output = self.session.output(&words, "")?;
        let report = document(&String::from_utf8_lossy(&output.stdout));
        report.map_err(|_| self.session.failure("jaco node check", &output))
    }

    /// Installs Docker Engine if the report shows none. Returns false if there was nothing to do.
    pub(super) fn install_docker(&self, report: &HostReport) -> Result<bool, Failure> {
        if report.failed_docker_check().is_none() {
            return Ok(false);
        }
        if let Some(installation) = self.plan_docker()? {
            installation.run(self.globals, &self.session)?;
        }
        // The distribution's engine may be too old.
        match self.report(&[])?.failed_docker_check() {
            Some(check) => Err(fault(&self.destination().host, check).into()),
            None => Ok(true),
        }
    }

    fn plan_docker(&self) -> Result<Option<Installation>, Failure> {
        let consent = Consent::of(self.globals, self.options.install_docker);
        Installation::plan(&self.session, &self.system.distribution(), consent)
    }

    /// Installs or repairs JACO, starts the daemon, and lets the user use its socket.
    pub(super) fn install(&self, report: &HostReport) -> Outcome {
        let version = &self.program.version;
        let is_member = report.cluster_id.is_some();
        if is_member && !self.program.is_installed() {
            self.confirm_update(report)?;
        }
        // The final checks cannot repeat these, because the node then has its address and ports.
        for check in report.checks.iter().filter(|check| ["address", "ports"].contains(&&*check.id))
        {
            if let Some(hint) = &check.hint {
                self.say(&format!("warning: {}: {} ({hint})", check.id, check.message));
            }
        }
        self.say(&if self.program.is_installed() {
            format!("checking the installation of {version}")
        } else {
            format!("installing {version}")
        });
        // The check has shown that a member has these settings.
        let settings = if is_member { &[] } else { self.settings.as_slice() };
        match self.system.package_manager() {
            Some(_) if settings.is_empty() => {
                self.session.run(&["systemctl", "start", "jaco.socket", "jaco.service"], "")?;
            }
            _ => drop(self.run_install(settings)?),
        }
        if !self.options.no_systemd_enable {
            self.session.run(&["systemctl", "enable", "jaco.service"], "")?;
        }
        let Some(user) = self.system.unprivileged_user() else { return Ok(()) };
        self.grant_access(&user, report)
    }

    /// Runs the program's `install`. Returns true if that has replaced a running daemon.
    pub(super) fn run_install(&self, flags: &[String]) -> Result<bool, Failure> {
        let mut words = vec![&self.program.path, "--output=json", "--quiet", "install"];
        words.extend(flags.iter().map(String::as_str));
        let done = document::<serde_json::Value>(&self.session.run(&words, "")?);
        Ok(done.is_ok_and(|report| report["restarted"] == true))
    }

    fn confirm_update(&self, report: &HostReport) -> Outcome {
        let question = format!(
            "{} is a member with another binary ({}); replace it with {} and restart its daemon?",
            report.node,
            self.system.installed_version().as_deref().unwrap_or("none"),
            self.program.version,
        );
        if self.globals.yes {
            return Ok(());
        }
        if !has_terminal() {
            return Err(Failure::usage(format!("{question} Confirm with --yes.")));
        }
        require_yes(&question)
    }

    fn grant_access(&self, user: &str, report: &HostReport) -> Outcome {
        // A new process of the user has the groups of a new login, unlike this session.
        let status = [
            "runuser",
            "-u",
            user,
            "--",
            INSTALLED,
            "--socket",
            &report.socket,
            "cluster",
            "status",
        ];
        if self.session.output(&status, "")?.status.success() {
            return Ok(());
        }
        self.say(&format!("adding {user} to group jaco, whose members control the cluster"));
        self.session.run(&["usermod", "--append", "--groups", "jaco", "--", user], "")?;
        let output = self.session.output(&status, "")?;
        if output.status.success() {
            Ok(())
        } else {
            Err(self.session.failure(&format!("using the socket as {user}"), &output))
        }
    }

    /// Runs the program against the host's daemon, and decodes its output.
    pub(super) fn jaco<T: DeserializeOwned>(
        &self,
        report: &HostReport,
        words: &[&str],
        input: &str,
    ) -> Result<T, Failure> {
        let start = [&self.program.path, "--output=json", "--socket", &report.socket];
        let words = [&start, words].concat();
        document(&self.session.run(&words, input)?).map_err(|error| {
            let name = &self.destination().host;
            Failure::internal(format!("{name}: cannot decode the output of jaco: {error}"))
        })
    }

    /// Runs a shell script that must succeed, and returns its standard output. If the first
    /// connection has ended, as after a reboot, `ssh` makes one for this script.
    pub(super) fn shell(&self, script: &str, arguments: &[&str]) -> Result<String, Failure> {
        self.session.run(&[&["sh", "-ec", script, "sh"], arguments].concat(), "")
    }

    /// Returns the cluster as the host sees it.
    pub(super) fn cluster(&self, report: &HostReport) -> Result<ClusterView, Failure> {
        self.jaco(report, &["cluster", "status"], "")
    }
}

/// Refuses a version before the last release. `what` names the program that has it.
pub(super) fn refuse_too_old(what: &str, version: &str) -> Result<(), Fault> {
    if level::of_version(version) < level::FLOOR {
        return Err(level::too_old(what, version));
    }
    Ok(())
}

/// Turns `--address` and `--set` into flags for the host. A later key overrides an earlier one.
fn settings(options: &Options) -> Vec<String> {
    let addresses = options.address.into_iter().flat_map(|ip| {
        let keys = [("listen_addr", 7000), ("cluster_addr", 7001)];
        keys.map(|(key, port)| format!("{key}=\"{}\"", SocketAddr::new(ip, port)))
    });
    addresses.chain(options.set.iter().cloned()).map(|setting| format!("--set={setting}")).collect()
}

/// Decodes the JSON object that follows anything that login scripts have printed.
fn document<T: DeserializeOwned>(stdout: &str) -> serde_json::Result<T> {
    serde_json::from_str(&stdout[stdout.rfind("\n{").unwrap_or(0)..])
}

/// Converts a failed check of the host `name`.
pub(super) fn fault(name: &str, check: &Check) -> Fault {
    let code = match check.id.as_str() {
        DOCKER_CHECK | "engine" => ErrorCode::DockerError,
        "disk" => ErrorCode::StorageLow,
        "clock" => ErrorCode::ClockSkew,
        "ports" => ErrorCode::PortConflict,
        "config" | "name" | "address" => ErrorCode::ValidationFailed,
        "outbound" | "inbound" | "peers" | "tunnel" => ErrorCode::NodeUnreachable,
        "node" => ErrorCode::WaitTimeout,
        _ => ErrorCode::Unsupported,
    };
    Fault::new(code, format!("{name}: {}", printable(&check.message)))
        .with("check", printable(&check.id))
        .with("hint", printable(check.hint.as_deref().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_login_scripts_is_skipped() {
        for noise in ["", "Welcome {user}\n"] {
            let text = format!("{noise}{{\n  \"a\": {{\n  }}\n}}\n");
            assert_eq!(document::<serde_json::Value>(&text).unwrap().to_string(), r#"{"a":{}}"#);
        }
    }
}
