//! The images in the caller's own engine. The `docker` command reaches it, so that contexts and
//! `ssh://` work as the caller is used to.

use super::later_builds::LaterBuilds;
use crate::connect::client::Client;
use crate::connect::transfer;
use crate::project::notices;
use crate::{Failure, logging};
use jaco_endpoints::view::EngineImage;
use jaco_model::data::ImageLayout;
use jaco_model::image::canonical_reference;
use jaco_model::{ContentId, ErrorCode, Fault, WallMs};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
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
    config: serde_json::Value,
}

impl Docker<'_> {
    /// Those of some images that the engine has; none if the caller has no Docker.
    pub(crate) fn images(&self, references: &BTreeSet<&str>) -> BTreeMap<String, EngineImage> {
        let mut command = self.command("image", "inspect");
        command.args(references);
        // It fails if one is missing, and prints the others all the same.
        let listed: Vec<Inspected> =
            serde_json::from_slice(&self.output(command)).unwrap_or_default();
        let find = |reference: &&str| {
            let wanted = canonical_reference(reference);
            let found = listed.iter().find(|image| {
                image.repo_tags.iter().any(|tag| canonical_reference(tag) == wanted)
            })?;
            let image = EngineImage {
                id: found.id.clone(),
                repo_digests: found.repo_digests.clone(),
                arch: found.architecture.clone(),
                size: found.size,
                tagged_at: found.metadata["LastTagTime"].as_str().and_then(WallMs::parse_rfc3339),
                built: false,
                exposed_ports: Some(EngineImage::ports_of(&found.config)),
                layout: Some(ImageLayout::of_config(&found.config)),
            };
            Some(((*reference).to_owned(), image))
        };
        let mut images = references.iter().filter_map(find).collect();
        LaterBuilds::of_user().inspect(|later| later.correct(&mut images));
        images
    }

    /// Notes the images that have replaced `sent` while the cluster was storing those.
    pub(crate) fn note_later_builds(&self, sent: &BTreeMap<String, EngineImage>) {
        if sent.is_empty() {
            return;
        }
        let Some(later) = LaterBuilds::of_user() else { return };
        let current = self.images(&sent.keys().map(String::as_str).collect());
        later.note(sent, &current, WallMs(jaco_kit::Clock::new().wall().0));
    }

    /// Uploads the archive of an image, without a name.
    pub(crate) fn upload(&self, image: &EngineImage) -> Result<ContentId, Failure> {
        let records = notices::cache_directory().map(|cache| cache.join("jaco/layers"));
        if image.size >= jaco_push::SIZE_MIN
            && let Some(records) = records.filter(|records| notices::is_own(records))
            && let Some(socket) = self.socket()
        {
            match transfer::layers(self.client, &socket, &image.id, &records)? {
                Ok(content) => return Ok(content),
                Err(reason) => logging::info(format_args!("the whole image is read: {reason}")),
            }
        }
        self.save(&image.id)?.upload(self.client)
    }

    /// Returns the engine's socket if it is on this machine.
    fn socket(&self) -> Option<PathBuf> {
        let output = self.output(self.command("context", "inspect"));
        let contexts: serde_json::Value = serde_json::from_slice(&output).ok()?;
        Some(contexts[0]["Endpoints"]["docker"]["Host"].as_str()?.strip_prefix("unix://")?.into())
    }

    /// Starts `docker save`.
    pub(crate) fn save(&self, name: &str) -> Result<Save, Failure> {
        let child = self.command("image", "save").arg(name).stdout(Stdio::piped()).spawn();
        let child = child.map_err(|error| save_failed(name, &not_started(error)))?;
        Ok(Save { name: name.to_owned(), child })
    }

    /// Returns what a command prints; nothing if it does not start or end.
    fn output(&self, command: Command) -> Vec<u8> {
        let mut command = tokio::process::Command::from(command);
        command.kill_on_drop(true);
        let output = async { tokio::time::timeout(LIMIT, command.output()).await.ok()?.ok() };
        self.client.block_on(output).map(|output| output.stdout).unwrap_or_default()
    }

    fn command(&self, object: &str, verb: &str) -> Command {
        let mut command = Command::new("docker");
        command
            .args(self.host.map(|host| format!("--host={host}")))
            .args([object, verb, "--"])
            .stdin(Stdio::null());
        command
    }
}

/// A running `docker save`. Dropping it ends the process.
pub(crate) struct Save {
    name: String,
    child: Child,
}

impl Save {
    /// Uploads the archive.
    pub(crate) fn upload(mut self, client: &Client) -> Result<ContentId, Failure> {
        let archive = self.child.stdout.take().expect("it is piped");
        let failed = |reason: &dyn Display| save_failed(&self.name, reason);
        let content = transfer::one(client, Box::new(archive))?.map_err(|error| failed(&error))?;
        let status = self.child.wait().map_err(|error| failed(&error))?;
        if status.success() { Ok(content) } else { Err(failed(&status)) }
    }
}

impl Drop for Save {
    fn drop(&mut self) {
        // Nothing is left to do if it has ended.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn save_failed(name: &str, reason: &dyn Display) -> Failure {
    let message = format!("docker save {name}: {reason}");
    Fault::new(ErrorCode::DockerError, message).with_engine_operation("save").into()
}

/// Checks that the `docker` command exists and reaches its engine. The error is the cause.
pub(crate) fn check_running() -> Result<(), String> {
    let output = Command::new("docker").arg("version").stdin(Stdio::null()).output();
    let output = output.map_err(|error| not_started(error).to_string())?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(format!("`docker version` fails: {}", errors.lines().last().unwrap_or("no reason given")))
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
    failure.fault().filter(|fault| fault.code == ErrorCode::NotFound)?.image()
}
