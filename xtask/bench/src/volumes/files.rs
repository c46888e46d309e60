//! The files of the measured volume.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::measure::timed;

/// The directory of the files that the service changes.
pub(super) const TOUCHED: &str = "touched";

/// The numbers and sizes of the files of one GB.
const LARGE: (u64, usize) = (30, 32_000_000);
const SMALL: (u64, usize) = (1_000, 40_000);

/// Half of each page is random.
const PAGE: usize = 4_000;

/// The random halves are cut from this many bytes, far more than a compressor looks back.
const POOL: usize = 64 << 20;

pub(super) fn generate(volume: &Path, gigabytes: u64) -> Result<()> {
    let mut pool = vec![0; POOL];
    File::open("/dev/urandom")?.read_exact(&mut pool)?;
    let (mut bytes, mut state) = (vec![b' '; LARGE.1], 1_u64);
    let mut write = |directory: &str, number: u64, size: usize| {
        for page in bytes[..size].chunks_mut(PAGE) {
            // Knuth's linear congruential generator.
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let at = (state >> 32) as usize % (POOL - PAGE);
            page[..PAGE / 2].copy_from_slice(&pool[at..at + PAGE / 2]);
        }
        fs::create_dir_all(volume.join(directory))?;
        fs::write(volume.join(format!("{directory}/{number}")), &bytes[..size])
    };
    for number in 0..gigabytes * LARGE.0 {
        write(if number % 4 == 0 { TOUCHED } else { "large" }, number, LARGE.1)?;
    }
    for number in 0..gigabytes * SMALL.0 {
        write(&format!("small/{}", number / 100), number, SMALL.1)?;
    }
    Ok(())
}

/// Returns the time in which one thread reads the touched files from the page cache.
pub(super) fn plain_read(volume: &Path) -> Result<Duration> {
    let mut buffer = vec![0; 1 << 20];
    let mut read = || {
        for entry in fs::read_dir(volume.join(TOUCHED))? {
            let mut file = File::open(entry?.path())?;
            while file.read(&mut buffer)? > 0 {}
        }
        Ok(())
    };
    read()?;
    Ok(timed(read)?.0)
}

/// Returns the bytes of all files at any depth.
pub(super) fn size_below(directory: &Path) -> Result<u64> {
    let size = |entry: std::io::Result<fs::DirEntry>| {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() { size_below(&entry.path()) } else { Ok(metadata.len()) }
    };
    fs::read_dir(directory)?.map(size).sum()
}
