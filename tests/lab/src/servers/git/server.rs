//! `git http-backend` behind a web server that demands a password, and has bad days on request.

use std::fs::{self, File, Permissions};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::GitRepository;
use crate::run::run;
use crate::{Server, reserve_port, until_true};

const WEB_SERVER: &str = include_str!("git_web_server.py");

const TIMEOUT: Duration = Duration::from_mins(1);

/// A server with and without TLS. Its repositories and their work trees are removed on drop.
#[derive(Debug)]
pub struct GitServer {
    _process: Server,
    https: SocketAddrV4,
    http: SocketAddrV4,
    home: TempDir,
}

/// The way in which a [`GitServer`] answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GitBehaviour {
    Sound,
    /// Answers with status 503.
    Away,
    RefusingLogin,
    /// Drops the header that asks for protocol 2.
    Protocol0,
    /// Closes the connection in the middle of a pack.
    CutPack,
    /// Stops in the middle of a pack, until the behaviour changes.
    StalledPack,
    /// Answers with a page of HTML.
    LoginPage,
    /// Redirects the repository `moved` to this URL.
    Moved(String),
}

impl GitServer {
    pub const USER: &str = "deployer";
    pub const PASSWORD: &str = "hush:/@#%41+word";

    /// Starts a server on loopback, or on [`Lab::address`](crate::Lab::address) for a lab's hosts.
    pub fn start(address: Ipv4Addr) -> Result<GitServer> {
        let home = tempfile::tempdir()?;
        fs::set_permissions(&home, Permissions::from_mode(0o755))?;
        make_certificate(home.path(), address)?;
        fs::write(home.path().join("password"), format!("{}\n", Self::PASSWORD))?;
        fs::write(home.path().join("behaviour"), "Sound")?;
        let https = SocketAddrV4::new(address, reserve_port()?);
        let http = SocketAddrV4::new(address, reserve_port()?);
        let mut python = Command::new("/usr/bin/python3");
        python.args(["-u", "-c", WEB_SERVER, &address.to_string()]);
        python.args([https.port().to_string(), http.port().to_string()]);
        python.arg(format!("{}:{}", Self::USER, Self::PASSWORD)).current_dir(&home);
        let log = File::create(home.path().join("log"))?;
        let process = python.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).spawn()?;
        let server = GitServer { _process: process.into(), https, http, home };
        until_true("the git server", TIMEOUT, || Ok(server.count("ready")? > 0))
            .with_context(|| fs::read_to_string(server.file("log")).unwrap_or_default())?;
        Ok(server)
    }

    /// Creates an empty repository, and returns a work tree whose `origin` is its HTTPS URL.
    /// Pushes bypass the web server.
    pub fn create(&self, name: &str) -> Result<GitRepository> {
        let repository = GitRepository::init(&self.file("work").join(name))?;
        let bare = self.bare(name).display().to_string();
        repository.git(&["init", "--bare", "--initial-branch=main", &bare])?;
        repository.git(&["remote", "add", "origin", &self.https_url(name)])?;
        repository.git(&["remote", "set-url", "--push", "origin", &bare])?;
        Ok(repository)
    }

    #[must_use]
    pub fn https_url(&self, name: &str) -> String {
        format!("https://{}/{name}.git", self.https)
    }

    #[must_use]
    pub fn http_url(&self, name: &str) -> String {
        format!("http://{}/{name}.git", self.http)
    }

    /// Returns the directory from which a repository is served.
    #[must_use]
    pub fn bare(&self, name: &str) -> PathBuf {
        self.file(&format!("served/{name}.git"))
    }

    /// Returns the file with the self-signed certificate, for `SSL_CERT_FILE`.
    #[must_use]
    pub fn certificate(&self) -> PathBuf {
        self.file("tls.crt")
    }

    #[must_use]
    pub fn password_file(&self) -> PathBuf {
        self.file("password")
    }

    pub fn behave(&self, behaviour: GitBehaviour) -> Result<()> {
        let text = match behaviour {
            GitBehaviour::Moved(url) => format!("Moved {url}"),
            other => format!("{other:?}"),
        };
        fs::write(self.file("behaviour.new"), text)?;
        Ok(fs::rename(self.file("behaviour.new"), self.file("behaviour"))?)
    }

    /// Counts the conversations that have begun, including those of fetches.
    pub fn polls(&self) -> Result<usize> {
        self.count("poll")
    }

    /// Counts the lists of refs that were sent in protocol 2.
    pub fn listings(&self) -> Result<usize> {
        self.count("listed")
    }

    /// Counts the packs that were requested.
    pub fn fetches(&self) -> Result<usize> {
        self.count("fetch")
    }

    fn count(&self, event: &str) -> Result<usize> {
        Ok(fs::read_to_string(self.file("log"))?.matches(&format!("<{event}>")).count())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }
}

/// Writes `tls.key` and the self-signed `tls.crt`.
pub(super) fn make_certificate(directory: &Path, address: Ipv4Addr) -> Result<()> {
    let options = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt \
         -subj /CN=git -addext subjectAltName=IP:{address}"
    );
    run(Command::new("openssl").args(options.split(' ')).current_dir(directory))
}
