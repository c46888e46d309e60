//! The part `sparse`: backups and a restore of a long file with little data.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use anyhow::{Result, ensure};
use jaco_lab::Host;

use super::testbed::{SETTLED, Testbed};
use super::{memory, paused_ms};
use crate::measure::sleep;
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "The volume has one file of 256 GiB on ext4. It is a hole, except \
    for 1 MB of random data, half at its start and half in its middle. Each figure is one run of a \
    whole command. The file is written just before the third backup, which therefore copies it \
    under the pause. The restore includes the switch and the restart of the service. Memory is the \
    highest peak resident size of any agent.";

const NAME: &str = "map";
const LENGTH: u64 = 256 << 30;

/// The file has the same data at each offset.
const OFFSETS: [u64; 2] = [0, LENGTH / 2];
const DATA_BYTES: usize = 500_000;

pub(super) fn measure(jaco: &Path, host: &Host, reporter: &mut Reporter) -> Result<()> {
    let testbed = Testbed::start(jaco, host, 0)?;
    let volume = testbed.volume()?;
    let file = File::create_new(volume.join(NAME))?;
    file.set_len(LENGTH)?;
    write_data(&file)?;
    sleep(SETTLED);
    let first = testbed.back_up()?;
    let unchanged = testbed.back_up()?;
    let data = write_data(&file)?;
    let changed = testbed.back_up()?;
    let restore = testbed.restore()?;

    let restored = testbed.volume()?;
    let copy = File::open(restored.join(NAME))?;
    ensure!(restored != volume && is_whole(&copy, &data)?, "the service has no whole new copy");
    let mut agent_mib: f64 = 0.0;
    for (name, run) in [
        ("first backup", &first),
        ("unchanged backup", &unchanged),
        ("backup after a write", &changed),
        ("restore", &restore),
    ] {
        reporter.record(&Figure::new(name, run.time.as_secs_f64(), "s", Goal::AtMost(10.0)))?;
        agent_mib = agent_mib.max(run.agent_mib);
    }
    let megabytes = (copy.metadata()?.blocks() * 512) as f64 / 1e6;
    reporter.record(&Figure::new("restored file on disk", megabytes, "MB", Goal::AtMost(1.1)))?;
    reporter.record(&Figure::new("pause", paused_ms(&changed.view)?, "ms", Goal::AtMost(500.0)))?;
    reporter.record(&memory("agent's memory", agent_mib))
}

/// Writes new data, and returns it.
fn write_data(file: &File) -> Result<Vec<u8>> {
    let mut data = vec![0; DATA_BYTES];
    File::open("/dev/urandom")?.read_exact(&mut data)?;
    for offset in OFFSETS {
        file.write_all_at(&data, offset)?;
    }
    Ok(data)
}

fn is_whole(copy: &File, data: &[u8]) -> Result<bool> {
    let mut found = vec![0; data.len()];
    for offset in OFFSETS {
        copy.read_exact_at(&mut found, offset)?;
        if found != data {
            return Ok(false);
        }
    }
    Ok(copy.metadata()?.len() == LENGTH)
}
