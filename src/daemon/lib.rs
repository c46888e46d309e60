//! The daemon: configuration, the supervisor tree, the API, signals.

#![deny(unsafe_code)]

mod acme_setup;
mod api_backend;
mod api_listeners;
mod api_socket;
mod boot;
mod calls;
pub mod config;
mod content;
mod hardening;
mod host_lock;
mod hub;
mod installation;
mod logging;
mod main_requests;
mod metrics;
#[cfg(target_env = "gnu")]
mod name_lookup;
mod network_setup;
mod peer_dial;
mod peer_server;
mod ping;
mod proxy_process;
#[cfg(test)]
mod releases;
mod sd_notify;
mod secret_settings;
mod serve;
mod socket_activation;
mod socket_store;
mod sys;
mod traces;
mod usage;
mod witness;

pub use api_socket::find_id;
pub use hardening::protect_memory;
pub use installation::Installation;
pub use logging::start as log;
#[cfg(target_env = "gnu")]
pub use name_lookup::restrict_name_lookup;
pub use serve::{Options, run};

use jaco_runtime::{Recorder, TrialProgram, Watchdog};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

/// Exit code for an invalid configuration (`EX_CONFIG`).
const EXIT_CONFIG: u8 = 78;

const HELP: &str = "\
Usage: jacod [--config PATH]

The daemon of JACO, which makes this host a node. It usually runs as
jaco.service. You control it with jaco; see `jaco --help`.

Flags:
  --config PATH  read this configuration file (default: /etc/jaco/jacod.yaml)
  --version      print the version";

/// The entry point of `jacod [--config PATH]`.
pub fn main(args: &[String]) -> ExitCode {
    match args {
        [flag] if flag == "--version" => {
            print_line(jaco_release::VERSION);
            ExitCode::SUCCESS
        }
        [flag] if flag == "--help" || flag == "-h" => {
            print_line(HELP);
            ExitCode::SUCCESS
        }
        [] => ExitCode::from(start(None)),
        [flag, path] if flag == "--config" => ExitCode::from(start(Some(Path::new(path)))),
        [word] if word.starts_with("--config=") => {
            ExitCode::from(start(word.split_once('=').map(|(_, path)| Path::new(path))))
        }
        // The daemon starts these helper processes itself, so that they survive its restarts.
        [word, rest @ ..] if word == "mesh-helper" => {
            protect_memory();
            match jaco_netmesh::helper::run(rest.iter().map(Into::into)) {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => {
                    eprint_line(&format!("Error: {}", logging::chain(&error)));
                    ExitCode::FAILURE
                }
            }
        }
        [word, directory] if word == jaco_proxy::VERB => proxy_process::run(Path::new(directory)),
        [word, directory, docker_host] if word == Watchdog::VERB => {
            protect_memory();
            logging::start_with("auto", &jaco_proxy::LogLevels::default());
            actix::System::new().block_on(Watchdog::new(Path::new(directory), docker_host).run());
            ExitCode::SUCCESS
        }
        [word, rest @ ..] if word == Recorder::VERB => {
            let Some(recorder) = Recorder::parse(rest) else { return usage() };
            protect_memory();
            actix::System::new().block_on(recorder.run());
            ExitCode::SUCCESS
        }
        // This one runs in a container, without a configuration.
        [word, socket] if word == jaco_wire::agent::VERB => {
            protect_memory();
            jaco_agent::run(Path::new(socket))
        }
        [word] if word == TrialProgram::VERB => {
            eprint_line(&TrialProgram::run());
            std::thread::park_timeout(TrialProgram::LIFETIME);
            ExitCode::SUCCESS
        }
        [word] if word == jaco_runtime::KEEPER_VERB => loop {
            std::thread::park();
        },
        _ => usage(),
    }
}

fn usage() -> ExitCode {
    eprint_line("Usage: jacod [--config PATH]");
    ExitCode::from(2)
}

/// Loads the configuration, runs the daemon and returns the exit code.
pub fn start(file: Option<&Path>) -> u8 {
    let loaded = match config::load(file, &variables()) {
        Ok(loaded) => loaded,
        Err(faults) => {
            faults.iter().for_each(|fault| eprint_line(&format!("Error: {fault}")));
            return EXIT_CONFIG;
        }
    };
    #[cfg(target_env = "gnu")]
    sys::release_large_blocks();
    logging::start(&loaded.config);
    for warning in &loaded.warnings {
        tracing::warn!(warning, "configuration");
    }
    for fault in config::invalid_values(&loaded) {
        tracing::error!(fault, "configuration");
    }
    run(loaded.config, Options::own_process(file.map(Path::to_owned)))
}

/// Returns the environment variables, skipping those that are not UTF-8.
pub fn variables() -> BTreeMap<String, String> {
    std::env::vars_os()
        .filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

fn eprint_line(line: &str) {
    // A failure to write to standard error cannot be reported anywhere.
    let _ = writeln!(std::io::stderr(), "{line}");
}
