//! `jaco doctor --config`: prints every value of the daemon's configuration with its origin.

use crate::output::{Table, notice, print, show};
use crate::{Failure, Format, Globals, Outcome};
use jaco_daemon::config::{self, Effective};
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
    let loaded = match config::load(path.map(Path::new), &jaco_daemon::variables()) {
        Ok(loaded) => loaded,
        Err(faults) => {
            let faults = faults.into_iter().map(|fault| {
                jaco_model::Fault::new(jaco_model::ErrorCode::ValidationFailed, fault)
            });
            return Err(Failure::manifest(faults.collect()));
        }
    };
    for warning in &loaded.warnings {
        notice(globals, &format!("warning: {warning}"));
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
