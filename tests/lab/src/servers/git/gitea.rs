//! Gitea from conda-forge on loopback, with TLS and its own SSH server. It needs root.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::server::make_certificate;
use super::{GitRepository, GitServer};
use crate::hosts::ssh::generate_key;
use crate::run::{output, run};
use crate::{Program, Server, reserve_port, until};

const TIMEOUT: Duration = Duration::from_mins(2);

/// Gitea refuses to run as root.
const NOBODY: u32 = 65_534;

/// The server contacts no other host. Its ports are appended.
const SETTINGS: &str = "RUN_USER = nobody
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[server]
OFFLINE_MODE = true
PROTOCOL = https
CERT_FILE = ../tls.crt
KEY_FILE = ../tls.key
DOMAIN = 127.0.0.1
HTTP_ADDR = 127.0.0.1
START_SSH_SERVER = true
BUILTIN_SSH_SERVER_USER = git
SSH_LISTEN_HOST = 127.0.0.1
";

/// A forge with the user and the password of [`GitServer`], which is removed on drop.
#[derive(Debug)]
pub struct Gitea {
    process: Option<Server>,
    https_port: u16,
    ssh_port: u16,
    home: TempDir,
}

impl Gitea {
    /// Starts a server. The first use needs `micromamba`.
    pub fn start() -> Result<Gitea> {
        let program = Program::of_conda_forge("gitea=1", "gitea")?;
        let mut gitea = Gitea {
            process: None,
            https_port: reserve_port()?,
            ssh_port: reserve_port()?,
            home: tempfile::tempdir()?,
        };
        gitea.set_up(&program)?;
        let log = File::create(gitea.file("web.log"))?;
        let mut web = gitea.command(&program, "web");
        gitea.process = Some(web.stdout(log.try_clone()?).stderr(log).spawn()?.into());
        until("Gitea to answer", TIMEOUT, || Ok(gitea.call("GET", "user", &json!({})).ok()))
            .with_context(|| fs::read_to_string(gitea.file("web.log")).unwrap_or_default())?;
        Ok(gitea)
    }

    fn set_up(&self, program: &Program) -> Result<()> {
        let ports = format!("HTTP_PORT = {}\nSSH_PORT = {}\n", self.https_port, self.ssh_port);
        fs::create_dir_all(self.file("custom/conf"))?;
        fs::write(self.file("custom/conf/app.ini"), format!("{SETTINGS}{ports}"))?;
        make_certificate(self.home.path(), Ipv4Addr::LOCALHOST)?;
        generate_key(&self.identity())?;
        run(Command::new("chown").args(["-R", &NOBODY.to_string()]).arg(self.home.path()))?;
        run(&mut self.command(program, "migrate"))?;
        let create = "admin user create --email ann@example.com --must-change-password=false";
        let login = ["--username", GitServer::USER, "--password", GitServer::PASSWORD];
        run(self.command(program, create).args(login))
    }

    /// Creates a private repository with [`Gitea::identity`] as its deploy key, and a work tree.
    pub fn create(&self, name: &str) -> Result<GitRepository> {
        self.call("POST", "user/repos", &json!({ "name": name, "private": true }))?;
        let key = fs::read_to_string(self.file("identity.pub"))?;
        let key = json!({ "title": "jaco", "key": key.trim(), "read_only": true });
        self.call("POST", &format!("repos/{}/{name}/keys", GitServer::USER), &key)?;
        let repository = GitRepository::init(&self.file("work").join(name))?;
        let login = format!("//{}:{}@", GitServer::USER, self.token(name, "write:repository")?);
        repository.git(&[
            "remote",
            "add",
            "origin",
            &self.https_url(name).replace("//", &login),
        ])?;
        repository.git(&["config", "http.sslCAInfo", &self.certificate().to_string_lossy()])?;
        Ok(repository)
    }

    /// Issues an access token with one scope.
    pub fn token(&self, name: &str, scope: &str) -> Result<String> {
        let path = format!("users/{}/tokens", GitServer::USER);
        let issued = self.call("POST", &path, &json!({ "name": name, "scopes": [scope] }))?;
        Ok(issued["sha1"].as_str().context("no token")?.to_owned())
    }

    /// Changes the settings of a repository, such as `name` or `private`.
    pub fn edit(&self, name: &str, settings: &Value) -> Result<()> {
        self.call("PATCH", &format!("repos/{}/{name}", GitServer::USER), settings).map(drop)
    }

    #[must_use]
    pub fn https_url(&self, name: &str) -> String {
        format!("https://127.0.0.1:{}/{}/{name}.git", self.https_port, GitServer::USER)
    }

    #[must_use]
    pub fn ssh_url(&self, name: &str) -> String {
        format!("ssh://git@127.0.0.1:{}/{}/{name}.git", self.ssh_port, GitServer::USER)
    }

    #[must_use]
    pub fn certificate(&self) -> PathBuf {
        self.file("tls.crt")
    }

    /// Returns the file with the private deploy key.
    #[must_use]
    pub fn identity(&self) -> PathBuf {
        self.file("identity")
    }

    fn call(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let mut curl = Command::new("curl");
        curl.args("--silent --show-error --fail --max-time 60 --noproxy *".split(' '));
        curl.args(["--user", &format!("{}:{}", GitServer::USER, GitServer::PASSWORD)]);
        curl.args(["--request", method, "--json", &body.to_string()]);
        curl.arg("--cacert").arg(self.certificate());
        curl.arg(format!("https://127.0.0.1:{}/api/v1/{path}", self.https_port));
        Ok(serde_json::from_str(&output(&mut curl)?)?)
    }

    fn command(&self, program: &Program, words: &str) -> Command {
        let mut command = program.command();
        command.args(words.split(' ')).uid(NOBODY).gid(NOBODY).stdin(Stdio::null());
        command.current_dir(&self.home).env_clear();
        command.envs([("PATH", "/usr/local/bin:/usr/bin:/bin"), ("USER", "nobody")]);
        command.env("HOME", self.home.path()).env("GITEA_WORK_DIR", self.home.path());
        command
    }

    fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }
}
