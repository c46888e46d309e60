//! Pebble, an ACME CA for tests, with its own mock DNS server.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;

use crate::hosts::host::Host;
use crate::packages::debian::Program;
use crate::run::output;
use crate::servers::mock_dns::{MockDns, spawn};
use crate::{ChildGuard, until_true};

/// Port of the ACME directory.
const DIRECTORY: u16 = 14_000;

/// Port of the management API, which serves the root certificate.
const MANAGEMENT: u16 = 15_000;

/// Startup timeout.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Configuration of Pebble, including its fault injection.
#[derive(Debug, Clone)]
pub struct PebbleOptions {
    /// Percentage of requests rejected with `badNonce`.
    pub bad_nonces: u8,
    /// Percentage of orders that reuse a valid authorisation. With 0, one in a hundred still does.
    pub reuse: u8,
    /// Maximum delay before validation, in seconds.
    pub sleep: u8,
    /// Certificate lifetime in seconds; `None` for Pebble's default.
    pub validity: Option<u64>,
    /// Port on which HTTP-01 challenges are validated.
    pub http_port: u16,
    /// DNS server to use instead of the mock.
    pub names: Option<SocketAddr>,
    /// External account binding keys (base64url) by key ID. If empty, no binding is required.
    pub bindings: BTreeMap<String, String>,
}

impl Default for PebbleOptions {
    fn default() -> Self {
        Self {
            bad_nonces: 5,
            reuse: 0,
            sleep: 0,
            validity: None,
            http_port: 80,
            names: None,
            bindings: BTreeMap::new(),
        }
    }
}

/// A running Pebble, killed on drop.
#[derive(Debug)]
pub struct Pebble {
    address: Ipv4Addr,
    dir: PathBuf,
    names: MockDns,
    _child: ChildGuard,
}

impl Pebble {
    /// Starts the installed Pebble on a host, which may also serve challenges. Its DNS server
    /// starts without records.
    pub fn start(host: &Host, options: &PebbleOptions) -> Result<Self> {
        let (address, dir) = (host.address(), host.data_dir().join("pebble"));
        fs::create_dir_all(&dir)?;
        // Run both in the host's namespace, so that lab teardown finds them if this process dies.
        let names = host.command("pebble-challtestsrv");
        let names = MockDns::start(names, address, None, &dir.join("challtestsrv.log"))?;
        Self::launch(host.command("pebble"), names, address, dir, options)
    }

    /// Starts a recent Pebble in this process's namespace, on a dedicated loopback address. All
    /// names resolve to that address.
    pub fn start_here(address: Ipv4Addr, dir: &Path, options: &PebbleOptions) -> Result<Self> {
        let names = MockDns::start_here(address, Some(address), &dir.join("challtestsrv.log"))?;
        let command = Program::pebble()?.command();
        Self::launch(command, names, address, dir.to_owned(), options)
    }

    fn launch(
        mut command: Command,
        names: MockDns,
        address: Ipv4Addr,
        dir: PathBuf,
        options: &PebbleOptions,
    ) -> Result<Self> {
        make_certificate(&dir, address)?;
        let mut config = json!({ "pebble": {
            "listenAddress": format!("{address}:{DIRECTORY}"),
            "managementListenAddress": format!("{address}:{MANAGEMENT}"),
            "certificate": dir.join("tls.crt"),
            "privateKey": dir.join("tls.key"),
            "httpPort": options.http_port,
            "tlsPort": 443,
            "ocspResponderURL": "",
            "externalAccountBindingRequired": !options.bindings.is_empty(),
            "externalAccountMACKeys": options.bindings,
        } });
        if let Some(validity) = options.validity {
            // Pebble before 2.7 has one validity, later ones have one in each profile.
            config["pebble"]["certificateValidityPeriod"] = json!(validity);
            let profile = json!({ "description": "the only one", "validityPeriod": validity });
            config["pebble"]["profiles"] = json!({ "default": profile });
        }
        let path = dir.join("pebble.json");
        fs::write(&path, config.to_string())?;
        command.args(["-strict", "-config", &path.display().to_string()]);
        command.args(["-dnsserver", &options.names.unwrap_or(names.server()).to_string()]);
        command.env("PEBBLE_WFE_NONCEREJECT", options.bad_nonces.to_string());
        command.env("PEBBLE_AUTHZREUSE", options.reuse.to_string());
        command.env("PEBBLE_VA_NOSLEEP", if options.sleep == 0 { "1" } else { "0" });
        command.env("PEBBLE_VA_SLEEPTIME", options.sleep.to_string());
        let child = spawn(&mut command, &dir.join("pebble.log"))?;
        let pebble = Self { address, dir, names, _child: ChildGuard(child) };
        for port in [DIRECTORY, MANAGEMENT] {
            until_true("Pebble", TIMEOUT, || Ok(TcpStream::connect((address, port)).is_ok()))?;
        }
        Ok(pebble)
    }

    /// Returns the URL of the ACME directory.
    #[must_use]
    pub fn directory(&self) -> String {
        format!("https://{}:{DIRECTORY}/dir", self.address)
    }

    /// Returns the environment variables that point a daemon at this CA.
    #[must_use]
    pub fn env(&self) -> Vec<(String, String)> {
        let root = self.server_root().display().to_string();
        let names = self.names.server().to_string();
        [
            ("JACO_ACME_CA", self.directory()),
            ("JACO_ACME_CA_ROOT", root),
            // The daemon checks that a domain resolves before it orders a certificate.
            ("JACO_DNS_FORWARDERS", names),
        ]
        .map(|(key, value)| (key.to_owned(), value))
        .into()
    }

    /// Returns the path of the root certificate that clients need for Pebble's HTTPS endpoint.
    #[must_use]
    pub fn server_root(&self) -> PathBuf {
        self.dir.join("root.crt")
    }

    /// Fetches the root of the issued certificates, as PEM.
    pub fn issuing_root(&self) -> Result<String> {
        let url = format!("https://{}:{MANAGEMENT}/roots/0", self.address);
        output(
            Command::new("curl")
                .args(["--silent", "--show-error", "--fail", "--cacert"])
                .arg(self.server_root())
                .arg(&url),
        )
    }

    /// Sets a certificate's ARI renewal window (RFC 9773), as RFC 3339 times. Debian 12's Pebble
    /// does not support this.
    pub fn set_renewal_window(&self, certificate: &str, start: &str, end: &str) -> Result<()> {
        let url = format!("https://{}:{MANAGEMENT}/set-renewal-info/", self.address);
        let window = json!({ "suggestedWindow": { "start": start, "end": end } });
        let body = json!({ "certificate": certificate, "ariResponse": window.to_string() });
        let mut post = Command::new("curl");
        post.args(["--silent", "--show-error", "--fail-with-body", "--cacert"]);
        post.arg(self.server_root()).args(["--json", &body.to_string(), &url]);
        output(&mut post).map(|_| ())
    }

    /// Returns the code of the reason (RFC 5280 5.3.1) if the first certificate in a PEM text is revoked.
    pub fn revocation_reason(&self, certificate: &str) -> Result<Option<u64>> {
        let file = self.dir.join("asked.crt");
        fs::write(&file, certificate)?;
        let serial =
            output(Command::new("openssl").args(["x509", "-noout", "-serial", "-in"]).arg(file))?;
        let serial = serial.trim().trim_start_matches("serial=");
        let url = format!("https://{}:{MANAGEMENT}/cert-status-by-serial/{serial}", self.address);
        let mut get = Command::new("curl");
        get.args(["--silent", "--show-error", "--fail", "--cacert"])
            .arg(self.server_root())
            .arg(url);
        let status: serde_json::Value = serde_json::from_str(&output(&mut get)?)?;
        Ok((status["Status"] == "Revoked").then(|| status["Reason"].as_u64().unwrap_or_default()))
    }

    /// Returns the mock DNS server.
    #[must_use]
    pub fn names(&self) -> &MockDns {
        &self.names
    }

    pub fn log(&self) -> Result<String> {
        fs::read_to_string(self.dir.join("pebble.log")).context("no log of Pebble")
    }
}

/// Creates a root certificate and a server certificate for `address`.
fn make_certificate(dir: &Path, address: Ipv4Addr) -> Result<()> {
    fs::write(dir.join("names"), format!("subjectAltName=IP:{address}\n"))?;
    let curve = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];
    let openssl = |args: &[&[&str]]| {
        let mut command = Command::new("openssl");
        command.current_dir(dir).args(args.concat());
        output(&mut command).map(|_| ())
    };
    let root = ["-subj", "/CN=pebble root", "-keyout", "root.key", "-out", "root.crt"];
    openssl(&[&["req", "-x509", "-days", "30"], &curve, &root])?;
    let request = ["-subj", "/CN=pebble", "-keyout", "tls.key", "-out", "tls.csr"];
    openssl(&[&["req", "-new"], &curve, &request])?;
    let signer = ["-CA", "root.crt", "-CAkey", "root.key", "-CAcreateserial"];
    let leaf = ["x509", "-req", "-in", "tls.csr", "-days", "30", "-extfile", "names"];
    openssl(&[&leaf, &signer, &["-out", "tls.crt"]])
}
