//! `jaco doctor --config`: prints every value of the daemon's configuration with its origin.

use jaco_cli::exports::output::{Table, notice, print, show};
use jaco_cli::{Failure, Format, Globals, Outcome};
use jaco_daemon::config::{self, Effective};
use jaco_manifest::six_fields_notice;
use jaco_model::{ErrorCode, Fault};
use serde::Serialize;
use std::path::Path;

/// JSON output of `doctor --config`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
#[cfg_attr(test, serde(bound(deserialize = "'de: 'static")))]
pub(crate) struct Settings {
    ok: bool,
    settings: Vec<Effective>,
}

pub(crate) fn run(globals: &Globals, path: Option<&str>) -> Outcome {
    let loaded = config::load(path.map(Path::new), &jaco_daemon::variables()).map_err(refusal)?;
    let invalid = config::invalid_values(&loaded);
    if !invalid.is_empty() {
        return Err(refusal(invalid));
    }
    for warning in loaded.warnings.iter().chain(&config::unusable_files(&loaded)) {
        notice(globals, &format!("warning: {warning}"));
    }
    if let Some(reading) = six_fields_notice(&loaded.config.backup.schedule) {
        notice(globals, &format!("notice: backup.schedule: {reading}"));
    }
    if globals.output != Format::Table {
        show(globals, &Settings { ok: true, settings: loaded.effective }, String::new);
        return Ok(());
    }
    let table = Table::of(&loaded.effective)
        .column("KEY", |setting| setting.key)
        .column("VALUE", |setting| &setting.value)
        .column("ORIGIN", |setting| &setting.origin)
        .whole("VALUE");
    print(&table.fit(globals.width()));
    Ok(())
}

fn refusal(lines: Vec<String>) -> Failure {
    let faults = lines.into_iter().map(|line| Fault::new(ErrorCode::ValidationFailed, line));
    Failure::manifest(faults.collect())
}
