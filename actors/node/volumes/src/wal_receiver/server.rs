//! Finds the server of a group on this node, and reaches it by `exec` if no WAL receiver can be started.

use super::WalReceiverUse;
use crate::volumes::Volumes;
use jaco_model::Fault;
use jaco_model::entity::Instance;
use jaco_runtime::PostgresProcess;
use jaco_state::DataGroup;
use jaco_wal::sync_setting;
use jaco_wire::agent::{WalReceiverObstacle, WalReceiverTask};

/// One start of a server. The status of its instance does not count for equality.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) instance: Instance,
    pub(super) process: PostgresProcess,
    /// The value of `standby.user`.
    user: Option<String>,
}

impl PartialEq for Server {
    fn eq(&self, other: &Server) -> bool {
        self.process == other.process && self.user == other.user
    }
}

impl Server {
    /// Returns the only server in the group's replicas.
    pub(crate) async fn find(
        volumes: &Volumes,
        group: &DataGroup,
    ) -> Result<Server, WalReceiverObstacle> {
        let state = volumes.state();
        let me = volumes.cluster.me();
        let user = group.standby.as_ref().and_then(|standby| standby.user.clone());
        let mut servers = Vec::new();
        for instance in state.group_instances(group) {
            if Some(&instance.node) == me.as_ref() && instance.run.is_none() {
                servers.extend(Server::all_in(volumes, instance, user.as_deref()).await?);
            }
        }
        if servers.len() > 1 {
            return Err(WalReceiverObstacle::SeveralServers);
        }
        servers.pop().ok_or(WalReceiverObstacle::NoServer)
    }

    /// Returns the servers in one replica, whatever has become of its group.
    pub(crate) async fn all_in(
        volumes: &Volumes,
        instance: &Instance,
        user: Option<&str>,
    ) -> Result<Vec<Server>, WalReceiverObstacle> {
        let engine = volumes
            .engine()
            .await
            .map_err(|fault| WalReceiverObstacle::NoWalReceiver(fault.message))?;
        let processes = engine.postgres_processes(&instance.id).await;
        let processes =
            processes.map_err(|fault| WalReceiverObstacle::NoWalReceiver(fault.reason))?;
        let server =
            |process| Server { instance: instance.clone(), process, user: user.map(str::to_owned) };
        Ok(processes.into_iter().map(server).collect())
    }

    pub(super) fn task(&self, purpose: WalReceiverUse) -> WalReceiverTask {
        let named = self.user.clone().or_else(|| self.process.user.clone());
        WalReceiverTask {
            pid: self.process.pid,
            user_file: if named.is_none() { self.process.user_file.clone() } else { None },
            user: named.unwrap_or_else(|| "postgres".to_owned()),
            setting_file: match purpose {
                WalReceiverUse::Standby { .. } => Some(sync_setting::file_of(&self.instance.id)),
                WalReceiverUse::Backup => None,
            },
            may_commits_wait: matches!(purpose, WalReceiverUse::Standby { may_commits_wait: true }),
        }
    }

    /// Succeeds if [`Server::release_by_exec`] would. It changes nothing.
    pub(crate) async fn probe_exec(&self, volumes: &Volumes) -> Result<(), WalReceiverObstacle> {
        self.run_script(volumes, r#"kill -0 "$1" && cd "/proc/$1/cwd""#).await
    }

    /// Takes the setting away. Commits return once the server's checkpointer has read that.
    pub(crate) async fn release_by_exec(
        &self,
        volumes: &Volumes,
    ) -> Result<(), WalReceiverObstacle> {
        self.run_script(volumes, include_str!("release.sh")).await
    }

    async fn run_script(&self, volumes: &Volumes, script: &str) -> Result<(), WalReceiverObstacle> {
        let pid = self.process.pid.to_string();
        let file = sync_setting::file_of(&self.instance.id);
        let command =
            ["sh", "-c", script, "sh", &pid, &file, &sync_setting::line()].map(str::to_owned);
        let run = async {
            let owner = Some(self.process.owner.as_str());
            let mut output =
                volumes.driver()?.run_for_output(&self.instance, &command, owner).await?;
            while output.next().await?.is_some() {}
            Ok::<(), Fault>(())
        };
        run.await.map_err(|fault| WalReceiverObstacle::Failed(fault.message))
    }
}
