//! Gives each daemon of a cluster a wall clock that a test can set.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::{Program, until_true};
use jaco_model::WallMs;

use crate::{Cluster, jaco_binary, unix_ms};

/// Timeout for cluster time to follow the clocks.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

/// Per-daemon wall clocks. Lab hosts share one clock, so each daemon preloads libfaketime, which
/// reads its offset from a file. Containers and the command line keep the machine's time.
#[derive(Debug)]
pub struct Clocks {
    directory: tempfile::TempDir,
}

impl Clocks {
    /// Restarts all daemons as the binary under test, under libfaketime with an offset of zero.
    pub fn install(c: &mut Cluster) -> Result<Clocks> {
        let library = Program::fetch("faketime", "faketime")?.plug_ins("faketime");
        let clocks = Clocks { directory: tempfile::tempdir()? };
        let program = clocks.under_libfaketime(&library.join("libfaketime.so.1"))?;
        let nodes = Vec::from_iter(0..c.nodes().len());
        for node in nodes.iter().copied() {
            clocks.set(node, 0)?;
            let file = clocks.file(node);
            let daemon = c.node_mut(node).daemon();
            daemon.set_binary(&program);
            daemon.set_env("FAKETIME_TIMESTAMP_FILE", text(&file)?);
            daemon.set_env("FAKETIME_CACHE_DURATION", "1");
            daemon.set_env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
            daemon.stop()?;
        }
        nodes.iter().try_for_each(|node| c.node_mut(*node).daemon().start_again())?;
        c.healthy(&nodes)?;
        Ok(clocks)
    }

    /// Sets the offset of one daemon's clock from the machine's.
    pub fn set(&self, node: usize, seconds: i64) -> Result<()> {
        // Replace atomically, because a daemon may read the file at any time.
        let new = self.directory.path().join("new");
        fs::write(&new, format!("{seconds:+}\n"))?;
        fs::rename(&new, self.file(node)).context("set a clock")
    }

    /// Sets all clocks ahead of the machine's, and waits until cluster time has followed. That follows
    /// at once only in the first ten minutes after [`Clocks::install`].
    pub fn set_all_ahead(&self, c: &Cluster, offset: Duration) -> Result<()> {
        let wanted = WallMs(unix_ms() + u64::try_from(offset.as_millis())?);
        for node in 0..c.nodes().len() {
            self.set(node, offset.as_secs().try_into()?)?;
        }
        for node in c.nodes() {
            until_true("the step of cluster time", STEP_TIMEOUT, || {
                let time = node.view()?["time"].as_str().and_then(WallMs::parse_rfc3339);
                Ok(time >= Some(wanted))
            })?;
        }
        Ok(())
    }

    /// Returns a script that runs `jaco` with the library. The library must not be loaded while the
    /// lab's command is still root, because it would share its state with root alone.
    fn under_libfaketime(&self, library: &Path) -> Result<PathBuf> {
        // The daemons' user may be unable to read the directory of the sources.
        let directory = self.directory.path();
        fs::copy(library, directory.join("faketime.so"))?;
        fs::copy(jaco_binary()?, directory.join("jaco"))?;
        let (script, at) = (directory.join("start"), text(directory)?);
        fs::write(
            &script,
            format!("#!/bin/sh\nLD_PRELOAD={at}/faketime.so exec {at}/jaco \"$@\"\n"),
        )?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        Ok(script)
    }

    fn file(&self, node: usize) -> PathBuf {
        self.directory.path().join(node.to_string())
    }
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("the path is not UTF-8")
}
