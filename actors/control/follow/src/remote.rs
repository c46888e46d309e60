//! Reaches the git server of a follow.

use jaco_agents::AgentFile;
use jaco_api::Cluster;
use jaco_endpoints::view::{BranchView, FollowRequest};
use jaco_git::{Head, Limits, Remote};
use jaco_model::Fault;
use jaco_model::entity::FollowSource;
use std::sync::Arc;

/// Asks for the head of a branch that is not followed yet.
pub async fn reach_branch(request: FollowRequest) -> Result<BranchView, Fault> {
    let remote = Remote::new(&request.url.parse()?, &request.login, request.host_key.as_deref())?;
    let Head { commit, host_key } = remote.head(&request.branch).await?;
    Ok(BranchView { head: commit, host_key })
}

pub(crate) async fn poll(cluster: Cluster, source: FollowSource) -> Result<String, Fault> {
    Ok(open_stored(&cluster, &source).await?.head(&source.branch).await?.commit)
}

/// Returns the commit that the pack has.
pub(crate) async fn fetch(
    cluster: Cluster,
    source: FollowSource,
    pack: Arc<AgentFile>,
) -> Result<String, Fault> {
    let remote = open_stored(&cluster, &source).await?;
    Ok(remote.fetch(&source.branch, pack.path(), &Limits::default()).await?.commit)
}

async fn open_stored(cluster: &Cluster, source: &FollowSource) -> Result<Remote, Fault> {
    let login = cluster.read_follow_secret(&source.login).await?;
    Remote::new(&source.url.parse()?, &login, source.host_key.as_deref())
}
