//! The helper process, which runs WireGuard in userspace if the kernel lacks it.
//!
//! The helper owns the TUN interface and the private key, and the daemon controls it over a unix
//! socket. It outlives the daemon and is adopted by the next one, so a restart or an upgrade
//! interrupts no container traffic. It exits on request, when its interface is deleted, or when
//! another helper replaces it.

mod client_option;
pub(crate) mod device;
mod offload;
pub(crate) mod protocol;
mod serve;
mod sys;
mod tun;
mod udp;

pub use protocol::VERSION;

use crate::Error;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Maximum time to wait for tasks before the process exits.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The helper's files below a data directory.
#[derive(Clone, Debug)]
pub(crate) struct Files {
    pub(crate) directory: PathBuf,
    /// The control socket.
    pub(crate) socket: PathBuf,
    /// Locked while the helper runs; contains its process id.
    pub(crate) lock: PathBuf,
    /// The helper's standard error.
    pub(crate) log: PathBuf,
}

impl Files {
    pub(crate) fn below(data_dir: &Path) -> Files {
        let directory = data_dir.join("mesh");
        Files {
            socket: directory.join("helper.sock"),
            lock: directory.join("helper.lock"),
            log: directory.join("helper.log"),
            directory,
        }
    }
}

/// Command-line arguments of the helper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Arguments {
    /// The daemon's data directory.
    pub(crate) data_dir: PathBuf,
    pub(crate) interface: String,
    /// UDP port.
    pub(crate) port: u16,
}

impl Arguments {
    pub(crate) fn to_args(&self) -> [OsString; 6] {
        [
            "--data-dir".into(),
            self.data_dir.clone().into(),
            "--interface".into(),
            self.interface.clone().into(),
            "--port".into(),
            self.port.to_string().into(),
        ]
    }

    fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Arguments, Error> {
        let mut data_dir = None;
        let mut interface = None;
        let mut port = None;
        let mut args = args.into_iter();
        while let Some(arg) = args.next() {
            let name = arg.to_string_lossy().into_owned();
            let missing = || Error::Helper(format!("{name} needs a value"));
            let value = args.next().ok_or_else(missing)?;
            match name.as_str() {
                "--data-dir" => data_dir = Some(PathBuf::from(value)),
                "--interface" => interface = value.into_string().ok(),
                "--port" => port = value.to_str().and_then(|text| text.parse().ok()),
                _ => return Err(Error::Helper(format!("unknown argument {name}"))),
            }
        }
        let missing = |what: &str| Error::Helper(format!("{what} is missing"));
        Ok(Arguments {
            data_dir: data_dir.ok_or_else(|| missing("--data-dir"))?,
            interface: interface.ok_or_else(|| missing("--interface"))?,
            port: port.ok_or_else(|| missing("--port"))?,
        })
    }
}

/// Entry point of `jacod mesh-helper`. `args` are the arguments after the subcommand.
///
/// Starts its own runtime and returns after a stop request.
///
/// # Errors
/// Fails if the arguments are invalid, another helper is running, the key cannot be read, the
/// interface or the socket cannot be created, or the interface is deleted.
pub fn run(args: impl IntoIterator<Item = OsString>) -> Result<(), Error> {
    run_with(&Arguments::parse(args)?)
}

/// Not generic, so that the tunnel is compiled in this crate.
fn run_with(arguments: &Arguments) -> Result<(), Error> {
    abort_on_panic();
    // Detach from the daemon's terminal and its signals. This fails only for a process group
    // leader, which already has its own group.
    let _ = rustix::process::setsid();
    let files = Files::below(&arguments.data_dir);
    let lock = serve::lock(&files)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(Error::io("start threads"))?;
    let ended = runtime.block_on(serve::serve(arguments, &files));
    // The tunnel's tasks hold the port and the interface until they are dropped. The next holder of
    // the lock needs both, so the lock is released last.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    drop(lock);
    ended
}

/// Aborts the process on any panic. A panicked task would leave a broken
/// tunnel that appears to run, whereas the daemon replaces a helper that has exited.
fn abort_on_panic() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        default_hook(panic);
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_round_trip() {
        let arguments = Arguments {
            data_dir: PathBuf::from("/var/lib/jaco"),
            interface: "wg-jaco".to_owned(),
            port: 51820,
        };
        assert_eq!(Arguments::parse(arguments.to_args()).unwrap(), arguments);
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        let args = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        for text in [
            "",
            "--data-dir",
            "--data-dir /d --interface wg",
            "--data-dir /d --interface wg --port 70000",
            "--data-dir /d --interface wg --port 1 --other 2",
        ] {
            assert!(Arguments::parse(args(text)).is_err(), "{text}");
        }
    }
}
