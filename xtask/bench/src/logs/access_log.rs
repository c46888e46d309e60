//! Writes an access log in the format of Docker's driver `json-file`, which would itself take minutes
//! for a gigabyte.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::time::UNIX_EPOCH;

use anyhow::Result;
use jaco_it::Random;
use jaco_model::WallMs;

use crate::measure::now;

const LINES_PER_ERROR: u64 = 10_000;

/// The bytes that are written so far.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) file: usize,
    /// Only the lines as the program has printed them.
    pub(super) text: usize,
}

/// Replaces the content of a file with lines of the present time.
pub(super) fn write(path: &str, is_full: impl Fn(Size) -> bool) -> Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    let mut random = Random::new(1);
    let mut size = Size::default();
    let mut number = 0;
    while !is_full(size) {
        let text = request(&mut random, number);
        let entry = format!(r#"{{"log":"{text}\n","stream":"stdout","time":"{}"}}"#, timestamp()?);
        writeln!(file, "{entry}")?;
        size.file += entry.len() + 1;
        size.text += text.len() + 1;
        number += 1;
    }
    // A real log has long been on the disk.
    Ok(file.into_inner()?.sync_all()?)
}

fn request(random: &mut Random, number: u64) -> String {
    let (level, status) =
        if number.is_multiple_of(LINES_PER_ERROR) { ("ERROR", 502) } else { ("INFO", 200) };
    format!(
        "{level} request={:08x} client=203.0.113.{} method=GET path=/api/orders/{} status={status} \
         bytes={} duration={}ms agent=Mozilla/5.0 (X11; Linux x86_64)",
        random.below(1 << 32),
        random.below(256),
        random.below(100_000),
        random.below(50_000),
        random.below(300),
    )
}

fn timestamp() -> Result<String> {
    let time = now().duration_since(UNIX_EPOCH)?;
    let second = WallMs(time.as_secs() * 1_000).to_string();
    Ok(format!("{}.{:09}Z", second.trim_end_matches('Z'), time.subsec_nanos()))
}
