//! Names the work that a request meets. [`Impact`] decides; this module adds the sessions, which
//! only their nodes know.

use crate::server::cluster_handle::Cluster;
use crate::server::compute::compute_cancellable;
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use futures_util::future::join_all;
use jaco_api_core::work::Impact;
use jaco_endpoints::view::WorkView;
use jaco_model::DeploymentName;
use jaco_model::command::{Command, Reply};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::slice;

impl Cluster {
    /// Like [`Cluster::write`], and also returns the work that the command meets. The list is no
    /// part of the receipt, which nodes of any version must read, so a retry gets an empty one.
    pub(crate) async fn disrupt<T: Serialize + DeserializeOwned>(
        &self,
        request: &RequestContext,
        prepare: impl Future<Output = ApiResult<(Command, T)>>,
    ) -> ApiResult<(Reply, T, Vec<WorkView>)> {
        let mut work = Vec::new();
        let prepare = Box::pin(async {
            let (command, response) = prepare.await?;
            let met = self.work_met_by(slice::from_ref(&command));
            work = request.client.unless_gone(met).await.unwrap_or_default();
            Ok((command, response))
        });
        let (reply, response) = self.write(request, prepare).await?;
        Ok((reply, response, work))
    }

    /// Returns the work that commands would meet, or none if the first would be rejected.
    pub(crate) async fn work_met_by(&self, commands: &[Command]) -> Vec<WorkView> {
        let before = self.states.unfiltered();
        let Some(first) = commands.first() else { return Vec::new() };
        let after = self.computed_preview(first).await;
        match after.and_then(|after| Impact::of(before, after, commands)) {
            Some(impact) => self.work_in(impact).await,
            None => Vec::new(),
        }
    }

    pub(crate) async fn work_in(&self, impact: Impact) -> Vec<WorkView> {
        let suspects = self.backend.peer_reachability().suspects;
        let reachable = &impact.nodes() - &suspects;
        let calls = reachable.iter().map(|node| self.backend.open_sessions(node));
        let sessions = join_all(calls).await.concat();
        let met = compute_cancellable(move |cancellation| impact.work(&sessions, &cancellation));
        let mut work = met.await.unwrap_or_default();
        work.retain(|view| self.states.shows(&DeploymentName::new(&view.deployment)));
        work
    }
}
