//! The disk's share of a commit: the writes of JACO's log compared with those of etcd's.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::measure::{ms, percentile, timed};
use crate::{Figure, Goal};

const PAGE: [u8; 4096] = [1; 4096];

/// A transaction of redb writes its header and copies about eight pages. etcd appends to one page.
const PAGES_PER_COMMIT: u64 = 9;

/// Distance between two of those pages, so that the kernel cannot merge the writes.
const STRIDE: u64 = 4 * PAGE.len() as u64;

const ROUNDS: usize = 500;

/// Returns the median time of a sync in `dir` after a commit's writes, and after a single write.
pub(super) fn sync_cost(dir: &Path) -> Result<Figure> {
    fs::create_dir_all(dir)?;
    let path = dir.join("sync-cost");
    let file = File::create(&path)?;
    fs::remove_file(path)?;
    let (mut scattered, mut single) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        scattered.push(write_and_sync(&file, PAGES_PER_COMMIT)?);
        single.push(write_and_sync(&file, 1)?);
    }
    let name = "disk: write and sync nine scattered pages, as redb does";
    let peer = Some(("one page, as etcd does", ms(percentile(&mut single, 0.5))));
    Ok(Figure { peer, ..Figure::new(name, ms(percentile(&mut scattered, 0.5)), "ms", Goal::None) })
}

fn write_and_sync(file: &File, pages: u64) -> Result<Duration> {
    let (took, ()) = timed(|| {
        (0..pages).try_for_each(|page| file.write_all_at(&PAGE, page * STRIDE))?;
        Ok(file.sync_data()?)
    })?;
    Ok(took)
}
