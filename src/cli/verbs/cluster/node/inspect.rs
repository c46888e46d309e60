//! `jaco node inspect`: the details of a node.

use super::list::{member, status_cell};
use crate::connect::client::Client;
use crate::output::work;
use crate::output::{key_values, pairs, show, upper, yaml};
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::NodeView;

/// show the details of a node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "inspect")]
pub(super) struct Inspect {
    /// the name of the node, as `jaco node ls` shows it
    #[argh(positional, arg_name = "NODE")]
    host: String,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Inspect) -> Outcome {
    let node = member(client, &verb.host)?;
    // Scripts read YAML from this command.
    show(globals, &node, || globals.width().map_or_else(|| yaml(&node), |_| text(globals, &node)));
    Ok(())
}

pub(crate) fn show_one(globals: &Globals, client: &Client, host: &str) -> Outcome {
    let node = member(client, host)?;
    show(globals, &node, || text(globals, &node));
    Ok(())
}

fn text(globals: &Globals, node: &NodeView) -> String {
    let NodeView { capacity, reserved, platform, .. } = node;
    let gibibytes = |bytes: u64| bytes as f64 / f64::from(1 << 30);
    let memory = (gibibytes(reserved.memory_bytes), gibibytes(capacity.memory_bytes));
    let mesh =
        node.wireguard.as_ref().map(|mesh| format!("{}, {}, MTU {}", mesh.ip, mesh.kind, mesh.mtu));
    let mut lines = vec![
        ("Node", node.hostname.clone()),
        ("Status", status_cell(globals, node)),
        ("Schedulable", if node.schedulable { "yes" } else { "no" }.to_owned()),
        ("Suffrage", upper(&node.suffrage)),
        ("Address", node.address.clone()),
        ("Mesh", mesh.unwrap_or_default()),
        ("Version", node.version.clone()),
        ("Docker", node.engine_version.clone()),
        ("Platform", format!("{}/{}", platform.os, platform.arch)),
        ("CPUs", format!("{} of {} reserved", reserved.cpus, capacity.cpus)),
        ("Memory", format!("{:.1} of {:.1} GiB reserved", memory.0, memory.1)),
        ("Replicas", node.replicas.to_string()),
        ("Labels", pairs(&node.labels, ", ")),
    ];
    let misplaced =
        Some(node.constraint_violated.join(", ")).filter(|violated| !violated.is_empty());
    let remaining = if node.remaining.is_empty() { None } else { Some(work::summary(node)) };
    let obstacles = work::obstacles(node);
    let cause = if obstacles.is_empty() { None } else { Some(obstacles.join("; ")) };
    let occasional = [
        ("Waiting for", remaining),
        ("Cause", cause),
        ("Last contact", node.last_contact_seconds.map(|seconds| format!("{seconds}s ago"))),
        ("Down since", node.down_since.clone()),
        ("Flapping until", node.flapping_until.clone()),
        ("Constraints unmet", misplaced),
    ];
    lines.extend(occasional.into_iter().filter_map(|(key, value)| Some((key, value?))));
    key_values(&lines)
}
