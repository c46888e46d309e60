//! A stand-in for a provider of floating addresses, and the program for `entry.command` that calls it.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use jaco_lab::{Host, Lab, until};
use serde_json::{Value, json};

use super::TIMEOUT;

/// A provider of floating addresses. Its program records each call, and refuses the blocked hosts.
#[derive(Debug)]
pub struct Provider {
    directory: PathBuf,
    /// The hosts' gateway, and the client's host.
    router: Host,
}

/// A call of a [`Provider`]'s program.
#[derive(Clone, Debug)]
pub struct Call {
    pub address: String,
    pub host: String,
}

const PROGRAM: &str = r#"#!/bin/sh
cd "$1"
echo "$2 $3" >>calls
if [ -e "blocked-$3" ]; then
    echo "the server $3 is locked" >&2
    exit 1
fi
"#;

impl Provider {
    /// An address for documentation (RFC 5737), which is in no subnet of a lab.
    pub const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 51, 100, 7));

    /// Makes `router` the gateway of all hosts. It has no route out of the lab.
    pub fn new(lab: &Lab, router: &Host) -> Result<Provider> {
        let route = format!("route add default via {}", router.address());
        lab.hosts().iter().try_for_each(|host| host.ip(&route))?;
        let directory = router.data_dir().join("provider");
        fs::create_dir(&directory)?;
        for (name, text, mode) in [("assign", PROGRAM, 0o755), ("calls", "", 0o666)] {
            fs::write(directory.join(name), text)?;
            fs::set_permissions(directory.join(name), fs::Permissions::from_mode(mode))?;
        }
        Ok(Provider { directory, router: router.clone() })
    }

    /// Returns the value of `entry.command`.
    #[must_use]
    pub fn command(&self) -> Value {
        json!([self.directory.join("assign"), self.directory])
    }

    /// Makes all later calls for this host fail.
    pub fn block(&self, host: &str) -> Result<()> {
        Ok(fs::write(self.directory.join(format!("blocked-{host}")), "")?)
    }

    /// Returns all calls, oldest first.
    pub fn calls(&self) -> Result<Vec<Call>> {
        let text = fs::read_to_string(self.directory.join("calls"))?;
        text.lines().map(|line| Call::parse(line).with_context(|| line.to_owned())).collect()
    }

    /// Waits until the last call is for this host, and then routes the address to it.
    pub fn await_call_for(&self, host: &Host) -> Result<Call> {
        let call = until(&format!("a call for {}", host.name()), TIMEOUT, || {
            Ok(self.calls()?.pop().filter(|call| call.host == host.name()))
        })?;
        self.router.ip(&format!("route replace {} via {}", call.address, host.address()))?;
        Ok(call)
    }
}

impl Call {
    fn parse(line: &str) -> Option<Call> {
        let mut words = line.split(' ');
        Some(Call { address: words.next()?.to_owned(), host: words.next()?.to_owned() })
    }
}
