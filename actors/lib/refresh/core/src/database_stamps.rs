//! Detects `ALTER DATABASE … SET TABLESPACE` during a base backup (ADR 0101).
//!
//! The WAL has only the order to copy the old directory. The server removes that directory, so a
//! recovery would copy files that the point lacks, or has from an earlier one.

use crate::database::has_relations;
use crate::{Database, EntryPath, Files, Stamp};
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::files::VERSION;
use std::collections::BTreeMap;

/// The stamps of each database's `PG_VERSION`, by its OID. Only a move writes that file again.
#[derive(Debug)]
pub struct DatabaseStamps(BTreeMap<Vec<u8>, Vec<Stamp>>);

impl DatabaseStamps {
    /// Call it before `pg_backup_start`.
    pub fn of(files: &dyn Files, server: &Database) -> Result<DatabaseStamps, Fault> {
        let mut stamps = DatabaseStamps(BTreeMap::new());
        if server.tablespaces.is_empty() {
            return Ok(stamps);
        }
        let is_skipped = |path: &EntryPath| {
            if !server.contains(path) {
                return !server.directories().any(|directory| directory.is_within(path));
            }
            database_oid(path).is_some() && path.name() != Some(VERSION.as_bytes())
        };
        files.list_except(&is_skipped, &mut |listed| {
            if let Some(oid) = database_oid(&listed.path) {
                stamps.0.entry(oid).or_default().push(listed.stamp);
            }
            Ok(())
        })?;
        Ok(stamps)
    }

    /// Fails if a database has moved since. One that was created or dropped does no harm.
    pub fn check_unmoved(&self, files: &dyn Files, server: &Database) -> Result<(), Fault> {
        for (oid, stamps) in DatabaseStamps::of(files, server)?.0 {
            if self.0.get(&oid).is_some_and(|former| *former != stamps) {
                return Err(moved(&String::from_utf8_lossy(&oid)));
            }
        }
        Ok(())
    }
}

/// Returns `5` for `base/5/1259`.
fn database_oid(path: &EntryPath) -> Option<Vec<u8>> {
    path.parent().filter(has_relations)?.name().map(<[u8]>::to_vec)
}

fn moved(oid: &str) -> Fault {
    let message = format!(
        "the database with the OID {oid} has moved to another tablespace while it was read"
    );
    Fault::new(ErrorCode::Conflict, message).with("hint", "try again once it has moved")
}
