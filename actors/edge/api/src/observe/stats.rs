//! `GET /v1/stats`: one reading of what replicas use, taken on all their nodes at once.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::target::Target;
use futures_util::future::join_all;
use jaco_endpoints::{GetStats, ReplicaStats, StatsView};
use jaco_inspect::{MeasureUsage, Usages};
use jaco_model::entity::{Instance, InstanceState};
use jaco_model::{ErrorCode, Fault, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for GetStats {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<StatsView> {
        let state = api.state()?;
        let targets = self.query.target.iter().flat_map(|list| list.split(','));
        let targets =
            targets.map(|target| Target::parse(&state, target)).collect::<Result<Vec<_>, _>>()?;
        let mut by_node: BTreeMap<&NodeId, Vec<&Instance>> = BTreeMap::new();
        for instance in state.instances.values() {
            // A lost instance may still run, and its node is named if it does not answer.
            let status = instance.status.state;
            if (status.has_process() || status == InstanceState::Lost)
                && (targets.is_empty() || targets.iter().any(|target| target.selects(instance)))
            {
                by_node.entry(&instance.node).or_default().push(instance);
            }
        }
        let peers = api.backend.peer_reachability();
        let readings = by_node.iter().map(|(node, instances)| {
            let containers =
                instances.iter().filter_map(|instance| instance.status.container_id.clone());
            let request = MeasureUsage { containers: containers.collect() };
            let call = (!peers.is_silent(node)).then(|| api.backend.usage(node, request));
            async {
                let silent =
                    || Fault::new(ErrorCode::NodeUnreachable, "the node cannot be reached");
                call.ok_or_else(silent)?.await
            }
        });
        let mut found = Vec::new();
        let mut errors = Vec::new();
        for ((node, instances), reading) in by_node.iter().zip(join_all(readings).await) {
            let host = jaco_state::host_of(&state, node);
            match reading {
                Ok(usages) => {
                    found.extend(
                        instances.iter().filter_map(|instance| {
                            Some((*instance, row(instance, &host, &usages)?))
                        }),
                    );
                }
                Err(fault) => errors.push(explain(&fault, &host, instances.len())),
            }
        }
        found.sort_by_key(|(instance, _)| {
            (&instance.deployment, &instance.service, &instance.slot, instance.id.generation)
        });
        Ok(StatsView { replicas: found.into_iter().map(|(_, row)| row).collect(), errors })
    }
}

/// Returns `None` for an instance that has exited since its last report.
fn row(instance: &Instance, host: &str, usages: &Usages) -> Option<ReplicaStats> {
    Some(ReplicaStats {
        replica: instance.id.replica.to_string(),
        instance: instance.id.to_string(),
        host: host.to_owned(),
        usage: usages.get(instance.status.container_id.as_ref()?)?.clone(),
    })
}

fn explain(fault: &Fault, host: &str, replicas: usize) -> Fault {
    let noun = if replicas == 1 { "replica" } else { "replicas" };
    let message = format!("no reading of {replicas} {noun} on {host}: {}", fault.message);
    Fault::new(fault.code, message).with_host(host)
}
