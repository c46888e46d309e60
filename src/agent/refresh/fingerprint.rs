//! Opens the copies of a standby or an old primary, and takes their fingerprint (ADR 0103).

use super::directories::{Directories, Root};
use jaco_model::Fault;
use jaco_model::entity::Part;
use std::path::PathBuf;

pub(crate) fn fingerprint(parts: &[(Part, PathBuf)]) -> Result<Option<u64>, Fault> {
    let roots = parts.iter().map(|(part, directory)| Root::open(part, directory, None));
    jaco_wal::fingerprint(&Directories::new(roots.collect::<Result<_, _>>()?)?)
}
