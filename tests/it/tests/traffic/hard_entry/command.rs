//! A floating address, which a provider routes to the host that `entry.command` names.

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::entry::{self, Provider};
use jaco_it::{ALL, Cluster, with_cluster};
use serde_json::json;

#[test]
fn a_command_assigns_the_address_to_a_node_for_which_it_works() -> Result<()> {
    with_cluster("entry-command", 3, 0, |c| {
        let client = c.lab().add_outsider()?;
        let provider = Provider::new(c.lab(), &client)?;
        c.configure(|_| json!({ "entry": { "command": provider.command() } }))?;
        c.form("floating", ALL.len())?;
        entry::serve_at(c.node(0), Provider::ADDRESS)?;
        let first = await_assignment(c, &provider, |_| true)?;
        let visitor = entry::visit(&client, Provider::ADDRESS)?;

        c.node_mut(first).daemon().pull_plug()?;
        let second = await_assignment(c, &provider, |holder| holder != first)?;
        entry::await_answers(&visitor).context("the loss of the holder")?;
        c.node_mut(first).daemon().plug_in()?;
        c.healthy(&ALL)?;
        let calls = provider.calls()?;
        ensure!(calls.last().is_some_and(|call| call.host == c.node(second).name()), "{calls:?}");

        // The blocked node is the only choice until the provider has refused it.
        let blocked = c.node(first).name();
        provider.block(blocked)?;
        let refused =
            c.node(second).jaco(&["cluster", "set", &format!("entry.nodes={blocked}")])?;
        let output = refused.stdout + &refused.stderr;
        ensure!(output.contains("is locked"), "{output}");
        c.node(second).jaco(&["cluster", "set", "entry.nodes-"])?;
        await_assignment(c, &provider, |holder| holder != first)?;
        entry::await_answers(&visitor).context("the refused command")
    })
}

fn await_assignment(
    c: &Cluster,
    provider: &Provider,
    is_wanted: impl Fn(usize) -> bool,
) -> Result<usize> {
    let holder = entry::await_holder(c.lab(), Provider::ADDRESS, is_wanted)?;
    let call = provider.await_call_for(c.node(holder).host())?;
    ensure!(call.address == Provider::ADDRESS.to_string(), "{call:?}");
    Ok(holder)
}
