//! Sends project files and the values of secrets and configs to the daemon's content store.

use super::client::{Call, Client};
use super::docker::Docker;
use super::manifest::{Checked, read_object};
use super::{Failure, docker_credentials};
use jaco_content::Excludes;
use jaco_manifest::node::Node;
use jaco_manifest::{Loaded, Problem, Reason, UploadSource};
use jaco_model::ContentId;
use jaco_model::view::{ContentRequest, ContentView, DocumentsRequest, VolumeChoice};
use std::io::{self, Read};
use std::path::Path;

/// Uploads `bytes` in chunks and returns the id of the assembled content.
pub(crate) fn content(client: &Client, bytes: impl Read) -> Result<ContentId, Failure> {
    let mut chunks = Vec::new();
    for chunk in jaco_content::chunks(bytes) {
        let chunk = chunk.map_err(|error| Failure::internal(error.to_string()))?;
        chunks.push(client.call::<ContentView>(&Call::post_bytes("/v1/content/chunks", chunk))?.id);
    }
    Ok(client
        .call::<ContentView>(&Call::post("/v1/content", &ContentRequest { chunks }).slow())?
        .id)
}

/// Uploads everything that a deployment mounts. Returns the documents, completed with the content
/// ids and the user's local images and registry credentials.
pub(crate) fn project(
    client: &Client,
    checked: &Checked,
    volumes: Option<VolumeChoice>,
) -> Result<DocumentsRequest, Failure> {
    let (mut documents, mut faults) = (checked.documents.clone(), Vec::new());
    let Some(project) = &mut documents.project else { return Ok(documents) };
    project.volumes = volumes;
    let services = checked.outcome.spec.iter().flat_map(|spec| spec.services.values());
    let images = services.map(|it| it.container.image.as_str()).collect();
    project.images = Docker { client, host: None }.images(&images);
    project.logins = docker_credentials::find(client, &images);
    for (name, upload) in &checked.outcome.uploads {
        let bytes = match &upload.source {
            UploadSource::Object(source) => read_object(&checked.loaded, source),
            UploadSource::Path(path) => {
                pack(&checked.loaded, path).map_err(|error| error.to_string())
            }
        };
        match bytes {
            Ok(bytes) => {
                _ = project.content.insert(name.clone(), content(client, bytes.as_slice())?)
            }
            Err(reason) => {
                let problem = Problem::invalid(
                    upload.at,
                    &upload.field,
                    Reason::Required,
                    format!("{name}: {reason}"),
                );
                faults.push(problem.fault(checked.outcome.problems.file(upload.at.file)));
            }
        }
    }
    if faults.is_empty() { Ok(documents) } else { Err(Failure::manifest(faults)) }
}

/// Archives a project path, honouring the `exclude` patterns.
fn pack(loaded: &Loaded, path: &str) -> io::Result<Vec<u8>> {
    let sources = [loaded.overlay.as_ref(), loaded.compose.get("x-jaco")];
    let written = sources.into_iter().find_map(|it| it?.get("exclude"));
    // `exclude` is either a list or a single pattern.
    let patterns =
        written.into_iter().flat_map(|it| it.items().iter().chain([it])).filter_map(Node::text);
    jaco_content::pack(&loaded.compose_dir, Path::new(path), &Excludes::new(patterns)?)
}

/// Parses the mutually exclusive `--adopt-volumes`, `--new-volumes` and `--rebind`.
pub(crate) fn volume_choice(flags: [bool; 3]) -> Result<Option<VolumeChoice>, Failure> {
    let choices = [VolumeChoice::Adopt, VolumeChoice::New, VolumeChoice::Rebind];
    let mut given =
        choices.into_iter().zip(flags).filter_map(|(choice, is_set)| is_set.then_some(choice));
    match (given.next(), given.next()) {
        (choice, None) => Ok(choice),
        _ => Err(Failure::usage(
            "--adopt-volumes, --new-volumes and --rebind are mutually exclusive",
        )),
    }
}
