//! Opens the targets that the state records, and the repositories in them.

use crate::directory::DirectoryStore;
use crate::volumes::Volumes;
use futures_util::future::BoxFuture;
use jaco_model::entity::BackupTarget;
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::spec::{OBJECT_MAX, SecretText};
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use jaco_targets::{
    Location, Login, Owner, Patience, Secrets, Store, Targets, below, check_owner, guard_removals,
    owner_of, set_append_only,
};
use jaco_wire::agent::Repository;
use std::sync::Arc;

impl Targets for Volumes {
    fn open(
        &self,
        name: &str,
        to_write: bool,
        patience: Patience,
    ) -> BoxFuture<'static, Result<Arc<dyn Store>, Fault>> {
        let volumes = self.clone();
        let worker = self.worker.clone();
        let name = name.to_owned();
        let open = async move {
            let target = volumes.state().find_target(&name)?.clone();
            let (root, _) = volumes.open_root(&target, to_write, &patience).await?;
            Ok(root)
        };
        Box::pin(async move { worker.run(open).await })
    }
}

/// A target with a connection, which its repositories share. That of a directory costs an agent.
pub(crate) struct OpenTarget {
    record: BackupTarget,
    root: Arc<dyn Store>,
    password: SecretText,
    is_owned: bool,
}

impl OpenTarget {
    /// Returns the files of the repository at `path`, and what its agent needs to open it.
    pub(crate) fn repository(&self, path: &str) -> (Arc<dyn Store>, Repository) {
        let must_exist = self.record.repositories.contains(path);
        let password = self.password.clone();
        (
            below(self.root.clone(), path),
            Repository { password, must_exist, is_owned: self.is_owned },
        )
    }
}

impl Volumes {
    pub(crate) async fn reach_target(
        &self,
        name: &str,
        to_write: bool,
        patience: &Patience,
    ) -> Result<OpenTarget, Fault> {
        let record = self.state().find_target(name)?.clone();
        let (root, Secrets { password, .. }) = self.open_root(&record, to_write, patience).await?;
        let is_owned = to_write || owner_of(&*root).await? == owner(&self.state())?;
        Ok(OpenTarget { record, root, password, is_owned })
    }

    /// Opens a target for the one [`OpenTarget::repository`] at `path`.
    pub(crate) async fn open_repository(
        &self,
        target: &str,
        path: &str,
        to_write: bool,
        patience: &Patience,
    ) -> Result<(Arc<dyn Store>, Repository), Fault> {
        Ok(self.reach_target(target, to_write, patience).await?.repository(path))
    }

    /// Opens the repository that has a backup, to read it. A local one is found by the backup's id.
    pub(crate) async fn open_backup(
        &self,
        target: &str,
        path: &str,
        backup: &str,
        patience: &Patience,
    ) -> Result<(Arc<dyn Store>, Repository), Fault> {
        if target == LOCAL_TARGET {
            return self.open_local_backup(backup).await;
        }
        self.open_repository(target, path, false, patience).await
    }

    async fn open_root(
        &self,
        target: &BackupTarget,
        to_write: bool,
        patience: &Patience,
    ) -> Result<(Arc<dyn Store>, Secrets), Fault> {
        let secrets = self.secrets(target).await?;
        let (root, _) =
            self.connect(&target.url, &secrets.login, target.host_key.as_deref(), patience).await?;
        let us = owner(&self.state())?;
        let writer = if to_write { Some(&us) } else { None };
        check_owner(&*root, writer).await?;
        if to_write && !target.prune {
            // Version 0.6.0 has kept this only in the record.
            set_append_only(&*root, true).await?;
        }
        Ok((guard_removals(root, us), secrets))
    }

    pub(crate) async fn secrets(&self, target: &BackupTarget) -> Result<Secrets, Fault> {
        let json = self.content.read(target.secret.clone(), OBJECT_MAX).await;
        let json = json.map_err(|error| unreadable_secrets(&target.name, &error.into()))?;
        // The parser's error could quote a secret.
        serde_json::from_slice(&json).map_err(|_| {
            let cause = Fault::new(ErrorCode::VersionSkew, "their form is unknown");
            unreadable_secrets(&target.name, &cause)
        })
    }

    /// Like [`jaco_targets::connect`], also for a directory.
    pub(crate) async fn connect(
        &self,
        url: &str,
        login: &Login,
        host_key: Option<&str>,
        patience: &Patience,
    ) -> Result<(Arc<dyn Store>, Option<String>), Fault> {
        let location = url.parse()?;
        let Location::Directory { node, path } = &location else {
            return jaco_targets::connect(&location, login, host_key, patience).await;
        };
        if *login != Login::None || host_key.is_some() {
            return Err(needless_credentials());
        }
        let state = self.state();
        let Some(found) = state.nodes.values().find(|member| member.name.as_str() == node) else {
            return Err(unknown_node(&state, node));
        };
        let path = path.display().to_string();
        Ok((Arc::new(DirectoryStore::open(self.cluster.rpc(), &found.id, path)), None))
    }
}

fn unreadable_secrets(target: &str, cause: &Fault) -> Fault {
    let message = format!("cannot read the password of target {target}: {}", cause.message);
    let again = format!(
        "if it is lost, as after `jaco cluster reset-keys`, add the target again with its login: \
         `jaco volume target add {target} URL --password-file FILE`"
    );
    let hint = cause.detail("hint").unwrap_or(&again);
    Fault::new(ErrorCode::TargetUnavailable, message).with("target", target).with("hint", hint)
}

fn needless_credentials() -> Fault {
    Fault::new(ErrorCode::ValidationFailed, "a dir:// target takes no credentials and no host key")
}

fn unknown_node(state: &State, node: &str) -> Fault {
    Fault::new(ErrorCode::UnknownHost, format!("the target's node {node} is no member"))
        .with("hint", "if the directory is on another node, add the target again with that URL")
        .suggesting(node, state.nodes.values().map(|member| member.name.as_str()))
}

/// Returns this cluster as the owner of a target.
pub(crate) fn owner(state: &State) -> Result<Owner, Fault> {
    let cluster = state.cluster.as_ref().ok_or_else(|| {
        Fault::new(ErrorCode::ClusterUninitialized, "this node is not in a cluster yet")
    })?;
    let lineage = state.lineage().id;
    Ok(Owner { cluster: cluster.cluster_id.to_string(), epoch: cluster.epoch, lineage })
}
