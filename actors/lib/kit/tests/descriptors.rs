//! The reserve of descriptors. The limit belongs to the process, so this binary has one test.

use jaco_kit::descriptors::{Purpose, is_shortage, raise_limit};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs::File;

fn open() -> File {
    File::open("/dev/null").expect("a free descriptor")
}

fn take_all(purpose: Purpose) -> Vec<File> {
    std::iter::from_fn(|| purpose.admit(open()).ok()).collect()
}

#[test]
fn the_limit_is_raised_and_clients_leave_a_reserve() {
    setrlimit(Resource::Nofile, Rlimit { current: Some(256), maximum: Some(1_024) }).unwrap();
    raise_limit().unwrap();
    assert_eq!(getrlimit(Resource::Nofile).current, Some(1_024));

    let mut visitors = take_all(Purpose::Ingress);
    assert!(is_shortage(&Purpose::Ingress.admit(open()).unwrap_err()));
    let others =
        [Purpose::Dns, Purpose::RemoteApi, Purpose::Peers, Purpose::LocalApi].map(take_all);
    assert_eq!(others.each_ref().map(Vec::len), [96, 96, 64, 64]);
    let own: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    assert_eq!(own.len(), 128);

    visitors.pop();
    Purpose::Ingress.admit(open()).unwrap();
}
