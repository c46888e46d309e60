//! Handlers for `/v1/cluster/rekey`. [`Rekeying`] decides; this module makes the new CA.

use crate::access::tokens::Root;
use crate::server::backend::Membership;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_api_core::rekey::{self, Rekeying};
use jaco_endpoints::view::{RekeyPlanView, RekeyRequest, RekeyView};
use jaco_endpoints::{GetRekey, PlanRekey, RekeyCluster};
use jaco_model::entity::ClusterCaPem;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_pki::ClusterCa;
use jaco_state::State;
use std::sync::Arc;

impl Handle for PlanRekey {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<RekeyPlanView> {
        decide(&api, &self.body, |rekeying| rekeying.plan()).await
    }
}

impl Handle for RekeyCluster {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RekeyView> {
        // Each attempt has a key of its own, because a rejected one may have reached the wrong host.
        let prepare = decide(&api, &self.body, |rekeying| {
            Ok((rekeying.command(new_ca(rekeying.state, rekeying.now)?)?, ()))
        });
        api.write(&request.with_body(&self.body), prepare).await?;
        view(&api)
    }
}

impl Handle for GetRekey {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<RekeyView> {
        // A node that is cut off may have missed a rekey, and would call the one before it done.
        catch_up(&api).await?;
        view(&api)
    }
}

async fn decide<T>(
    api: &Api,
    request: &RekeyRequest,
    decision: impl FnOnce(Rekeying<'_>) -> Result<T, Fault>,
) -> ApiResult<T> {
    catch_up(api).await?;
    let state = api.state()?;
    Root::of(&state)?;
    let Membership::Member { node, .. } = api.membership.borrow().clone() else {
        return Err(api.catching_up());
    };
    let suspects = api.backend.peer_reachability().suspects;
    let now = api.backend.cluster_time();
    Ok(decision(Rekeying { request, state: &state, me: &node, suspects: &suspects, now })?)
}

/// Waits until the state has every acknowledged write. Without a leader, the error names the way out.
async fn catch_up(api: &Api) -> ApiResult<()> {
    api.require_member()?;
    let read = match api.missing_leader() {
        Some(fault) => Err(fault),
        None => api.backend.read().await,
    };
    let Err(mut fault) = read else { return Ok(()) };
    if fault.code != ErrorCode::StorageFailed {
        let hint = "if the majority of the voters is lost or stolen, first run `jaco cluster recover` \
                    on a node that is left";
        fault = fault.with("hint", hint);
    }
    Err(fault.into())
}

fn new_ca(state: &State, now: WallMs) -> Result<ClusterCaPem, Fault> {
    let failed =
        |cause: String| Fault::new(ErrorCode::Internal, format!("cannot make a CA: {cause}"));
    let cluster = state.cluster.as_ref().ok_or_else(|| failed("there is no cluster".to_owned()))?;
    let ca =
        ClusterCa::create(&cluster.cluster_id, now).map_err(|error| failed(error.to_string()))?;
    Ok(ClusterCaPem { key: ca.key_pem.to_string(), certificate: ca.cert_pem })
}

fn view(api: &Api) -> ApiResult<RekeyView> {
    let state = api.state()?;
    Ok(rekey::view(&state, Root::of(&state)?.digest_text(), api.backend.cluster_time()))
}
