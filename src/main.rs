//! The entry point. Invoked as `jacod`, the binary is the daemon; otherwise it is the command line.

#![forbid(unsafe_code)]

use jaco_cli::host::Host;
use std::process::ExitCode;

#[cfg(all(feature = "host", target_os = "linux"))]
const HOST: &dyn Host = &jaco_host::Linux;
#[cfg(not(all(feature = "host", target_os = "linux")))]
const HOST: &dyn Host = &jaco_cli::host::Absent;

fn main() -> ExitCode {
    #[cfg(all(feature = "host", target_os = "linux", target_env = "gnu"))]
    jaco_host::restrict_name_lookup();
    let mut args = std::env::args_os().map(|arg| arg.to_string_lossy().into_owned());
    let name = args.next().unwrap_or_default();
    let args: Vec<String> = args.collect();
    match name.rsplit('/').next() {
        Some("jacod") => HOST.jacod(&args),
        _ => jaco_cli::main(&args, HOST),
    }
}
