//! Serves a directory target to the daemon, which may not write outside its own directories.

use crate::daemon::{Connection, Daemon};
use jaco_model::Fault;
use jaco_targets::Directory;
use jaco_wire::agent::{Reply, Request, StoreRequest};
use std::path::Path;

/// Answers requests until the daemon has closed all connections.
pub(crate) fn run(daemon: &Daemon, directory: &Path, connections: usize) -> Result<(), Fault> {
    let directory = &Directory::open(directory)?;
    let mut reversed = Vec::new();
    for _ in 0..connections {
        let connection = daemon.connect()?;
        connection.send(&Request::Serve, &[])?;
        reversed.push(connection);
    }
    std::thread::scope(|scope| {
        for connection in reversed {
            scope.spawn(move || while answer(&connection, directory).is_ok() {});
        }
    });
    Ok(())
}

fn answer(connection: &Connection, directory: &Directory) -> Result<(), Fault> {
    let (request, payload) = connection.receive::<StoreRequest>()?;
    match directory.call(&request, &payload) {
        Ok((answer, payload)) => connection.send(&Reply::Ok(answer), &[&payload]),
        Err(fault) => connection.send(&Reply::Err(fault), &[]),
    }
}
