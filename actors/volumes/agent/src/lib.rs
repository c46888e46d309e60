//! The volume agent: points of volumes, and restic repositories.
