//! The user of an application, who reaches it only by its published port or its route.

use std::net::{IpAddr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::{Application, Rows, source};
use crate::hosts::host::Host;
use crate::ledger::{Entries, Writer};
use crate::packages::python::PYTHON;
use crate::run::{output, run};
use crate::wait::until_every;

/// Timeout for an application and its database to start.
const START_TIMEOUT: Duration = Duration::from_mins(3);

/// Runs `application_user.py` on a host.
#[derive(Debug)]
pub struct User {
    application: Application,
    host: Host,
    address: IpAddr,
    /// The domain of a route without TLS, which the user takes instead of the published port.
    domain: Option<&'static str>,
    /// Empty before the installation.
    password: String,
}

impl User {
    /// Returns a user on `host` of the application at `address`.
    #[must_use]
    pub fn new(application: Application, host: Host, address: IpAddr) -> User {
        User { application, host, address, domain: None, password: String::new() }
    }

    /// Makes the user visit the route of this domain over plain HTTP.
    #[must_use]
    pub fn with_domain(self, domain: &'static str) -> User {
        User { domain: Some(domain), ..self }
    }

    /// Waits until the application answers, and reaches its database.
    pub fn await_answer(&self) -> Result<()> {
        let mut refusal = String::new();
        until_every("the application", START_TIMEOUT, Duration::from_secs(1), || {
            match run(&mut self.command("ping")) {
                Ok(()) => return Ok(Some(())),
                Err(error) => refusal = error.to_string(),
            }
            Ok(None)
        })
        .context(refusal)
    }

    /// Sets up the new application in this container, and logs in.
    pub fn install(&mut self, server: &Host, container: &str) -> Result<()> {
        let password = server.exec_between_pauses(container, &["/lab/install.sh"])?;
        self.password = password.trim().to_owned();
        run(&mut self.command("prepare"))
    }

    /// Starts to write: to MediaWiki every 3 seconds, to MongoDB 7 times a second, and to the others
    /// once a second. Dropping the writer waits for its last write.
    pub fn write(&self) -> Result<Writer> {
        Writer::start(self.command("write"))
    }

    /// Makes the write with this number. The error has the application's answer.
    pub fn write_once(&self, number: u64) -> Result<()> {
        run(self.command("write-once").arg(number.to_string()))
    }

    /// Builds the command of an open-loop load on WordPress or Django, which is the script's verb `load`.
    #[must_use]
    pub fn load_command(&self) -> Command {
        self.command("load")
    }

    /// Lists the writes that the application has, and fetches their files. No writer may run.
    pub fn rows(&self) -> Result<Rows> {
        Rows::parse(self.application, &output(&mut self.command("list"))?)
    }

    /// Starts to open an issue of Gitea once a second.
    pub fn open_issues(&self) -> Result<Writer> {
        Writer::start(self.command("open-issues"))
    }

    /// Lists the issues that Gitea has. No writer may run.
    pub fn issues(&self) -> Result<Entries> {
        let numbers = output(&mut self.command("issues"))?;
        Ok(numbers.split_whitespace().map(str::parse::<u64>).collect::<Result<_, _>>()?)
    }

    /// Creates the repository of a write again, and pushes to it.
    pub fn create_repository(&self, number: u64) -> Result<()> {
        run(self.command("create").arg(number.to_string()))
    }

    pub fn delete_repository(&self, number: u64) -> Result<()> {
        run(self.command("delete").arg(number.to_string()))
    }

    /// Returns the port that the application's compose file publishes.
    #[must_use]
    pub fn published_port(&self) -> u16 {
        self.product_and_port().1
    }

    fn product_and_port(&self) -> (&'static str, u16) {
        match self.application {
            Application::WordPress => ("wordpress", 8080),
            Application::GiteaWithPostgres | Application::GiteaWithSqlite => ("gitea", 3000),
            Application::MediaWiki => ("mediawiki", 8080),
            Application::MongoDb => ("notes", 8080),
            Application::LikeNextcloud | Application::LikeImmich => ("pictures", 8080),
            Application::Django | Application::DjangoWithPgBouncer => ("django", 8000),
        }
    }

    fn command(&self, verb: &str) -> Command {
        let (product, port) = self.product_and_port();
        let port = if self.domain.is_some() { 80 } else { port };
        let server = SocketAddr::new(self.address, port).to_string();
        let domain = self.domain.unwrap_or(&server);
        script(&self.host, domain, [product, &server, &self.password, verb])
    }
}

/// Like [`User::load_command`], for the ledger's site behind a route without TLS.
#[must_use]
pub fn ledger_load_command(host: &Host, address: IpAddr, domain: &str) -> Command {
    let server = SocketAddr::new(address, 80).to_string();
    script(host, domain, ["ledger", &server, "", "load"])
}

fn script(host: &Host, domain: &str, arguments: [&str; 4]) -> Command {
    let mut python = host.command(PYTHON);
    python.arg(source("application_user.py")).args(arguments).env("SITE_DOMAIN", domain);
    python
}
