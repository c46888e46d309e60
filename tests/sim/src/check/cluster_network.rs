//! Checks of the firewall, the mesh, the proxy and DNS in a converged cluster.

use crate::host::{Host, Process};
use ipnet::Ipv4Net;
use jaco_dns_core::{Answer, QueryName, Question, answer, kind};
use jaco_model::entity::{Instance, InstanceState};
use jaco_netmesh_core::{PathCondition, PublicKey};
use jaco_state::State;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// Checks that the kernel has the desired ruleset, that the mesh reaches every peer's addresses,
/// and that each running container resolves its deployment's services to exactly their ready
/// replicas.
pub(super) fn check(host: &Host, process: &Process, state: &State) -> Result<(), String> {
    check_firewall(host, process)?;
    check_mesh(host, process, state)?;
    let proxy = host.proxies.check_settled(process.cores.ingress.core.table());
    proxy.map_err(|what| format!("{}: {what}", host.id))?;
    for client in state.instances_on(&process.me).filter(|instance| runs(instance)) {
        for source in addresses(client) {
            check_names(host, process, state, client, source)?;
        }
    }
    Ok(())
}

fn check_firewall(host: &Host, process: &Process) -> Result<(), String> {
    if !process.cores.firewall.core.is_settled() {
        return Err(format!(
            "{}: the firewall is {:?}",
            host.id,
            process.cores.firewall.core.isolation()
        ));
    }
    let Some(policy) = process.cores.firewall.core.policy() else {
        return Err(format!("{}: the firewall has no policy", host.id));
    };
    if host.kernel.table() != Some(&jaco_firewall_core::ruleset(policy)) {
        return Err(format!("{}: the kernel's ruleset differs from the policy", host.id));
    }
    Ok(())
}

fn check_mesh(host: &Host, process: &Process, state: &State) -> Result<(), String> {
    if state.nodes.get(&process.me).is_none_or(|node| node.mesh_address.is_none()) {
        return Ok(());
    }
    let view = &process.mesh;
    if let Some(fault) = &view.fault {
        return Err(format!("{}: the mesh is at fault: {fault}", host.id));
    }
    let broken = view.paths.iter().find(|path| path.condition != PathCondition::Ok);
    if let Some(path) = broken {
        return Err(format!("{}: the path to {} is {:?}", host.id, path.node, path.condition));
    }
    let tunnel = &host.kernel.tunnel;
    for node in state.nodes.values().filter(|node| node.id != process.me) {
        let own = node.mesh_address.map(Ipv4Net::from);
        let blocks = state.blocks_on(&node.id).map(|(_, block)| block.net);
        for net in own.into_iter().chain(blocks) {
            let key = node.facts.mesh.as_ref().and_then(|mesh| mesh.public_key.parse().ok());
            let peer = key.and_then(|key: PublicKey| tunnel.peers.get(&key));
            let leads = peer.is_some_and(|peer| peer.allowed.iter().any(|to| to.contains(&net)));
            if !leads {
                return Err(format!("{}: {net} of {} is not in the tunnel", host.id, node.name));
            }
        }
    }
    Ok(())
}

fn check_names(
    host: &Host,
    process: &Process,
    state: &State,
    client: &Instance,
    source: Ipv4Addr,
) -> Result<(), String> {
    let spec = state.revision(&client.deployment, client.revision).map(|record| &record.spec);
    let Some(spec) = spec else { return Ok(()) };
    for service in spec.services.keys() {
        let Some(name) = QueryName::from_text(service.as_str()) else { continue };
        let those = |holds: fn(InstanceState) -> bool| -> BTreeSet<Ipv4Addr> {
            let all = state.instances.values().filter(|instance| {
                instance.deployment == client.deployment && instance.service == *service
            });
            all.filter(|instance| holds(instance.status.state))
                .flat_map(|instance| addresses(instance))
                .collect()
        };
        let ready = those(InstanceState::is_ready);
        let expected = if ready.is_empty() { those(InstanceState::has_process) } else { ready };
        let question = Question { name: &name, kind: kind::A };
        let resolved: BTreeSet<Ipv4Addr> = match answer(&process.zones, source, question) {
            Answer::Addresses(addresses) => addresses.iter().copied().collect(),
            Answer::NoData { .. } => BTreeSet::new(),
            other => return Err(format!("{} resolves {service} to {other:?}", client.id)),
        };
        // DNS may return slot addresses, which the firewall translates to container addresses.
        let targets = process.cores.firewall.core.policy().map(|policy| &policy.slot_targets);
        let reached =
            |address| targets.and_then(|all| all.get(&address)).copied().unwrap_or(address);
        let resolved: BTreeSet<Ipv4Addr> = resolved.into_iter().map(reached).collect();
        if resolved != expected {
            return Err(format!(
                "{} on {} resolves {service} to {resolved:?}, expected {expected:?}",
                client.id, host.id
            ));
        }
    }
    Ok(())
}

fn runs(instance: &Instance) -> bool {
    matches!(instance.status.state, InstanceState::Running | InstanceState::Degraded)
}

fn addresses(instance: &Instance) -> impl Iterator<Item = Ipv4Addr> {
    instance.status.addresses.values().filter_map(|address| address.parse().ok())
}
