//! Gitea with `standby: sync` at the top level loses its host.

use std::time::Duration;

use anyhow::Result;
use jaco_lab::applications::{Application, check_data};
use serde_json::json;

use super::{Takeover, await_entry, await_outage};
use crate::Cluster;
use crate::data::sites::{Website, await_writes, container_of};
use crate::pause::now;

/// The shortest time of uploads and pushes before the cut.
const LOAD: Duration = Duration::from_secs(10);

/// Deploys Gitea, and cuts the power of its host under issues, uploads and pushes. Only the issues
/// count as commits, because the other writes have files.
pub fn lose_host(c: &mut Cluster) -> Result<Takeover> {
    let site = Website::open(c, Application::GiteaWithPostgres, &json!({ "standby": "sync" }))?;
    await_entry(c)?;
    let uploads = site.user.write()?;
    let issues = site.user.open_issues()?;
    await_writes(&issues, now())?;
    let loss = site.project.cut_power(c, LOAD)?;
    let outage = await_outage(&issues, loss.time)?;
    await_writes(&uploads, now())?;
    let acknowledged = issues.commits();
    drop((uploads, issues));

    let n_lost = site.user.issues()?.missing(&acknowledged).len();
    let (node, server) = container_of(c, "db")?;
    check_data(c.node(node).host(), &server)?;
    Ok(Takeover { n_acknowledged: acknowledged.len(), n_lost, outage })
}
