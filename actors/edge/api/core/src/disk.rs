//! Turns a node's measurement of its disks into the view of `jaco why disk`.

mod advice;
mod report;
#[cfg(test)]
mod tests;

pub use report::{
    Container, DiskReport, FileSystemUse, Image, Measurement, Occupant, known_directories,
};

use advice::{Adviser, Room};
use jaco_endpoints::view::{DiskItem, DiskView, FileSystemView};
use jaco_model::access::Rights;
use jaco_model::entity::Node;
use jaco_state::State;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// With less room, the Raft log takes no entry and Docker may create no container.
const FULL_BELOW_BYTES: u64 = 16 << 20;
const INODES_LOW_PERCENT: u64 = 10;

/// Describes the report for a caller with `rights`, whose view of the cluster is `state`.
pub fn describe(state: &State, node: &Node, rights: &Rights, report: DiskReport) -> DiskView {
    let DiskReport { file_systems, measurements, gaps } = report;
    let full_disks = full_disks(&file_systems, &measurements);
    let mut not_measured = gaps;
    let mut items = BTreeMap::<String, Vec<DiskItem>>::new();
    for Measurement { occupant, mount_point, bytes, files, gap } in measurements {
        let room = room_for_new_container(&full_disks, mount_point.as_ref(), bytes);
        let adviser = Adviser { state, node, room };
        let mut item = DiskItem { bytes, incomplete: gap, ..adviser.item(&occupant) };
        let is_own = |name: &String| rights.reads(&name.as_str().into());
        if !rights.reads_all() && !item.deployment.as_ref().is_some_and(is_own) {
            continue;
        }
        let Some(mount_point) = mount_point else {
            let reason = item.incomplete.unwrap_or_default();
            not_measured.push(format!("{} {}: {reason}", item.kind, item.name));
            continue;
        };
        if file_systems.get(&mount_point).is_some_and(FileSystemUse::lacks_inodes) {
            item.detail = format!("{files} files; {}", item.detail);
        }
        if bytes > 0 || item.incomplete.is_some() {
            items.entry(mount_point).or_default().push(item);
        }
    }
    let mut views = Vec::new();
    for (mount_point, figures) in file_systems {
        if let Some(items) = items.remove(&mount_point) {
            views.push(file_system(mount_point, figures, items));
        }
    }
    views.sort_by_key(|view| percent(view.available_bytes, view.used_bytes));
    DiskView {
        node: node.name.to_string(),
        file_systems: views,
        not_measured,
        partial: !rights.reads_all(),
    }
}

/// Returns the mount points of those disks of the daemon and of Docker that are full.
fn full_disks(
    file_systems: &BTreeMap<String, FileSystemUse>,
    measurements: &[Measurement],
) -> BTreeSet<String> {
    let own = measurements
        .iter()
        .filter(|found| matches!(found.occupant, Occupant::Store { .. } | Occupant::Engine { .. }));
    let mount_points = own.filter_map(|found| found.mount_point.clone());
    mount_points.filter(|path| file_systems.get(path).is_some_and(FileSystemUse::is_full)).collect()
}

fn room_for_new_container(
    full_disks: &BTreeSet<String>,
    mount_point: Option<&String>,
    bytes: u64,
) -> Room {
    if full_disks.is_empty() {
        Room::Enough
    } else if bytes >= FULL_BELOW_BYTES && full_disks.iter().all(|full| Some(full) == mount_point) {
        Room::OnlyWithoutItem
    } else {
        Room::None
    }
}

fn file_system(
    mount_point: String,
    figures: FileSystemUse,
    mut items: Vec<DiskItem>,
) -> FileSystemView {
    items.sort_by_key(|item| Reverse(item.bytes));
    let explained: u64 = items.iter().map(|item| item.bytes).sum();
    let warning = if figures.lacks_inodes() {
        let inodes = figures.available_inodes;
        Some(format!("It has room for only {inodes} more files, whatever their size."))
    } else if figures.is_full() {
        Some("It is full, so writes to it fail.".to_owned())
    } else {
        None
    };
    FileSystemView {
        mount_point,
        used_bytes: figures.used_bytes,
        available_bytes: figures.available_bytes,
        // Clones and compressed files count for more than they take.
        unexplained_bytes: figures.used_bytes.saturating_sub(explained),
        warning,
        items,
    }
}

impl FileSystemUse {
    fn is_full(&self) -> bool {
        let has_no_inode = self.lacks_inodes() && self.available_inodes == 0;
        self.available_bytes < FULL_BELOW_BYTES || has_no_inode
    }

    /// A file system without a limit, such as btrfs, reports no inodes at all.
    fn lacks_inodes(&self) -> bool {
        percent(self.available_inodes, self.used_inodes) < INODES_LOW_PERCENT
    }
}

/// Returns the available share of a whole, or 100 if that is empty.
fn percent(available: u64, used: u64) -> u64 {
    let share = (u128::from(available) * 100).checked_div(u128::from(available) + u128::from(used));
    share.map_or(100, |share| share as u64)
}
