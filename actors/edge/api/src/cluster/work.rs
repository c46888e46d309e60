//! Names the work that a request meets, and its effect on visitors. [`Impact`] decides; this module
//! adds the sessions, which only their nodes know.

use crate::server::cluster_handle::Cluster;
use crate::server::compute::compute_cancellable;
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use futures_util::future::join_all;
use jaco_api_core::work::Impact;
use jaco_endpoints::view::{VisitorsView, WorkView};
use jaco_model::DeploymentName;
use jaco_model::command::{Command, Reply};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::slice;

/// The effects of a command that its reply does not show.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) work: Vec<WorkView>,
    pub(crate) visitors: Vec<VisitorsView>,
}

impl Cluster {
    /// Like [`Cluster::write`], and also returns the work that the command meets. The list is no
    /// part of the receipt, which nodes of any version must read, so a retry gets an empty one.
    pub(crate) async fn disrupt<T: Serialize + DeserializeOwned>(
        &self,
        request: &RequestContext,
        prepare: impl Future<Output = ApiResult<(Command, T)>>,
    ) -> ApiResult<(Reply, T, Vec<WorkView>)> {
        let (reply, response, effects) = self.write_with_effects(request, prepare).await?;
        Ok((reply, response, effects.work))
    }

    /// Like [`Cluster::disrupt`], and also returns the effect on visitors.
    pub(crate) async fn write_with_effects<T: Serialize + DeserializeOwned>(
        &self,
        request: &RequestContext,
        prepare: impl Future<Output = ApiResult<(Command, T)>>,
    ) -> ApiResult<(Reply, T, Effects)> {
        let mut effects = Effects::default();
        let prepare = Box::pin(async {
            let (command, response) = prepare.await?;
            let met = self.effects_of(slice::from_ref(&command));
            effects = request.client.unless_gone(met).await.unwrap_or_default();
            Ok((command, response))
        });
        let (reply, response) = self.write(request, prepare).await?;
        Ok((reply, response, effects))
    }

    /// Returns the work that commands would meet, or none if the first would be rejected.
    pub(crate) async fn work_met_by(&self, commands: &[Command]) -> Vec<WorkView> {
        match self.impact_of(commands).await {
            Some(impact) => self.work_in(impact).await,
            None => Vec::new(),
        }
    }

    /// Like [`Cluster::work_met_by`], and also returns the effect on visitors.
    pub(crate) async fn effects_of(&self, commands: &[Command]) -> Effects {
        let Some(impact) = self.impact_of(commands).await else { return Effects::default() };
        let visitors = self.visitors_in(impact.clone(), commands.to_vec()).await;
        Effects { work: self.work_in(impact).await, visitors }
    }

    /// Returns only the effect of commands on visitors, and so asks no node.
    pub(crate) async fn visitors_of(&self, commands: &[Command]) -> Vec<VisitorsView> {
        let Some(impact) = self.impact_of(commands).await else { return Vec::new() };
        self.visitors_in(impact, commands.to_vec()).await
    }

    async fn visitors_in(&self, impact: Impact, commands: Vec<Command>) -> Vec<VisitorsView> {
        let forecast =
            compute_cancellable(move |cancellation| impact.visitors(&commands, &cancellation));
        let mut visitors = forecast.await.unwrap_or_default();
        visitors.retain(|view| self.states.shows(&DeploymentName::new(&view.deployment)));
        visitors
    }

    async fn impact_of(&self, commands: &[Command]) -> Option<Impact> {
        let before = self.states.unfiltered();
        let after = self.computed_preview(commands.first()?).await?;
        Impact::of(before, after, commands)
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
