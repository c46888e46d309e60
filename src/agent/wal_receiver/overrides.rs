//! Finds a database whose sessions have a `synchronous_commit` with which no commit waits.
//!
//! The setting of a role counts only in a database that the role owns. That of another role is a
//! deliberate exception, which must not cost the others their sync.

use super::WalReceiver;
use super::checks::own_setting;
use super::session::Session;
use crate::backend::locked;
use jaco_kit::{Branch, task};
use jaco_wal::protocol;
use jaco_wire::agent::WalReceiverObstacle;
use std::sync::Arc;
use std::time::Duration;

/// Each inspection takes a login, which the server may log.
pub(super) const INSPECTION_INTERVAL: Duration = Duration::from_secs(30);

/// Returns the subject of the `ALTER` and the value, which is stored as the user has spelled it.
const QUERY: &str = "\
    SELECT CASE WHEN setrole = 0 AND setdatabase = 0 THEN 'ROLE ALL' \
        WHEN setrole = 0 THEN format('DATABASE %I', datname) \
        WHEN setdatabase = 0 THEN format('ROLE %s', setrole::regrole) \
        ELSE format('ROLE %s IN DATABASE %I', setrole::regrole, datname) END, \
        split_part(setting, '=', 2) \
    FROM pg_database, pg_db_role_setting, unnest(setconfig) AS setting \
    WHERE setdatabase IN (0, pg_database.oid) AND setrole IN (0, datdba) AND NOT datistemplate \
        AND setting ~* '^synchronous_commit=(local|off|false|no|0)$' \
    ORDER BY 1 LIMIT 1";

/// Begins a [`inspect`] with a thread and a session of its own, unless the last one still waits.
///
/// It has no time limit: a backend that waits for a lock outlives its client, and counts towards
/// `max_connections`.
pub(super) fn begin_inspection(wal_receiver: &Arc<WalReceiver>) {
    let wal_receiver = Arc::clone(wal_receiver);
    // The lack of a thread or of a free connection is no reason to leave sync.
    let _ = task::thread(Branch::Root, "tap-look", move || {
        let Ok(_inspecting) = wal_receiver.inspecting.try_lock() else { return };
        if let Ok(mut session) = Session::open_sql(&wal_receiver.server, &|| true) {
            let _ = inspect(&wal_receiver, &mut session);
        }
    });
}

/// Stores the finding for the following checks.
pub(super) fn inspect(
    wal_receiver: &WalReceiver,
    session: &mut Session<'_>,
) -> Result<(), WalReceiverObstacle> {
    session.send(&protocol::query(QUERY))?;
    let found = match session.finish()?.as_slice() {
        [] => None,
        [subject, level] => {
            Some(own_setting(&format!("ALTER {subject} SET synchronous_commit"), level))
        }
        _ => return Err(protocol::malformed()),
    };
    *locked(&wal_receiver.found_override) = found;
    Ok(())
}
