//! The command line's own log on standard error. No line may hold a token, a header or a body.
//!
//! It does not use `tracing`, whose one subscriber belongs to the daemon that `jaco up` embeds.

use crate::eprint_line;
use std::fmt::Arguments;
use std::sync::OnceLock;

static LEVEL: OnceLock<Level> = OnceLock::new();

/// The detail of the log, in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Error,
    #[default]
    Warn,
    Info,
    Debug,
}

impl Level {
    pub(crate) fn parse(word: &str) -> Option<Level> {
        match word {
            "error" => Some(Level::Error),
            "warn" => Some(Level::Warn),
            "info" => Some(Level::Info),
            "debug" => Some(Level::Debug),
            _ => None,
        }
    }

    /// Chooses among `--log-level`, `--verbose` and `JACO_LOG`, in this order. The daemon reads
    /// that variable too, so entries such as `raft=debug` are skipped.
    pub(crate) fn choose(flag: Option<Level>, is_verbose: bool, variable: &str) -> Level {
        if let Some(level) = flag {
            return level;
        }
        if is_verbose {
            return Level::Info;
        }
        variable.split(',').find_map(|entry| Level::parse(entry.trim())).unwrap_or_default()
    }

    /// Makes this the level of the process. Only the first call has an effect.
    pub(crate) fn install(self) {
        LEVEL.get_or_init(|| self);
    }
}

pub(crate) fn warn(message: Arguments<'_>) {
    log(Level::Warn, "warning", message);
}

pub(crate) fn info(message: Arguments<'_>) {
    log(Level::Info, "info", message);
}

pub(crate) fn debug(message: Arguments<'_>) {
    log(Level::Debug, "debug", message);
}

fn log(level: Level, label: &str, message: Arguments<'_>) {
    if level <= LEVEL.get().copied().unwrap_or_default() {
        eprint_line(&format!("{label}: {message}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_overrides_verbose_which_overrides_the_variable() {
        assert_eq!(Level::choose(Some(Level::Error), true, "info"), Level::Error);
        assert_eq!(Level::choose(None, true, "error"), Level::Info);
        assert_eq!(Level::choose(None, false, "raft=debug, info"), Level::Info);
        assert_eq!(Level::choose(None, false, "raft=debug"), Level::Warn);
        assert_eq!(Level::choose(None, false, ""), Level::Warn);
    }
}
