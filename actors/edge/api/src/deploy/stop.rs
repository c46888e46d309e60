//! Handlers that stop and start the services of a deployment.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, unexpected_reply};
use crate::server::target::find_deployment;
use jaco_endpoints::view::{SwitchRequest, SwitchedView};
use jaco_endpoints::{StartServices, StopServices};
use jaco_model::command::{Command, Reply};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Handle for StopServices {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<SwitchedView> {
        let command = |deployment, services| Command::Stop { deployment, services };
        let view = switch(&api, request, self.name, self.body, command).await?;
        let state = api.state()?;
        let firing = state.firing_schedules(&DeploymentName::new(&view.deployment));
        Ok(SwitchedView { schedules: firing.map(ToString::to_string).collect(), ..view })
    }
}

impl Handle for StartServices {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<SwitchedView> {
        let command = |deployment, services| Command::Start { deployment, services };
        switch(&api, request, self.name, self.body, command).await
    }
}

async fn switch(
    api: &Api,
    request: RequestContext,
    name: String,
    body: SwitchRequest,
    command: fn(DeploymentName, BTreeSet<ServiceName>) -> Command,
) -> ApiResult<SwitchedView> {
    let prepare = async {
        let state = api.state()?;
        let deployment = find_deployment(&state, &name)
            .map_err(|unknown| names_replica(&state, &name).unwrap_or(unknown))?;
        Ok((command(deployment, body.services.iter().map(ServiceName::new).collect()), ()))
    };
    let (reply, (), work) = api.disrupt(&request.with_body(&body), prepare).await?;
    let Reply::Switched { services } = reply else { return Err(unexpected_reply()) };
    let services = services.iter().map(ToString::to_string).collect();
    Ok(SwitchedView { deployment: name, services, work, schedules: Vec::new() })
}

/// Returns the error for a name that is that of a replica.
fn names_replica(state: &State, name: &str) -> Option<Fault> {
    let replica = state.replicas.get(name)?;
    let service = format!("{}/{}", replica.deployment, replica.service);
    let message = format!("{name} is a replica; name a deployment or a service, such as {service}");
    let hint = "`jaco restart` replaces one replica, and `jaco scale` changes their number";
    Some(Fault::new(ErrorCode::Usage, message).with("hint", hint))
}
