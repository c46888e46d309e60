//! The model of data on nodes: the pieces that a slot mounts, the relation of two pieces, and the
//! services that they link.
//!
//! | question | answer |
//! |---|---|
//! | the kind and name of a piece of data | [`DataSource`] |
//! | the data of a slot | [`data_of`] |
//! | the relation of two pieces | [`DataSource::relation_to`] |
//! | the services that data links | [`groups`] |
//! | the services of a project's group | [`project_members`] |
//! | the mounts that cannot be copied | [`CopyObstacle`] |
//! | the paths that lose their data from one revision to the next | [`path_changes()`] |
//!
//! All of this follows from specs and images. The state adds the nodes, and `docs/internals/data.md`
//! has the rules that follow. The state machine uses these answers, so a change needs a feature
//! level.

mod copy_obstacle;
mod file_systems;
mod group_index;
mod groups;
mod image_layout;
mod left_volume;
mod mount_table;
mod mounted_data;
mod path_changes;
mod paths;
mod project;
mod relation;
mod source;
mod uses;

pub use copy_obstacle::CopyObstacle;
pub use file_systems::TrustedFileSystem;
pub use group_index::GroupIndex;
pub use groups::{
    Link, connected_services, groups, linked_services, linked_to, links_among, rivals_of_backup,
};
pub use image_layout::ImageLayout;
pub use left_volume::LeftVolume;
pub use mount_table::{MountTable, Place};
pub use mounted_data::MountedData;
pub use path_changes::{MountTables, PathCause, PathChange, mount_tables, path_changes};
pub use paths::{PathType, UntrustedDirectory, holds_data, is_broad, is_specific_data};
pub use project::{keeps_anonymous_volumes, may_join_project, project_members};
pub use relation::{Relation, shares_data};
pub use source::DataSource;
pub use uses::{
    DataUse, Declaration, Storage, data_of, declared_data, declared_parts, may_migrate, mounts_any,
    part_at, parts_of,
};
