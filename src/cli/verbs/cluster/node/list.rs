//! `jaco node list`.

use crate::connect::client::Client;
use crate::output::{Table, pairs, show, state, upper};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::ListNodes;
use jaco_endpoints::view::{MeshPath, NodeState, NodeView, Suffrage};
use jaco_model::{ErrorCode, Fault};

/// Fetches the nodes without retries, for callers that poll.
pub(super) fn members(client: &Client) -> Result<Vec<NodeView>, Failure> {
    Ok(client.call_once(ListNodes {})?.nodes)
}

pub(super) fn member(client: &Client, host: &str) -> Result<NodeView, Failure> {
    find(members(client)?, host)
}

pub(super) fn find(nodes: Vec<NodeView>, host: &str) -> Result<NodeView, Failure> {
    let found = nodes.into_iter().find(|node| node.hostname == host);
    found.ok_or_else(|| {
        let fault = Fault::new(ErrorCode::NotFound, format!("there is no node named \"{host}\""));
        fault.about_node().with_name(host).into()
    })
}

pub(super) fn list(globals: &Globals, client: &Client) -> Outcome {
    let nodes = client.call(ListNodes {})?;
    let table = Table::of(&nodes.nodes)
        .column("HOSTNAME", |node| &node.hostname)
        .column("ADDRESS", |node| &node.address)
        .column("STATUS", |node| {
            let is_marked = !node.schedulable && globals.width().is_some();
            status_cell(globals, node) + if is_marked { ",CORDONED" } else { "" }
        })
        .column("SCHEDULABLE", |node| node.schedulable)
        .column("SUFFRAGE", |node| suffrage_cell(globals, node))
        .column("VERSION", |node| &node.version)
        .column("LABELS", |node| pairs(&node.labels, ","))
        .piped_only(&["SCHEDULABLE"])
        .spare(&["VERSION", "ADDRESS"]);
    show(globals, &nodes, || table.fit(globals.width()));
    Ok(())
}

fn suffrage_cell(globals: &Globals, node: &NodeView) -> String {
    if globals.width().is_none() {
        return upper(&node.suffrage);
    }
    if node.suffrage == Suffrage::Voter { "yes" } else { "no" }.to_owned()
}

/// Formats the STATUS column: the status, the conditions and any mesh path problem.
pub(super) fn status_cell(globals: &Globals, node: &NodeView) -> String {
    let conditions = node.conditions.iter().map(upper);
    let path = node.wireguard.as_ref().and_then(|mesh| mesh.path.as_ref());
    let path =
        path.filter(|path| **path != MeshPath::Ok).map(|path| format!("MESH_{}", upper(path)));
    let mut marks = Vec::from_iter(conditions.chain(path));
    if globals.width().is_some() && node.status == NodeState::Down {
        marks.retain(|mark| !follows_from_being_down(mark));
    }
    marks.insert(0, state(globals, &node.status));
    marks.join(",")
}

/// Returns true for a word that says only that the node cannot be reached.
fn follows_from_being_down(mark: &str) -> bool {
    matches!(mark, "SUSPECT" | "MESH_DEAD")
}
