//! Backups and restores of the volumes on a node.
