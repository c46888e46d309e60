//! The log of the daemon and of its proxy: text, JSON lines or journald, with levels by subsystem.

mod journald;

pub(crate) use jaco_kit::error_chain as chain;

use crate::config::Config;
use jaco_proxy::LogLevels;
use journald::Journald;
use std::error::Error;
use std::io::IsTerminal;
use std::sync::OnceLock;
use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::Registry;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt, reload};

type Handle = reload::Handle<Targets, Registry>;

static LEVELS: OnceLock<Handle> = OnceLock::new();

/// Initialises logging. Further calls in the same process only update the levels.
pub fn start(config: &Config) {
    start_with(&config.log_format, &config.log_level);
}

pub(crate) fn start_with(log_format: &str, levels: &LogLevels) {
    let (filter, handle) = reload::Layer::new(targets(levels));
    let sink: Box<dyn Layer<_> + Send + Sync> = match format(log_format) {
        Format::Journald(journald) => Box::new(journald),
        Format::Json => Box::new(fmt::layer().json().with_writer(std::io::stderr)),
        Format::Text => {
            let ansi = std::io::stderr().is_terminal();
            Box::new(fmt::layer().with_ansi(ansi).with_writer(std::io::stderr))
        }
    };
    if tracing_subscriber::registry().with(filter).with(sink).try_init().is_ok() {
        // Only the first call gets here, so the cell is empty.
        let _ = LEVELS.set(handle);
    } else {
        set_levels(levels);
    }
}

/// Applies the log levels of a reloaded configuration.
pub(crate) fn set_levels(levels: &LogLevels) {
    if let Some(handle) = LEVELS.get() {
        // This fails only if the subscriber has been dropped.
        let _ = handle.reload(targets(levels));
    }
}

enum Format {
    Journald(Journald),
    Json,
    Text,
}

fn format(log_format: &str) -> Format {
    let under_systemd = std::env::var_os("JOURNAL_STREAM").is_some();
    let journald = || Journald::connect().map(Format::Journald);
    match log_format {
        "json" => Format::Json,
        "text" => Format::Text,
        "journald" => journald().unwrap_or(Format::Json),
        _ if under_systemd => journald().unwrap_or(Format::Json),
        _ => Format::Text,
    }
}

/// JACO's own tracing targets: crate names and subsystem names.
const OWN_TARGETS: [&str; 11] = [
    "jaco",
    "jaco_raft",
    "jaco_raft_core",
    "jaco_runtime",
    "jaco_api",
    "jaco_kit",
    "jaco_ingress",
    "audit",
    "access",
    "firewall",
    "ingress",
];

/// Builds the filter from `log_level`. Its keys are subsystems such as `raft`, `scheduler`,
/// `runtime`, `api`, `audit` and `access`, and `default` for the rest.
fn targets(levels: &LogLevels) -> Targets {
    let level = |word: &str| match word {
        "debug" => LevelFilter::from_level(Level::DEBUG),
        "warn" => LevelFilter::from_level(Level::WARN),
        "error" => LevelFilter::from_level(Level::ERROR),
        _ => LevelFilter::from_level(Level::INFO),
    };
    let default = levels.get("default").map_or("info", String::as_str);
    // Dependencies log only warnings and errors.
    let mut targets = Targets::new().with_default(level("warn"));
    for ours in OWN_TARGETS {
        targets = targets.with_target(ours, level(default));
    }
    for (subsystem, word) in levels.iter().filter(|(name, _)| *name != "default") {
        targets = targets.with_target(format!("jaco_{subsystem}"), level(word));
        targets = targets.with_target(subsystem.clone(), level(word));
    }
    targets
}

/// Logs a startup error, and also prints it if standard error is a terminal.
pub(crate) fn report(error: &dyn Error) {
    let text = chain(error);
    tracing::error!(error = text, "daemon could not start");
    if !std::io::stderr().is_terminal() {
        return;
    }
    crate::eprint_line(&format!("Error: {text}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load;
    use std::collections::BTreeMap;

    #[test]
    fn own_targets_log_at_info_and_dependencies_do_not() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = load(Some(file.path()), &BTreeMap::new()).unwrap().config;
        let targets = targets(&config.log_level);
        for target in ["jaco::daemon", "audit", "access", "ingress", "firewall"] {
            assert!(targets.would_enable(target, &Level::INFO), "{target}");
        }
        assert!(!targets.would_enable("hyper::proto", &Level::INFO));
    }
}
