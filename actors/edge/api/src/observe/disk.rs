//! `GET /v1/nodes/{name}/disk`: what takes the space of a node's disks.

use crate::cluster::nodes::find_node;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_endpoints::GetDisk;
use jaco_endpoints::view::DiskView;
use jaco_model::{ErrorCode, Fault};
use std::sync::Arc;

impl Handle for GetDisk {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<DiskView> {
        let state = api.state()?;
        let node = find_node(&state, &self.name)?;
        // A node with a full disk may count as down, and still answers.
        let report = if api.backend.peer_reachability().is_silent(&node.id) {
            Err(Fault::new(ErrorCode::NodeUnreachable, "the node cannot be reached"))
        } else {
            api.backend.measure_disk(&node.id).await
        };
        let report = report.map_err(|fault| not_measured(node.name.as_str(), &fault))?;
        // The measurement takes seconds, in which a volume or an image may come into use.
        let state = api.state()?;
        Ok(jaco_api_core::disk::describe(&state, node, &request.caller.rights, report))
    }
}

fn not_measured(host: &str, fault: &Fault) -> Fault {
    Fault::new(fault.code, format!("cannot measure the disk of {host}: {}", fault.message))
        .with_host(host)
        .with("hint", format!("on {host}, `sudo du -xhd2 /var/lib` shows the large directories"))
}
