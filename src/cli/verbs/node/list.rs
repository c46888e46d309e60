//! `jaco node list`.

use crate::cli::client::Client;
use crate::cli::output::{Table, show, state, upper};
use crate::cli::{Failure, Globals, Outcome};
use jaco_endpoints::ListNodes;
use jaco_model::view::NodeView;

/// Fetches the nodes without retries, for callers that poll.
pub(super) fn members(client: &Client) -> Result<Vec<NodeView>, Failure> {
    Ok(client.call_once(ListNodes {})?.nodes)
}

pub(super) fn list(globals: &Globals) -> Outcome {
    let client = Client::new(globals)?;
    let nodes = client.call(ListNodes {})?;
    show(globals, &nodes, || {
        let mut table = Table::new(&[
            "HOSTNAME",
            "ADDRESS",
            "STATUS",
            "SCHEDULABLE",
            "SUFFRAGE",
            "VERSION",
            "LABELS",
        ]);
        for node in &nodes.nodes {
            let labels = node.labels.iter().map(|(key, value)| format!("{key}={value}"));
            table.row([
                node.hostname.clone(),
                node.address.clone(),
                status_cell(globals, node),
                node.schedulable.to_string(),
                upper(&node.suffrage),
                node.version.clone(),
                labels.collect::<Vec<_>>().join(","),
            ]);
        }
        table.text()
    });
    Ok(0)
}

/// Formats the STATUS column: the status, the conditions and any mesh path problem.
fn status_cell(globals: &Globals, node: &NodeView) -> String {
    let conditions = node.conditions.iter().map(|condition| upper(condition));
    let path = node.wireguard.as_ref().and_then(|mesh| mesh.path.as_deref());
    let path = path.filter(|path| *path != "ok").map(|path| format!("MESH_{}", upper(path)));
    let words = std::iter::once(state(globals, &node.status)).chain(conditions).chain(path);
    words.collect::<Vec<_>>().join(",")
}
