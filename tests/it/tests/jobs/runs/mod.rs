//! Work that ends, on one cluster of two nodes: job modes, `jaco run` and schedules.

mod commands;
mod modes;
mod schedules;

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use jaco_it::{Cluster, probe, with_cluster, with_libraries};
use jaco_lab::Program;
use serde_json::{Value, json};

/// The probe as `/probe`, which is the default command, with `sh`, `cat` and `stty`.
const IMAGE: &str = "shell:1";

#[test]
fn jobs_commands_and_schedules_run_and_are_recorded() -> Result<()> {
    with_cluster("jobs", 2, 2, |c| {
        import_image(c)?;
        // The first time of the schedules comes during the other steps.
        let schedules = schedules::Trial::begin(c).context("the start of the schedules")?;
        modes::check(c)?;
        commands::check(c)?;
        schedules.check(c)?;
        commands::a_part_of_the_input_is_no_success(c).context("a killed daemon")
    })
}

fn import_image(c: &Cluster) -> Result<()> {
    let mut files = BTreeMap::from([("probe".to_owned(), std::fs::read(c.probe())?)]);
    files.extend(with_libraries(&Program::fetch("dash", "dash")?, "bin/sh")?);
    files.extend(with_libraries(&Program::fetch("coreutils", "cat")?, "bin/cat")?);
    files.extend(with_libraries(&Program::fetch("coreutils", "stty")?, "bin/stty")?);
    c.lab().import_image_everywhere(&Vec::from_iter(files), &json!({ "Cmd": ["/probe"] }), IMAGE)
}

/// Returns a service of [`IMAGE`], with `more` merged in.
fn service(more: Value) -> Value {
    let mut service = probe(more);
    service["image"] = json!(IMAGE);
    service
}
