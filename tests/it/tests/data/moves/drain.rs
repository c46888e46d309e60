//! `jaco node drain --with-data` empties a node that has two services with data.

use anyhow::{Result, ensure};
use jaco_it::Cluster;
use jaco_it::data::bank::Bank;
use jaco_it::data::moves::nothing_is_left;

use super::notes::Notes;

/// Both services begin on the second node. Only the first can take them, and has a retired copy of
/// the database.
pub(crate) fn brings_all_data_back(c: &Cluster, bank: &Bank, notes: &Notes) -> Result<()> {
    let node = c.node(0);
    let drained = c.node(1);
    for verb in ["drain", "remove"] {
        let refusal = node.jaco(&["--yes", "node", verb, drained.name()])?.exits(1)?;
        ensure!(refusal.stderr.contains("--with-data"), "{refusal:#?}");
    }
    node.ok(&["node", "cordon", c.node(2).name()])?;
    node.ok(&["--yes", "node", "drain", drained.name(), "--with-data"])?;
    let left = [drained.containers("bank")?, drained.containers("notes")?].concat();
    ensure!(left.is_empty(), "{left:#?}");
    bank.is_whole_on(c, 0)?;
    notes.are_on(c, 0)?;
    nothing_is_left(c)?;
    for cordoned in [drained, c.node(2)] {
        node.ok(&["node", "uncordon", cordoned.name()])?;
    }
    Ok(())
}
