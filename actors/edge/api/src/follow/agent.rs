//! The server on the socket of a follow's agent. It has only the endpoints that an apply needs.

use super::RunningCheck;
use crate::access::caller::Caller;
use crate::server::cluster_handle::Cluster;
use crate::server::context::{Api, Handle};
use crate::server::dispatch::Router;
use crate::server::http_server::{admit_connection, serve_unix};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use actix_web::dev::ServerHandle;
use actix_web::web::ServiceConfig;
use jaco_endpoints::follow_agent::{self, Finish, GetTask, ReportRisks, Task};
use jaco_endpoints::{
    AddChunk, AddChunks, AddContent, Apply, FindMissingChunks, GetCluster, GetDeployment,
    GetVersion, ListNodes, ListRoutes, Visit, Whoami,
};
use jaco_kit::{error_chain, task};
use jaco_model::access::{Rights, TokenScope};
use jaco_model::command::{FollowCheck, FollowFinding};
use jaco_model::{ErrorCode, Fault};
use std::os::unix::net::UnixListener;
use std::sync::Arc;

/// Serves the agent of a check until it has finished. Returns `None` if the commit was applied.
pub async fn serve_follow_agent(
    cluster: Cluster,
    listener: UnixListener,
    check: FollowCheck,
) -> Result<Option<FollowFinding>, Fault> {
    // Only the decision of the apply gets any further rights of the follow.
    let scopes = [TokenScope::DeployOne(check.follow.deployment.clone())].into();
    let check = Arc::new(RunningCheck::new(&cluster, check).await?);
    let follow = check.caller();
    let caller = Caller { rights: Rights { scopes, ..follow.rights }, ..follow };
    let mut api = Api::new(cluster);
    api.check = Some(check.clone());
    let api = Arc::new(api);
    let routes = move |config: &mut ServiceConfig| {
        add_routes(&mut Router { config, api: api.clone(), caller: caller.clone() });
    };
    // Unlike on the API's socket, a connection does not make its caller an admin.
    let server = serve_unix(listener, admit_connection, Arc::new(routes))
        .map_err(|error| Fault::new(ErrorCode::Internal, error_chain(&error)))?;
    let _stop = StopOnDrop(server.handle());
    // The server needs a task that outlives this one to stop its threads.
    let served = tokio::spawn(task::awaited("follow-socket", server));
    tokio::select! {
        finding = check.finished() => Ok(finding),
        _ = served => Err(Fault::new(ErrorCode::Internal, "cannot serve the agent's socket")),
    }
}

fn add_routes(router: &mut Router<'_>) {
    follow_agent::visit_all(router);
    Visit::<GetCluster>::visit(router);
    Visit::<GetVersion>::visit(router);
    Visit::<Whoami>::visit(router);
    Visit::<GetDeployment>::visit(router);
    Visit::<ListNodes>::visit(router);
    Visit::<ListRoutes>::visit(router);
    Visit::<FindMissingChunks>::visit(router);
    Visit::<AddChunk>::visit(router);
    Visit::<AddChunks>::visit(router);
    Visit::<AddContent>::visit(router);
    Visit::<Apply>::visit(router);
}

struct StopOnDrop(ServerHandle);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        // The call sends the command. Its future only waits for the end.
        drop(self.0.stop(false));
    }
}

impl Handle for GetTask {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Task> {
        Ok(check_of(&api)?.task())
    }
}

impl Handle for ReportRisks {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<()> {
        *check_of(&api)?.route_risks() = self.body.risks;
        Ok(())
    }
}

impl Handle for Finish {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<()> {
        check_of(&api)?.finish(self.body.error);
        Ok(())
    }
}

fn check_of(api: &Api) -> Result<&RunningCheck, Fault> {
    api.check.as_deref().ok_or_else(|| Fault::new(ErrorCode::Internal, "this socket has no check"))
}
