//! A daemon without descriptors. The limit belongs to the process, so this binary has one test.

use jaco_runtime::Engine;
use jaco_runtime_core::EngineFault;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::os::unix::net::UnixListener;

#[tokio::test]
async fn a_connection_that_cannot_be_opened_is_not_blamed_on_the_engine() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let _listener = UnixListener::bind(&socket).unwrap();
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: Some(3), ..limit }).unwrap();
    let connected = Engine::connect(&format!("unix://{}", socket.display())).await;
    setrlimit(Resource::Nofile, limit).unwrap();
    let error = connected.unwrap_err();
    assert!(error.lacks_descriptors(), "{error}");
    let reason = error.to_string();
    assert!(reason.contains(EngineFault::NO_DESCRIPTORS), "{reason}");
}
