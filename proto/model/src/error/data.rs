//! The details about volumes, their copies and their backups.

use crate::{ErrorCode, Fault};

texts! {
    /// The name of a volume that its node has lost.
    "missing_volume": with_missing_volume, missing_volume;
    /// The id of the restore that locks the data.
    "restore": with_locking_restore, locking_restore;
    /// The id of the move that locks the data.
    "move": with_locking_move, locking_move;
    /// The command that restores the replica's data.
    "restore_command": with_restore_command, restore_command;
    /// The id of a damaged pack of a repository.
    "pack": with_damaged_pack, damaged_pack;
    /// The kind of loss that a command means for data or its protection.
    "data_change": with_data_change, data_change;
}

marks! {
    /// A file on a backup target is cut or altered.
    "reason" = "damaged": with_damaged_file, has_damaged_file;
    /// The age of a standby is not known until its next refresh.
    "reason" = "unknown_age": with_unknown_age, has_unknown_age;
    /// New code waits for the backups before it.
    "reason" = "deploy_backup": awaiting_deploy_backup, awaits_deploy_backup;
    /// The full disk is that of the node which receives a copy.
    "side" = "receiving": on_receiving_node, is_on_receiving_node;
}

impl Fault {
    /// Returns true for the error of a backup whose target is away or full, which any other backup to
    /// that target would have had too.
    pub fn is_about_backup_target(&self) -> bool {
        use ErrorCode::{NoSpace, TargetMissing, TargetUnavailable};
        matches!(self.code, NoSpace | TargetMissing | TargetUnavailable)
    }

    /// Adds the lowest number of a copy whose names the node has found free.
    #[must_use]
    pub fn with_free_copy(self, value: u32) -> Fault {
        self.with("free_copy", value)
    }

    pub fn free_copy(&self) -> Option<u32> {
        self.detail("free_copy")?.parse().ok()
    }
}
