//! Remembers the server that has answered in place of another, so that the next commands do not wait
//! for a dead host again.
//!
//! The note is a file of its own, because a rewrite of `contexts.yaml` drops the user's comments. It
//! only saves time, so its errors are ignored. Tested by `tests/it/tests/access/contexts.rs`.

use super::{check_name, directory};
use crate::connect::access::Target;
use crate::connect::server::Server;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// After this time, the order of the context applies again.
const KEPT_FOR: Duration = Duration::from_hours(1);

/// Returns the index of the server that has recently stood in for another.
pub(crate) fn recall(target: &Target) -> Option<usize> {
    let path = path(target)?;
    let age = fs::metadata(&path).ok()?.modified().ok()?.elapsed().ok()?;
    if age > KEPT_FOR {
        return None;
    }
    let noted = fs::read(path).ok()?;
    target.servers.iter().position(|server| server.to_string().as_bytes() == noted.as_slice())
}

pub(crate) fn remember(target: &Target, server: &Server) {
    if let Some(path) = path(target) {
        let _ = jaco_kit::write_atomic(&path, server.to_string().as_bytes());
    }
}

fn path(target: &Target) -> Option<PathBuf> {
    let name = target.context.as_deref()?;
    check_name(name).ok()?;
    Some(directory()?.join(format!("{name}.last-server")))
}
