//! Finds the servers of PostgreSQL in a container, and gives a WAL receiver (ADR 0099) or the trial of an
//! upgrade its way to one.

use crate::engine::Engine;
use crate::error::{fault, is_not_found};
use crate::named_processes::{Status, statuses_in};
use bollard::models::ContainerCreateBody;
use jaco_model::InstanceId;
use jaco_postgres::container::{PROCESS_NAMES, USER_FILE_VARIABLE, USER_VARIABLE};
use jaco_runtime_core::EngineFault;
use std::fmt;

const OP: &str = "find PostgreSQL";

/// The first process of a running server.
#[derive(Clone, PartialEq, Eq)]
pub struct PostgresProcess {
    /// Its id in the container.
    pub pid: u32,
    /// Its user and group in the container, as `uid:gid`.
    pub owner: String,
    /// The container's `POSTGRES_USER`.
    pub user: Option<String>,
    /// The container's `POSTGRES_USER_FILE`.
    pub user_file: Option<String>,
    /// Tells two starts of a container apart.
    host_pid: u32,
    container: String,
    userns_mode: Option<String>,
    /// The container has another profile of AppArmor than the engine's default.
    has_own_profile: bool,
}

impl Engine {
    /// Returns the servers that run in an instance's container.
    pub async fn postgres_processes(
        &self,
        instance: &InstanceId,
    ) -> Result<Vec<PostgresProcess>, EngineFault> {
        let found = match self.inspect_container(&instance.to_string()).await {
            Err(error) if is_not_found(&error) => return Ok(Vec::new()),
            found => found.map_err(|error| fault(OP, &error))?,
        };
        let container = found.id.unwrap_or_default();
        let shift = self.id_shift(&container).await?;
        let environment = found.config.and_then(|config| config.env).unwrap_or_default();
        let variable = |name: &str| {
            let value =
                environment.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
            value.filter(|value| !value.is_empty()).map(str::to_owned)
        };
        let userns_mode = found.host_config.and_then(|host| host.userns_mode);
        let profile = found.app_armor_profile.unwrap_or_default();
        let all = statuses_in(container.clone(), &PROCESS_NAMES).await?;
        let describe = |status: &Status| {
            Some(PostgresProcess {
                pid: status.inner_pid,
                owner: status.owner(shift)?,
                user: variable(USER_VARIABLE),
                user_file: variable(USER_FILE_VARIABLE),
                host_pid: status.pid,
                container: container.clone(),
                userns_mode: userns_mode.clone(),
                has_own_profile: !matches!(profile.as_str(), "" | "docker-default"),
            })
        };
        Ok(all.iter().filter(|status| is_server(status, &all)).filter_map(describe).collect())
    }
}

impl PostgresProcess {
    /// Lets a container reach the server. Linux opens `/proc/PID/root` to a process without capabilities only
    /// if it has the same user, group and user namespace.
    pub(super) fn admit(&self, agent: &mut ContainerCreateBody) {
        agent.user = Some(self.owner.clone());
        let host = agent.host_config.get_or_insert_default();
        host.pid_mode = Some(format!("container:{}", self.container));
        host.userns_mode.clone_from(&self.userns_mode);
        host.cap_add = None;
        // The default profile lets a process reach only others with that profile.
        if self.has_own_profile {
            host.security_opt.get_or_insert_default().push("apparmor=unconfined".to_owned());
        }
    }
}

/// Leaves out the values of the environment.
impl fmt::Debug for PostgresProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresProcess").field("host_pid", &self.host_pid).finish_non_exhaustive()
    }
}

/// Unlike `postgres --single` and the backends of a killed server, a server has children. Between a
/// crash of a backend and the recovery, it has none for a moment.
fn is_server(process: &Status, all: &[Status]) -> bool {
    let has_children = all.iter().any(|other| other.parent == process.pid);
    has_children && all.iter().all(|other| other.pid != process.parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status((name, pid, parent): (&str, u32, u32)) -> Option<Status> {
        let ids = "Uid:\t70\t70\t70\t70\nGid:\t70\t70\t70\t70";
        let pids = format!("Pid:\t10{pid}\nPPid:\t10{parent}\nNSpid:\t10{pid}\t{pid}");
        let text = format!("Name:\t{name}\nState:\tS (sleeping)\n{pids}\n{ids}\n");
        Status::parse(&text).filter(|status| status.has_name_in(&PROCESS_NAMES))
    }

    #[test]
    fn a_server_behind_the_wrapper_of_nix_is_found() {
        let processes = [(".postgres-wrapp", 1, 0), (".postgres-wrapp", 2, 1)];
        let all = Vec::from_iter(processes.into_iter().filter_map(status));
        assert_eq!(all.iter().filter(|status| is_server(status, &all)).count(), 1);
    }

    #[test]
    fn only_the_first_process_of_a_server_counts() {
        let init = ("docker-init", 1, 0);
        let server = ("postgres", 2, 1);
        let archiver = ("postgres", 3, 2);
        let its_fork = ("postgres", 4, 3);
        let single_user = ("postgres", 5, 1);
        let all = Vec::from_iter(
            [init, server, archiver, its_fork, single_user].into_iter().filter_map(status),
        );
        let servers = all.iter().filter(|status| is_server(status, &all));
        assert_eq!(Vec::from_iter(servers.map(|status| status.inner_pid)), [2]);
    }
}
