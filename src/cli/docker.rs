//! The images in the caller's own engine. The `docker` command reaches it, so that contexts and
//! `ssh://` work as the caller is used to.

use super::client::Client;
use super::{Failure, transfer};
use jaco_model::image::canonical_reference;
use jaco_model::view::EngineImage;
use jaco_model::{ContentId, ErrorCode, Fault, WallMs};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

/// The longest wait for an engine that an apply may not need at all.
const LIMIT: Duration = Duration::from_secs(10);

/// The engine at `host`, or the one that `docker` chooses.
pub(crate) struct Docker<'a> {
    pub(crate) client: &'a Client,
    pub(crate) host: Option<&'a str>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Inspected {
    id: String,
    repo_tags: Vec<String>,
    repo_digests: Vec<String>,
    architecture: String,
    size: u64,
    metadata: serde_json::Value,
}

impl Docker<'_> {
    /// Those of some images that the engine has; none if the caller has no Docker.
    pub(crate) fn images(&self, references: &BTreeSet<&str>) -> BTreeMap<String, EngineImage> {
        let mut command = tokio::process::Command::from(self.command("inspect"));
        command.args(references).kill_on_drop(true);
        let output = self
            .client
            .block_on(async { tokio::time::timeout(LIMIT, command.output()).await.ok()?.ok() });
        // It fails if one is missing, and prints the others all the same.
        let listed: Vec<Inspected> =
            output.and_then(|it| serde_json::from_slice(&it.stdout).ok()).unwrap_or_default();
        let find = |reference: &&str| {
            let wanted = canonical_reference(reference);
            let found = listed
                .iter()
                .find(|it| it.repo_tags.iter().any(|tag| canonical_reference(tag) == wanted))?;
            let image = EngineImage {
                id: found.id.clone(),
                repo_digests: found.repo_digests.clone(),
                arch: found.architecture.clone(),
                size: found.size,
                tagged_at: found.metadata["LastTagTime"].as_str().and_then(WallMs::parse_rfc3339),
            };
            Some(((*reference).to_owned(), image))
        };
        references.iter().filter_map(find).collect()
    }

    /// Uploads the archive of an image.
    pub(crate) fn upload(&self, name: &str) -> Result<ContentId, Failure> {
        let failed = |reason: &dyn std::fmt::Display| {
            Failure::from(
                Fault::new(ErrorCode::DockerError, format!("docker save {name}: {reason}"))
                    .with("op", "save"),
            )
        };
        let mut command = self.command("save");
        let child = command.arg(name).stdout(Stdio::piped()).spawn();
        let mut child = child.map_err(|error| failed(&not_started(error)))?;
        let archive = child.stdout.take().expect("it is piped");
        let sent = transfer::one(self.client, Box::new(archive));
        if sent.is_err() {
            // It may prepare the archive for minutes before it notices the closed pipe.
            let _ = child.kill();
        }
        let status = child.wait().map_err(|error| failed(&error))?;
        let content = sent?.map_err(|error| failed(&error))?;
        if status.success() { Ok(content) } else { Err(failed(&status)) }
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = Command::new("docker");
        command
            .args(self.host.map(|host| format!("--host={host}")))
            .args(["image", verb, "--"])
            .stdin(Stdio::null());
        command
    }
}

/// Rewords the error of a system without the `docker` command.
pub(crate) fn not_started(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::NotFound => io::Error::other("this machine has no `docker` command"),
        _ => error,
    }
}

/// The image that a call failed for because the node does not have it.
pub(crate) fn missing_image(failure: &Failure) -> Option<&str> {
    failure.fault().filter(|it| it.code == ErrorCode::NotFound)?.detail("image")
}
