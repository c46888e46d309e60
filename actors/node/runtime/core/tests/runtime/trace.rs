//! Formats effects as lines of the golden scripts.

use jaco_model::NodeId;
use jaco_model::command::{Command, InstanceReport};
use jaco_model::lease::LeaseClaim;
use jaco_model::request_hold::Quiesce;
use jaco_runtime_core::{ContainerPlan, Effect, Recipients};

/// Formats an effect with its time. Lease renewals, polls and the end of commands are omitted.
pub(crate) fn effect(now: u64, effect: &Effect) -> Vec<String> {
    let text = match effect {
        Effect::Observe { .. } => "observe".to_owned(),
        Effect::RenewLease { .. }
        | Effect::EndCommands { .. }
        | Effect::ListPorts { .. }
        | Effect::TryPorts { .. }
        | Effect::FindProcesses { .. } => {
            return Vec::new();
        }
        Effect::Terminate { container, by_force: false, .. } => format!("SIGTERM {container}"),
        Effect::Terminate { container, by_force: true, .. } => format!("SIGKILL {container}"),
        Effect::SetKillList(list) | Effect::AmendKillList(list) => {
            let line = |(id, at): (_, &jaco_kit_core::Mono)| {
                stamped(now, &format!("watchdog kills {id} in {} ms", at.0.saturating_sub(now)))
            };
            return list.iter().map(line).collect();
        }
        Effect::LocalAddresses(addresses) => {
            let format_entry =
                |(id, addresses): (_, &std::collections::BTreeMap<String, String>)| {
                    format!(" {id} {}", addresses.values().cloned().collect::<Vec<_>>().join(","))
                };
            format!("seated{}", addresses.iter().map(format_entry).collect::<String>())
        }
        Effect::LogExpiredLease(instance) => format!("lease of {instance} expired"),
        Effect::NotifyHolder { notice, .. } => format!("hold: {notice:?}"),
        Effect::Propose { command, .. } => return command_lines(now, command),
        Effect::Pull { instance, image, .. } => format!("pull {instance} {}", image.reference),
        Effect::EnsureNetwork { plan, .. } => format!("ensure network {}", plan.name),
        Effect::EnsureVolume { plan, .. } => format!("ensure volume {}", plan.name),
        Effect::Create { plan, .. } => match &plan.network_of {
            Some(host) => {
                format!("create {} in network of {host}{}", plan.instance, placed(plan))
            }
            None => format!("create {}{}", plan.instance, placed(plan)),
        },
        Effect::ListWriters { container, .. } => format!("list writers for {container}"),
        Effect::Start { container, directories, .. } => {
            format!("start {container}{}", requiring(directories))
        }
        Effect::Stop { container, grace, recipients, .. } => {
            let others = match recipients {
                Recipients::FirstProcess => "",
                Recipients::BehindShell => ", also behind a shell",
                Recipients::Terminal => ", after SIGHUP",
            };
            format!("stop {container} grace {grace}{others}")
        }
        Effect::Remove { container, .. } => format!("remove {container}"),
        Effect::Inspect { container, .. } => format!("inspect {container}"),
        Effect::Exec { container, hook, timeout, .. } => {
            format!("exec {container} {} within {timeout}", hook.command.join(" "))
        }
        Effect::Probe { address, .. } => format!("probe {address}"),
        Effect::PingPostgres { address, port, .. } => format!("ping {address}:{port}"),
        Effect::CountConnections { container, ports, from, .. } if ports.is_empty() => {
            format!("count connections of {container} from {from:?}")
        }
        Effect::CountConnections { container, ports, from, .. } => {
            format!("count connections of {container} at {ports:?} from {from:?}")
        }
        Effect::Quiesce { nodes, call, .. } => quiesce(nodes, call),
        Effect::RemoveNetwork { name, .. } => format!("remove network {name}"),
        Effect::RemoveVolume { name, .. } => format!("remove volume {name}"),
    };
    vec![stamped(now, &text)]
}

fn quiesce(nodes: &[NodeId], call: &Quiesce) -> String {
    let verb = if call.holds { "hold" } else { "forward" };
    let affected = Vec::from_iter(call.affected.iter().map(|name| name.as_str()));
    let nodes = Vec::from_iter(nodes.iter().map(|node| node.as_str()));
    format!("quiesce {}: {verb} {affected:?} on {nodes:?}", call.instance)
}

/// Formats the addresses, the copies and the `resolv.conf` of a plan.
fn placed(plan: &ContainerPlan) -> String {
    let addresses = plan.endpoints.iter().filter_map(|endpoint| endpoint.address);
    let mut text: String = addresses.map(|address| format!(" at {address}")).collect();
    for planned in &plan.mounts {
        let copy = planned.volume.as_ref().filter(|name| name.contains(".c"));
        if let Some(name) = copy {
            assert!(plan.required_volumes.contains(name), "{name} could be created empty");
            text.push_str(&format!(" with {name}:{}", planned.mount.target));
        }
    }
    text.push_str(&requiring(&plan.required_directories));
    if let Some(file) = &plan.resolv_conf {
        text.push_str(&format!(" resolv.conf {file:?}"));
    }
    text
}

fn command_lines(now: u64, command: &Command) -> Vec<String> {
    match command {
        Command::Report { instances, volumes, .. } => {
            let instances = instances.iter().map(|report| stamped(now, &instance(report)));
            let volumes = volumes.iter().map(|volume| {
                let word = if volume.present { "made" } else { "gone" };
                stamped(now, &format!("report volume {} {word}", volume.name))
            });
            instances.chain(volumes).collect()
        }
        Command::ReportNode { status, facts, .. } => {
            let text = format!(
                "report node {} engine \"{}\" conditions {:?}",
                status.as_str(),
                facts.engine_version,
                facts.conditions
            );
            vec![stamped(now, &text)]
        }
        other => vec![stamped(now, other.describe().name)],
    }
}

fn instance(report: &InstanceReport) -> String {
    let mut text = format!("report {} {}", report.id, report.state.as_str());
    if let Some(fault) = &report.fault {
        // The message of a kill for memory says more than its hint.
        let is_memory = jaco_model::exit::is_for_memory(&fault.details);
        let details: Vec<String> = fault
            .details
            .iter()
            .filter(|(key, _)| *key != "hint" || !is_memory)
            .map(|(key, value)| format!(" {key}={value}"))
            .collect();
        text.push_str(&format!(" [{}{}]", fault.code, details.concat()));
        if is_memory || jaco_model::exit::is_unclean_stop(fault) {
            text.push_str(&format!(" {:?}", fault.message));
        }
    }
    if let Some(time) = report.memory_killed_at {
        text.push_str(&format!(" memory kill at {time}"));
    }
    match report.data_lease {
        Some(LeaseClaim::Wanted) => text.push_str(", wants the data lease"),
        Some(LeaseClaim::Held(_)) => text.push_str(", holds the data lease"),
        None => {}
    }
    if report.restarts > 0 {
        text.push_str(&format!(" restarts {}", report.restarts));
    }
    text
}

pub(crate) fn stamped(now: u64, text: &str) -> String {
    format!("{:>8.3}  {text}", (now - 1_000) as f64 / 1_000.0)
}

fn requiring(directories: &[String]) -> String {
    directories.iter().map(|path| format!(" requiring {path}")).collect()
}
