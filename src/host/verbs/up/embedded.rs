//! The daemon that `jaco up` embeds on hosts that are not cluster members.

use jaco_cli::Failure;
use jaco_cli::exports::output::eprint_line;
use jaco_daemon::config::{self, Config};
use jaco_daemon::{Options, run as serve};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::oneshot;

/// Maximum wait for the embedded daemon's API.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A daemon running on its own thread.
pub(super) struct Embedded {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<u8>,
}

impl Embedded {
    pub(super) fn start(config: Config) -> Result<Embedded, Failure> {
        let (ready, is_ready) = channel();
        let (stop, stopped) = oneshot::channel();
        let options = Options {
            init: Some("dev".to_owned()),
            ready: Some(ready),
            stop: Some(stopped),
            signals: false,
            opens_ports: false,
            ..Options::own_process(None)
        };
        let spawned = std::thread::Builder::new().name("jacod".into());
        let thread = spawned.spawn(move || {
            jaco_daemon::log(&config);
            serve(config, options)
        });
        let thread = thread.map_err(|error| Failure::internal(error.to_string()))?;
        match is_ready.recv_timeout(START_TIMEOUT) {
            Ok(()) => Ok(Embedded { stop, thread }),
            Err(RecvTimeoutError::Disconnected) => {
                let _ = thread.join();
                Err(Failure::internal("the embedded daemon could not start; see above"))
            }
            Err(RecvTimeoutError::Timeout) => {
                Err(Failure::internal("the embedded daemon did not start within 30 s"))
            }
        }
    }

    pub(super) fn stop(self) {
        // Sending fails only if the daemon has already exited.
        let _ = self.stop.send(());
        if self.thread.join().is_err() {
            eprint_line("the embedded daemon panicked");
        }
    }
}

/// Builds the embedded daemon's configuration. Like Docker's tools, it honours `DOCKER_HOST`.
pub(super) fn config(dir: &Path) -> Result<Config, Failure> {
    let mut variables = BTreeMap::from([
        ("JACO_DATA_DIR", dir.join("data").display().to_string()),
        ("JACO_SOCKET", dir.join("jaco.sock").display().to_string()),
        ("JACO_SOCKET_GROUP", String::new()),
        ("JACO_LOG", "warn".to_owned()),
        ("JACO_LOG_FORMAT", "text".to_owned()),
    ]);
    if let Ok(host) = std::env::var("DOCKER_HOST") {
        variables.insert("JACO_DOCKER_HOST", host);
    }
    let variables = variables.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    // An empty file keeps /etc/jaco/jacod.yaml from being read.
    let empty = Path::new("/dev/null");
    let loaded = config::load(Some(empty), &variables);
    Ok(loaded.map_err(|faults| Failure::usage(faults.join("\n")))?.config)
}
