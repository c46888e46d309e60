//! Standbys: the loss of a host, and the cost until then.

pub(super) mod sites;
pub(super) mod sync;

use std::time::Duration;

use crate::measure::median;

/// The sizes and lengths of a measurement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scale {
    pub(super) rounds: u32,
    pub(super) postgres_megabytes: u64,
    mariadb_megabytes: u64,
    /// The length of the load on that MariaDB.
    updates: Duration,
    /// The length of one sample of the highest commit rate.
    saturation: Duration,
    /// The number of files in the part `sites-files`.
    files: u32,
    /// The length of the load under which the freshness of a standby is sampled.
    steady_load: Duration,
    /// The number of files in the part `sites-nextcloud`.
    nextcloud_files: u32,
    /// The size of the growing file in the part `sites-immich`.
    immich_megabytes: u32,
    stalls: u32,
    /// The age of the repository in the part `frequent`.
    pub(super) earlier_hours: u64,
}

impl Scale {
    pub(super) const FULL: Scale = Scale {
        rounds: 5,
        postgres_megabytes: 1000,
        mariadb_megabytes: 5000,
        updates: Duration::from_mins(5),
        saturation: Duration::from_secs(6),
        files: 50_000,
        steady_load: Duration::from_secs(90),
        nextcloud_files: 30_000,
        immich_megabytes: 100,
        stalls: 60,
        earlier_hours: 7 * 24,
    };

    pub(super) const QUICK: Scale = Scale {
        rounds: 2,
        postgres_megabytes: 20,
        mariadb_megabytes: 50,
        updates: Duration::from_secs(30),
        saturation: Duration::from_secs(1),
        files: 1000,
        steady_load: Duration::from_secs(15),
        nextcloud_files: 1000,
        immich_megabytes: 5,
        stalls: 2,
        earlier_hours: 1,
    };
}

pub(super) fn median_of<T>(samples: &[T], value: impl Fn(&T) -> f64) -> f64 {
    median(&mut Vec::from_iter(samples.iter().map(value)))
}

pub(super) fn highest_of<T>(samples: &[T], value: impl Fn(&T) -> f64) -> f64 {
    samples.iter().map(value).fold(0.0, f64::max)
}
