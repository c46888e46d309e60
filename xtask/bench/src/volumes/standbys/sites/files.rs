//! A project whose only data is files: many that rest, and one that grows.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result};
use jaco_it::Cluster;
use jaco_it::data::sites::container_of;
use jaco_lab::ledger::Database;
use serde_json::json;

use super::{Figures, manual_keys, project_of};
use crate::volumes::standbys::Scale;
use crate::{Goal, Reporter};

pub(in crate::volumes) const METHOD: &str = "A project with a top-level `standby` has a volume \
    with 50,000 files of 2 kB in 500 directories, and a log to which its service appends the time \
    each second. After 35 to 70 s of a current standby, the host loses its link and its power, and \
    `jaco promote` follows. The lost time is the age of the last surviving line at the cut. All \
    files are compared each time.";

/// The shortest time before a cut. It exceeds the goal, so a standby that stands still misses that.
const DELAY: Duration = Duration::from_secs(35);

const SCRIPT: &str = include_str!("many_files.py");

pub(super) fn lose_many(
    c: &mut Cluster,
    scale: Scale,
    cuts: u32,
    reporter: &mut Reporter,
) -> Result<()> {
    // The image is used only for its Python.
    Database::Sqlite.import(c.lab())?;
    let mut service = Database::Sqlite.server("files");
    service["command"] = json!(["python3", "-c", SCRIPT, "log"]);
    service["stop_signal"] = json!("SIGKILL");
    let project = project_of(&json!({ "files": service }), &["files"])?;
    project.apply_plain(c)?;
    run_script(c, "fill", scale)?;
    project.apply(c, &manual_keys())?;

    let mut lost_times = Vec::new();
    for _ in 0..cuts {
        project.await_standbys(c)?;
        let loss = project.cut_power(c, DELAY)?;
        loss.promote(c)?;
        let mut last_line = UNIX_EPOCH;
        for line in run_script(c, "check", scale)?.lines() {
            let time = UNIX_EPOCH + Duration::from_nanos(line.parse().context("a damaged log")?);
            if time <= loss.time {
                last_line = time;
            }
        }
        let lost_time = loss.time.duration_since(last_line)?;
        eprintln!("lost {lost_time:.2?}");
        lost_times.push(lost_time);
        loss.bring_back(c)?;
    }
    let mut figures = Figures { subject: "many files", reporter };
    figures.count("power cuts", lost_times.len(), Goal::None)?;
    figures.times("lost time", &lost_times, Goal::None, Goal::AtMost(30.0))
}

fn run_script(c: &Cluster, verb: &str, scale: Scale) -> Result<String> {
    let (node, container) = container_of(c, "files")?;
    let count = scale.files.to_string();
    c.node(node).host().exec_between_pauses(&container, &["python3", "-c", SCRIPT, verb, &count])
}
