//! `cargo xtask lab`: manages lab hosts for manual testing.

mod faults;
mod power;
mod status;

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use argh::FromArgs;
use jaco_lab::{EngineRelease, Host, LabOptions, Laptop, ensure_ssh_tools, ensure_tools};

/// Bring labs up and down: hosts as network namespaces, each with its own Docker Engine.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "lab",
    example = "cargo xtask lab up --hosts 3",
    example = "cargo xtask lab exec node-1 -- docker ps",
    example = "cargo xtask lab cut node-1 node-2",
    example = "cargo xtask lab down",
    note = "Needs root. docs/testing.md shows how to start a cluster in a lab."
)]
pub(crate) struct Lab {
    #[argh(subcommand)]
    action: Action,
}

#[derive(Debug, FromArgs)]
#[argh(subcommand)]
enum Action {
    Up(Up),
    Down(Down),
    Exec(Exec),
    Status(Status),
    Cut(faults::Cut),
    Isolate(faults::Isolate),
    Heal(faults::Heal),
    PowerOff(power::PowerOff),
    PowerOn(power::PowerOn),
}

/// Bring up a lab that stays until `lab down`.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "up")]
struct Up {
    /// number of hosts, default 1
    #[argh(option, default = "1")]
    hosts: u8,
    /// name of the lab, default dev
    #[argh(option, default = "default_name()")]
    name: String,
    /// parent directory of images and containers, default /var/lib/jaco-lab
    #[argh(option)]
    data_dir: Option<PathBuf>,
    /// engine of the next host, may be given for each: installed (default), 26.1, 28.5, current
    #[argh(option)]
    engine: Vec<EngineRelease>,
    /// make servers with nothing but Docker and sshd, and one more host as a laptop
    #[argh(switch)]
    bare: bool,
    /// give each host a disk that loses in a power cut what was not synced
    #[argh(switch)]
    disks: bool,
    /// put each host in a user namespace, as an unprivileged LXC is
    #[argh(switch)]
    unprivileged: bool,
}

/// Remove a lab with everything in it.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "down")]
struct Down {
    /// name of the lab, default dev
    #[argh(option, default = "default_name()")]
    name: String,
}

/// Run a command inside a host: `lab exec node-1 -- docker ps`.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "exec")]
struct Exec {
    /// name of the lab, default dev
    #[argh(option, default = "default_name()")]
    name: String,
    /// run with the daemon's user, capabilities and directories, not as root
    #[argh(switch)]
    as_daemon: bool,
    /// the host, such as node-1
    #[argh(positional)]
    host: String,
    /// the program and its arguments
    #[argh(positional, greedy)]
    command: Vec<String>,
}

/// List the labs on this machine and the status of their engines.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "status")]
struct Status {}

fn default_name() -> String {
    "dev".to_owned()
}

impl Lab {
    pub(crate) fn run(self) -> Result<ExitCode> {
        match self.action {
            Action::Up(up) => up.run()?,
            Action::Down(down) => {
                jaco_lab::Lab::attach(&down.name)?.down()?;
                println!("lab {} is removed", down.name);
            }
            Action::Exec(exec) => exec.run()?,
            Action::Status(Status {}) => status::print(),
            Action::Cut(cut) => cut.run()?,
            Action::Isolate(isolate) => isolate.run()?,
            Action::Heal(heal) => heal.run()?,
            Action::PowerOff(power_off) => power_off.run()?,
            Action::PowerOn(power_on) => power_on.run()?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl Up {
    fn run(self) -> Result<()> {
        crate::preflight::check_privileges()?;
        ensure_tools()?;
        anyhow::ensure!(
            jaco_lab::Lab::attach(&self.name).is_err(),
            "lab {0} is already up; remove it with `cargo xtask lab down --name {0}`",
            self.name
        );
        let mut options = LabOptions::new(&self.name, self.hosts.saturating_add(self.bare.into()));
        if let Some(data_dir) = self.data_dir {
            options.data_root = std::path::absolute(data_dir)?;
        }
        options.engines = self.engine;
        options.has_disks = self.disks;
        options.is_unprivileged = self.unprivileged;
        let lab = jaco_lab::Lab::up(options)?;
        for host in lab.hosts() {
            let socket = host.docker_socket();
            println!("{} {} unix://{}", host.name(), host.address(), socket.display());
        }
        if self.bare
            && let Some((laptop, servers)) = lab.hosts().split_last()
        {
            ensure_ssh_tools()?;
            servers.iter().try_for_each(Host::make_bare)?;
            Laptop::new(laptop, &servers.iter().collect::<Vec<_>>())?;
            println!("{} is the laptop", laptop.name());
        }
        lab.keep()
    }
}

impl Exec {
    /// Replaces this process, so that the command gets the signals and terminal and sets the exit
    /// code.
    fn run(self) -> Result<()> {
        let lab = jaco_lab::Lab::attach(&self.name)?;
        let mut args = self.command.iter().skip_while(|word| *word == "--");
        let program = args.next().context("the command is missing")?;
        let host = lab.host(&self.host)?;
        let mut command =
            if self.as_daemon { host.service_command(program)? } else { host.command(program) };
        let error = command.args(args).exec();
        Err(error).with_context(|| format!("cannot run {program}"))
    }
}
