//! The `jaco` command line. Each verb has one file in `verbs` and uses only the HTTP API.
//!
//! The exceptions are in the crate `jaco-host`, which the client form lacks (ADR 0047).

#![forbid(unsafe_code)]

mod access;
mod addresses;
mod age_keys;
mod args;
mod build;
mod build_command;
mod check;
mod client;
mod cluster_view;
#[cfg(test)]
mod commands_doc;
mod commit;
mod contexts;
mod docker;
mod docker_credentials;
mod docker_proxies;
mod encrypted_files;
mod entry;
pub mod exports;
mod failed_revision;
mod failure;
mod globals;
mod guards;
mod help;
pub mod host;
mod input_flags;
#[cfg(test)]
#[path = "../../tests/interface/mod.rs"]
mod interface;
#[cfg(test)]
#[path = "../../tests/interface/json/mod.rs"]
mod json_interface;
mod later_builds;
mod log_stream;
mod logging;
mod manifest;
mod moves;
mod notices;
mod operations;
mod origin;
mod output;
mod overrides;
mod progress;
mod project;
mod prompt;
mod provision;
mod reconnect;
mod release;
mod runs;
mod server;
mod ssh;
mod standbys;
mod stdio;
mod stream;
mod time;
mod traces;
mod transfer;
mod unified_diff;
mod upload;
mod upload_cache;
mod upload_checks;
mod user_file;
mod verbs;
mod wait;
mod work;

pub use failure::{Failure, Outcome};
pub use globals::{Format, Globals};
pub(crate) use globals::{OPTIONS, SWITCHES};
pub(crate) use output::print;
pub use output::{eprint_line, notice};

use std::process::ExitCode;

/// Runs one command. `args` excludes the program name.
pub fn main(args: &[String], host: &'static dyn host::Host) -> ExitCode {
    host::select(host);
    match run(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err((failure, format)) => failure.report(format),
    }
}

fn run(args: &[String]) -> Result<(), (Failure, Format)> {
    match args::parse(args)? {
        args::Parsed::Run(globals, verb) => {
            globals.log_level().install();
            let trace = traces::CommandTrace::start(&globals);
            let outcome = verbs::run(&globals, *verb);
            if let Some(trace) = trace {
                trace.finish(outcome.as_ref().err());
            }
            let outcome = outcome.map_err(|failure| args::explain_habit(failure, &globals));
            outcome.map_err(|failure| (project::explain_names(failure), globals.output))?;
        }
        args::Parsed::Print(text) => print(&text),
    }
    Ok(())
}
