//! SeaweedFS or MinIO from conda-forge as an S3 server, on an address of the machine.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use tempfile::TempDir;

use crate::run::run;
use crate::{Program, Server, reserve_port, until};

const TIMEOUT: Duration = Duration::from_mins(2);

/// The servers behind the gateway listen only on loopback, and nothing is reported to the vendor.
const OPTIONS: &str = "server -s3 -dir=. -s3.config=keys.json -ip=127.0.0.1 -master.telemetry=false \
    -s3.port.iceberg=0 -master.raftHashicorp -master.electionTimeout=1s -volume.max=64 \
    -master.volumeSizeLimitMB=1024 -volume.minFreeSpace=10MiB \
    -filer.localSocket=filer.sock -s3.localSocket=s3.sock";

/// An S3 server with one bucket, which is removed on drop.
#[derive(Debug)]
pub struct S3Server {
    process: Option<Server>,
    command: Command,
    address: SocketAddrV4,
    tls_address: Option<SocketAddrV4>,
    home: TempDir,
}

impl S3Server {
    pub const BUCKET: &str = "backups";

    /// The variables with a key that may do everything.
    pub const KEYS: [(&str, &str); 2] =
        [("AWS_ACCESS_KEY_ID", "writer"), ("AWS_SECRET_ACCESS_KEY", "secret/of+the-writer")];

    /// The variables with a key that may only read and list.
    pub const READER_KEYS: [(&str, &str); 2] =
        [("AWS_ACCESS_KEY_ID", "reader"), ("AWS_SECRET_ACCESS_KEY", "secret-of-the-reader")];

    /// Starts SeaweedFS on loopback, or on [`Lab::address`](crate::Lab::address) for a lab's hosts.
    /// The first use needs `micromamba`.
    pub fn start(address: Ipv4Addr) -> Result<S3Server> {
        S3Server::seaweedfs(address)?.started()
    }

    /// Like [`S3Server::start`], with a second port for HTTPS. The certificate and the key are PEM.
    pub fn start_with_tls(address: Ipv4Addr, certificate: &str, key: &str) -> Result<S3Server> {
        let mut server = S3Server::seaweedfs(address)?;
        let port = reserve_port()?;
        fs::write(server.home.path().join("tls.crt"), certificate)?;
        fs::write(server.home.path().join("tls.key"), key)?;
        server.command.args(["-s3.cert.file=tls.crt", "-s3.key.file=tls.key"]);
        server.command.arg(format!("-s3.port.https={port}"));
        server.tls_address = Some(SocketAddrV4::new(address, port));
        server.started()
    }

    fn seaweedfs(address: Ipv4Addr) -> Result<S3Server> {
        let weed = Program::of_conda_forge("seaweedfs=4", "weed")?;
        let mut command = weed.command();
        let (address, home) = (SocketAddrV4::new(address, reserve_port()?), tempfile::tempdir()?);
        command.args(OPTIONS.split_whitespace()).arg(format!("-s3.ip.bind={}", address.ip()));
        for part in ["master", "volume", "filer", "s3"] {
            let port = if part == "s3" { address.port() } else { reserve_port()? };
            command
                .args([format!("-{part}.port={port}"), format!("-{part}.port.grpc={}", port - 1)]);
        }
        let identity = |[(_, name), (_, secret)]: [(&str, &str); 2], actions: &[&str]| {
            let key = json!({ "accessKey": name, "secretKey": secret });
            json!({ "name": name, "credentials": [key], "actions": actions })
        };
        let identities =
            [identity(Self::KEYS, &["Admin"]), identity(Self::READER_KEYS, &["Read", "List"])];
        fs::write(home.path().join("keys.json"), json!({ "identities": identities }).to_string())?;
        S3Server::new(command, address, home)
    }

    /// Like [`S3Server::start`] with MinIO, which has only [`S3Server::KEYS`].
    pub fn start_minio(address: Ipv4Addr) -> Result<S3Server> {
        let minio = Program::of_conda_forge("minio-server", "minio")?;
        let mut command = minio.command();
        let address = SocketAddrV4::new(address, reserve_port()?);
        let [(_, name), (_, secret)] = Self::KEYS;
        command.args(["server", "data", "--certs-dir=certs", &format!("--address={address}")]);
        command.envs([("MINIO_ROOT_USER", name), ("MINIO_ROOT_PASSWORD", secret)]);
        command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        S3Server::new(command, address, tempfile::tempdir()?)?.started()
    }

    fn new(mut command: Command, address: SocketAddrV4, home: TempDir) -> Result<S3Server> {
        command.current_dir(&home).stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(File::create(home.path().join("log"))?);
        Ok(S3Server { process: None, command, address, tls_address: None, home })
    }

    fn started(mut self) -> Result<S3Server> {
        self.restart()?;
        Ok(self)
    }

    #[must_use]
    pub fn address(&self) -> SocketAddrV4 {
        self.address
    }

    #[must_use]
    pub fn tls_address(&self) -> Option<SocketAddrV4> {
        self.tls_address
    }

    /// Returns the URL for `jaco volume target add`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("s3://{}/jaco?endpoint=http://{}", Self::BUCKET, self.address)
    }

    /// Builds a command of Debian's restic for a repository in the target, through this server.
    pub fn restic(&self, repository: &str) -> Result<Command> {
        let repository = format!("s3:{}/jaco/{repository}", self.bucket_url());
        let mut command = Program::fetch("restic", "restic")?.command();
        command.envs(Self::KEYS).args(["--no-cache", "--repo", &repository]);
        Ok(command)
    }

    /// Kills the server with all its connections.
    pub fn stop(&mut self) {
        self.process = None;
    }

    /// Stops the server if it runs, starts it, and waits until it stores objects.
    pub fn restart(&mut self) -> Result<()> {
        self.stop();
        self.process = Some(self.command.spawn()?.into());
        let is_ready = || {
            // After a restart, the bucket exists.
            let _ = self.put("", "");
            // A small object would stay in the index, and not wait for the volume server.
            Ok(self.put("/ready", &"x".repeat(8 << 10)).ok())
        };
        until("the S3 server to store an object", TIMEOUT, is_ready)
            .with_context(|| fs::read_to_string(self.home.path().join("log")).unwrap_or_default())
    }

    /// Stores the files below a directory as a repository of the target.
    pub fn upload(&self, directory: &Path, repository: &str) -> Result<()> {
        let mut find = Command::new("find");
        let format = format!("upload-file %p\nurl {}/jaco/{repository}/%P\n", self.bucket_url());
        // For `find`, a percent sign begins a field. curl signs the path as it is written.
        let format = format.replace('@', "%%40");
        let transfers = self.home.path().join("transfers");
        run(find.arg(directory).args(["-type", "f", "-fprintf"]).arg(&transfers).arg(format))?;
        run(curl().args(["--fail-early", "--config"]).arg(transfers))
    }

    fn put(&self, path: &str, body: &str) -> Result<()> {
        run(curl().args(["--data-binary", body]).arg(format!("{}{path}", self.bucket_url())))
    }

    fn bucket_url(&self) -> String {
        format!("http://{}/{}", self.address, Self::BUCKET)
    }
}

/// Builds a command for signed PUT requests.
fn curl() -> Command {
    let [(_, name), (_, secret)] = S3Server::KEYS;
    let options = "--silent --fail --max-time 20 --noproxy * --request PUT \
                   --aws-sigv4 aws:amz:us-east-1:s3 --header x-amz-content-sha256:UNSIGNED-PAYLOAD";
    let mut curl = Command::new("curl");
    curl.args(options.split_whitespace()).args(["--user", &format!("{name}:{secret}")]);
    curl
}
