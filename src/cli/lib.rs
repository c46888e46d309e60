//! The `jaco` command line. Each verb has one file in `verbs` and uses only the HTTP API.
//!
//! The exceptions are in the crate `jaco-host`, which the client form lacks (ADR 0047).

#![forbid(unsafe_code)]

mod args;
mod build;
mod cluster_view;
#[cfg(test)]
mod commands_doc;
mod connect;
pub mod exports;
mod failure;
mod globals;
mod help;
pub mod host;
#[cfg(test)]
#[path = "../../tests/interface/mod.rs"]
mod interface;
#[cfg(test)]
#[path = "../../tests/interface/json/mod.rs"]
mod json_interface;
mod logging;
mod output;
mod project;
mod provision;
mod release;
mod time;
mod user_file;
mod verbs;
mod wait;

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
            let trace = connect::traces::CommandTrace::start(&globals);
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
