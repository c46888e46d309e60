//! A host from which a user reaches other hosts over SSH.

use std::env;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Write;
use std::process::Command;

use anyhow::{Context, Result};

use crate::hosts::host::Host;
use crate::hosts::ssh::{HOST_KEY, SUDO_USER, generate_key};

/// A host whose root has an SSH key, a configuration and known hosts.
#[derive(Debug, Clone)]
pub struct Laptop {
    host: Host,
}

impl Laptop {
    /// Lets `host` log in as root and as [`SUDO_USER`] on `servers`, by their names and addresses.
    /// The servers must run sshd.
    pub fn new(host: &Host, servers: &[&Host]) -> Result<Laptop> {
        let directory = host.path("/root/.ssh");
        fs::create_dir_all(&directory)?;
        generate_key(&directory.join("id_ed25519"))?;
        let key = fs::read(directory.join("id_ed25519.pub"))?;
        let (mut config, mut known_hosts) = (String::new(), String::new());
        for server in servers {
            let (name, address) = (server.name(), server.address());
            let host_key = fs::read_to_string(server.path(format!("{HOST_KEY}.pub")));
            let host_key = host_key.with_context(|| format!("{name} runs no sshd"))?;
            config += &format!("Host {name}\n    HostName {address}\n");
            known_hosts += &format!("{name},{address} {host_key}");
            for user in ["root", SUDO_USER] {
                let keys = server.path("/etc/ssh/authorized_keys").join(user);
                File::options().create(true).append(true).open(keys)?.write_all(&key)?;
            }
        }
        // Nobody answers questions in a test.
        config += "Host *\n    BatchMode yes\n";
        fs::write(directory.join("config"), config)?;
        fs::write(directory.join("known_hosts"), known_hosts)?;
        Ok(Laptop { host: host.clone() })
    }

    #[must_use]
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Builds a command that runs on the laptop, without the caller's settings for JACO and SSH.
    #[must_use]
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.host.command(program);
        command.env("HOME", "/root").env_remove("XDG_CONFIG_HOME").env_remove("SSH_AUTH_SOCK");
        command.env_remove("XDG_CACHE_HOME");
        for (name, _) in env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"JACO_") {
                command.env_remove(name);
            }
        }
        command
    }
}
