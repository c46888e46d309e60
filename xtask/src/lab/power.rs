//! `cargo xtask lab power-off|power-on`: the loss and the return of a lab host.

use anyhow::Result;
use argh::FromArgs;
use jaco_lab::Lab;

use super::default_name;

/// Cut the power of a host: its processes die at once, and only its disk is kept.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "power-off")]
pub(super) struct PowerOff {
    /// name of the lab, default dev
    #[argh(option, default = "default_name()")]
    name: String,
    /// the host, such as node-1
    #[argh(positional)]
    host: String,
}

/// Boot a host: start its engine, and on a bare host also sshd and an enabled daemon.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "power-on")]
pub(super) struct PowerOn {
    /// name of the lab, default dev
    #[argh(option, default = "default_name()")]
    name: String,
    /// the host, such as node-1
    #[argh(positional)]
    host: String,
}

impl PowerOff {
    pub(super) fn run(self) -> Result<()> {
        let lab = Lab::attach(&self.name)?;
        let host = lab.host(&self.host)?;
        // Otherwise the kernel would tell the peers of each process that it has died.
        host.link_down()?;
        host.power_off()
    }
}

impl PowerOn {
    pub(super) fn run(self) -> Result<()> {
        let lab = Lab::attach(&self.name)?;
        let host = lab.host(&self.host)?;
        host.link_up()?;
        host.power_on()
    }
}
