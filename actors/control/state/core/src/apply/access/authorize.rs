//! Checks that the scopes of a command's token cover the command.
//!
//! The receiving node has checked the request already. The state machine checks again, against the
//! state at the time of the command. Reach and the privileged right are checked by the handlers.

use crate::apply::Tx;
use jaco_model::access::Rights;
use jaco_model::access::TokenScope::{self, Admin, Deploy, DeployOne, Read};
use jaco_model::command::{
    Command, DataChange, FollowChange, ResourceChange, RestartTarget, RunChange,
};
use jaco_model::{DeploymentName, ErrorCode, Fault, Identity};

/// Fails with `forbidden` unless `rights` allow everything that `scope` does.
pub fn require_scope(rights: &Rights, who: &Identity, scope: &TokenScope) -> Result<(), Fault> {
    let is_included = match scope {
        Read => rights.reads_all(),
        DeployOne(name) => rights.deploys(name),
        Deploy => rights.deploys_all(),
        Admin => rights.is_admin(),
    };
    if is_included {
        return Ok(());
    }
    let message = format!("token \"{who}\" lacks the scope {scope}");
    Err(Fault::new(ErrorCode::Forbidden, message).with("required", scope).with("identity", who))
}

#[expect(clippy::too_many_lines, reason = "a table with one arm for each command")]
pub(in crate::apply) fn check(tx: &Tx<'_>, command: &Command) -> Result<(), Fault> {
    let required = match command {
        Command::RecordTokenUse => return Ok(()),
        Command::RevokeToken { name, .. } if name == tx.identity => return Ok(()),

        Command::Apply(apply) => {
            if apply.recovers.is_some() {
                require_scope(tx.rights(), tx.identity, &Deploy)?;
            }
            let sources = apply.restores.iter().map(|restore| &restore.from.deployment);
            return require_deployments(tx, std::iter::once(&apply.spec.name).chain(sources));
        }
        Command::ChangeData { change } => return check_data(tx, change),
        Command::Rollback(rollback) => DeployOne(rollback.deployment.clone()),
        Command::Delete { purge: true, .. } => Admin,
        Command::Delete { deployment, .. }
        | Command::EraseLogs { deployment }
        | Command::Scale { deployment, .. }
        | Command::Stop { deployment, .. }
        | Command::Start { deployment, .. }
        | Command::RecordSession { deployment, .. }
        | Command::ChangeFollow { deployment, change: FollowChange::Pause | FollowChange::Resume | FollowChange::Approve { .. } }
        | Command::Restart {
            target:
                RestartTarget::Deployment { deployment } | RestartTarget::Service { deployment, .. },
            ..
        } => DeployOne(deployment.clone()),
        Command::Restart { target: RestartTarget::Replica { replica }, .. } => {
            owner_or(tx.state.replicas.get(replica).map(|replica| &replica.deployment), Deploy)
        }
        // `apply --new-volumes` gives up the data of removed nodes, which destroys nothing.
        Command::RemoveVolume { node: Some(node), .. } if !tx.state.nodes.contains_key(node) => {
            Deploy
        }
        Command::ChangeResource { change } => scope_of_change(change),
        Command::ChangeRuns { change } => return check_runs(tx, change),

        Command::RemoveVolume { .. }
        | Command::AdoptVolume { .. }
        | Command::ChangeFollow { .. }
        | Command::IssueToken(_)
        | Command::RevokeToken { .. }
        | Command::IssueJoinToken { .. }
        | Command::RemoveNode { .. }
        | Command::Rekey(_)
        | Command::ManageNode { .. }
        | Command::RaiseFeatureLevel { .. }
        | Command::ChangeSettings { .. }
        | Command::ChangeSecretSettings { .. }
        | Command::Resume
        | Command::RecordBackup { .. }
        // The leader and the nodes propose the others, without a token.
        | Command::InitCluster(_)
        | Command::Rescue(_)
        | Command::Restore(_)
        | Command::ReportBackups { .. }
        | Command::ReportRoutes { .. }
        | Command::ReportRestart { .. }
        | Command::ReportLeaderLoss { .. }
        | Command::ReportClusterBackup { .. }
        | Command::JoinNode(_)
        | Command::RejoinNode { .. }
        | Command::RecordCertificate { .. }
        | Command::ConfirmRekey { .. }
        | Command::EstablishTrust(_)
        | Command::EstablishAddresses(_)
        | Command::ForgetNode { .. }
        | Command::SetLiveness { .. }
        | Command::SetDefects { .. }
        | Command::SetPaths { .. }
        | Command::Schedule { .. }
        | Command::Acme(_)
        | Command::ChangeIncidents { .. }
        | Command::ChangeEntry { .. }
        | Command::ReportEntry { .. }
        | Command::ReportFollow { .. }
        | Command::ChangeFollowedTag { .. }
        | Command::SetClockBack { .. }
        | Command::ChangeKeyring { .. }
        | Command::Witness { .. }
        | Command::ReportNode { .. }
        | Command::ReportExec { .. }
        | Command::ReportData { .. }
        | Command::Report { .. } => Admin,
    };
    require_scope(tx.rights(), tx.identity, &required)
}

fn check_runs(tx: &Tx<'_>, change: &RunChange) -> Result<(), Fault> {
    let required = match change {
        RunChange::Start(new) => DeployOne(new.deployment.clone()),
        RunChange::Cancel { run } => {
            owner_or(tx.state.runs.get(run).map(|run| &run.deployment), Deploy)
        }
        RunChange::RunSchedule { schedule } => DeployOne(schedule.deployment.clone()),
        RunChange::Pause { schedules, .. } => {
            return require_deployments(tx, schedules.iter().map(|key| &key.deployment));
        }
    };
    require_scope(tx.rights(), tx.identity, &required)
}

fn require_deployments<'a>(
    tx: &Tx<'_>,
    names: impl IntoIterator<Item = &'a DeploymentName>,
) -> Result<(), Fault> {
    let mut scopes = names.into_iter().cloned().map(DeployOne);
    scopes.try_for_each(|scope| require_scope(tx.rights(), tx.identity, &scope))
}

fn check_data(tx: &Tx<'_>, change: &DataChange) -> Result<(), Fault> {
    match change {
        DataChange::BackUp { group }
        | DataChange::Cancel { group }
        | DataChange::PromoteStandby { group, .. }
        | DataChange::BackUpLocally { group }
        | DataChange::Acknowledge { group } => require_deployments(tx, [&group.deployment]),
        DataChange::Promote(new) => require_deployments(tx, [&new.group.deployment]),
        DataChange::Move(new) => require_deployments(tx, [&new.group.deployment]),
        DataChange::Restore(new) => {
            require_deployments(tx, [&new.group.deployment, &new.from.deployment])
        }
        DataChange::StoreTarget(_)
        | DataChange::RemoveTarget { .. }
        | DataChange::RemoveRetiredVolume { .. }
        | DataChange::RemoveRetiredObjects
        | DataChange::RemoveCopy(_) => require_scope(tx.rights(), tx.identity, &Admin),
    }
}

fn scope_of_change(change: &ResourceChange) -> TokenScope {
    match change {
        ResourceChange::CreateObject { key, .. }
        | ResourceChange::RotateObject { key, .. }
        | ResourceChange::RemoveObject { key, .. } => owner_or(key.deployment.as_ref(), Admin),
        // An apply stores the caller's login and images for its deployment.
        ResourceChange::StoreCredential(credential) => {
            owner_or(credential.key.deployment.as_ref(), Admin)
        }
        ResourceChange::StoreImage(image) => owner_or(image.deployment.as_ref(), Deploy),
        ResourceChange::CreateNetwork(_) | ResourceChange::RemoveNetwork(_) => Deploy,
        // This completes the load of an archive without images.
        ResourceChange::RemoveImages(digests) if digests.is_empty() => Deploy,
        ResourceChange::RemoveImages(_)
        | ResourceChange::RemoveImageName(_)
        | ResourceChange::RemoveCredential(_) => Admin,
    }
}

fn owner_or(owner: Option<&DeploymentName>, unowned: TokenScope) -> TokenScope {
    owner.cloned().map_or(unowned, DeployOne)
}
