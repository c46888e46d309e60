//! [`Capabilities`]: the offers of a server, and the requests that fit them.

use gix_packetline::blocking_io::encode;
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeSet;
use std::io;

const SHALLOW: &str = "shallow";
const SIDE_BAND: &str = "side-band-64k";

/// Nothing is negotiated, but Azure DevOps refuses a client without `multi_ack_detailed`.
const WANTED: [&str; 5] = ["multi_ack_detailed", "no-progress", "ofs-delta", SHALLOW, SIDE_BAND];

const FITS: &str = "the name of a branch and an id fit into a packet";

/// The version of the protocol, and those of a server's capabilities that this client uses.
#[derive(Debug, Default)]
pub(crate) struct Capabilities {
    pub(crate) is_version_2: bool,
    offered: BTreeSet<&'static str>,
}

impl Capabilities {
    /// Reads a line of version 2, or the list after the first ref of version 0.
    pub(crate) fn read(&mut self, line: &str) -> Result<(), Fault> {
        for word in line.strip_prefix("fetch=").unwrap_or(line).split(' ') {
            if word == "object-format=sha256" {
                return Err(sha256_repository());
            }
            self.offered.extend(WANTED.into_iter().find(|wanted| *wanted == word));
        }
        Ok(())
    }

    /// Refuses a server that cannot send one commit without its history.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        let needed: &[&str] = if self.is_version_2 { &[SHALLOW] } else { &[SHALLOW, SIDE_BAND] };
        match needed.iter().find(|name| !self.offered.contains(**name)) {
            Some(name) => Err(missing_capability(name)),
            None => Ok(()),
        }
    }

    /// Returns the request for a commit at depth 1.
    pub(crate) fn fetch_request(&self, commit: &str) -> Vec<u8> {
        let want = format!("want {commit}");
        if self.is_version_2 {
            let arguments = ["no-progress", "ofs-delta", "deepen 1", &want, "done"];
            return command("fetch", &arguments).expect(FITS);
        }
        self.upload_request(&want).expect(FITS)
    }

    fn upload_request(&self, want: &str) -> io::Result<Vec<u8>> {
        let chosen = Vec::from_iter(self.offered.iter().copied()).join(" ");
        let mut request = Vec::new();
        encode::text_to_write(format!("{want} {chosen}").as_bytes(), &mut request)?;
        encode::text_to_write(b"deepen 1", &mut request)?;
        encode::flush_to_write(&mut request)?;
        encode::text_to_write(b"done", &mut request)?;
        Ok(request)
    }
}

/// Returns the request of version 2 for the refs whose names begin with `prefix`.
pub(crate) fn refs_request(prefix: &str) -> Vec<u8> {
    command("ls-refs", &[&format!("ref-prefix {prefix}")]).expect(FITS)
}

fn command(name: &str, arguments: &[&str]) -> io::Result<Vec<u8>> {
    let mut request = Vec::new();
    encode::text_to_write(format!("command={name}").as_bytes(), &mut request)?;
    encode::delim_to_write(&mut request)?;
    for argument in arguments {
        encode::text_to_write(argument.as_bytes(), &mut request)?;
    }
    encode::flush_to_write(&mut request)?;
    Ok(request)
}

fn sha256_repository() -> Fault {
    Fault::new(ErrorCode::Unsupported, "the repository names its objects by SHA-256")
        .with("hint", "follow a repository that was made with `git init --object-format=sha1`")
}

fn missing_capability(name: &str) -> Fault {
    Fault::new(ErrorCode::Unsupported, format!("the server lacks git's capability `{name}`"))
        .with("hint", "follow a mirror of the repository on another server")
}
