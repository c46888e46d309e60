//! Words the results of the trial container: for each failure its likely cause, and its effect.
//!
//! They are only warnings, because such a host has always been able to join, and runs most services.

use super::Check;
use super::user_namespace;
use jaco_cli::exports::provision::TRIAL_CHECKS;
use jaco_daemon::config::Config;
use jaco_runtime::{Engine, HostTrial, TrialStep};
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

const SNAP: &str = "Docker's snap forbids that, so install Docker from a package";

/// Facts that explain a failure.
#[derive(Clone, Copy, Default)]
struct Suspects {
    is_snap: bool,
    is_in_user_namespace: bool,
}

/// Runs the trial. Without an engine there are no results, since another check has failed then.
pub(crate) async fn checks(config: &Config) -> Vec<Check> {
    let Ok(engine) = Engine::connect(&config.docker_host).await else { return Vec::new() };
    let suspects = Suspects {
        is_snap: engine.is_snap().await,
        is_in_user_namespace: jaco_kit::is_in_user_namespace(),
    };
    // Containers mount files from the data directory, which may not exist yet.
    let parent = config.data_dir.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new("/"));
    let directory = parent.join(format!("jaco-check-{}", std::process::id()));
    let created = DirBuilder::new().mode(0o700).create(&directory);
    let mut outcome = engine.try_host(&directory).await;
    let _ = fs::remove_dir_all(&directory);
    if let (Ok(trial), Err(error)) = (&mut outcome, created) {
        trial.mount = Err(format!("cannot create {}: {error}", directory.display()));
    }
    describe(outcome, suspects)
}

fn describe(outcome: Result<HostTrial, String>, suspects: Suspects) -> Vec<Check> {
    let [agent, mount, pause, signal, memory] = TRIAL_CHECKS;
    let trial = match outcome {
        Ok(trial) => trial,
        Err(reason) => {
            let effect = "backups, moves and standbys will not work";
            let cause = suspects.or("`journalctl -u docker` may say more");
            return vec![judge(agent, "start with JACO's settings", Err(reason), effect, cause)];
        }
    };
    let mount_cause = if suspects.is_snap {
        SNAP
    } else {
        "Docker may see other directories than this command, as in Docker Desktop"
    };
    let signal_cause = "AppArmor may deny it, which `journalctl -k` shows; then update the kernel";
    let memory_cause = "the kernel may lack the memory cgroup; on Raspberry Pi OS, add \
                        `cgroup_enable=memory` to cmdline.txt";
    vec![
        Check::ok(agent, "containers can start with JACO's settings"),
        judge(
            mount,
            "write to a directory of this host",
            trial.mount,
            "secrets, configs, project files and backups will not work",
            mount_cause,
        ),
        judge(
            pause,
            "be paused",
            trial.pause,
            "backups and standbys that pause a service will not work",
            suspects.or("the kernel may lack the freezer cgroup"),
        ),
        judge(
            signal,
            "get signals",
            trial.signal,
            "services may not stop, and PostgreSQL and nginx will not work",
            if suspects.is_snap { SNAP } else { signal_cause },
        ),
        judge(
            memory,
            "have a memory limit",
            trial.memory_limit,
            "limits will be ignored, so one service can take all memory",
            if suspects.is_in_user_namespace { user_namespace::NEEDS } else { memory_cause },
        ),
    ]
}

impl Suspects {
    /// Returns the cause that is known to be present, or else a general one.
    fn or(self, general: &'static str) -> &'static str {
        if self.is_snap {
            SNAP
        } else if self.is_in_user_namespace {
            user_namespace::NEEDS
        } else {
            general
        }
    }
}

fn judge(id: &str, ability: &str, step: TrialStep, effect: &str, cause: &str) -> Check {
    match step {
        Ok(()) => Check::ok(id, format!("containers can {ability}")),
        Err(reason) => {
            let message = format!("containers cannot {ability}: {reason}");
            Check::warn(id, message, &format!("{effect}; {cause}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_start_names_the_cause_that_is_present() {
        let hint = |suspects| describe(Err("denied".to_owned()), suspects).remove(0).hint.unwrap();
        let none = Suspects::default();
        assert!(hint(Suspects { is_snap: true, ..none }).contains("snap"));
        assert!(hint(Suspects { is_in_user_namespace: true, ..none }).contains("nesting"));
        assert!(hint(none).starts_with("backups, moves and standbys will not work; `journalctl"));
    }
}
