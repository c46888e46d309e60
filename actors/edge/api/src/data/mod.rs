//! The data of services: volumes, their backups and copies, moves and standbys.

pub(crate) mod anonymous_volumes;
pub(crate) mod moves;
pub(crate) mod retired_volumes;
pub(crate) mod set_aside;
pub(crate) mod standbys;
pub(crate) mod volume_backups;
pub(crate) mod volume_copies;
pub(crate) mod volumes;
