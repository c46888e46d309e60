//! Sends project files and the values of secrets and configs to the daemon's content store.

use super::client::Client;
use super::docker::Docker;
use super::manifest::{Checked, read_object};
use super::{Failure, docker_credentials};
use jaco_content::Excludes;
use jaco_endpoints::{AddChunk, AddContent, Chunk};
use jaco_manifest::node::Node;
use jaco_manifest::{Loaded, Problem, Reason, UploadSource};
use jaco_model::view::{ContentRequest, DocumentsRequest, VolumeChoice};
use jaco_model::{ContentId, ErrorCode, Fault};
use std::io::{self, Read};
use std::path::Path;

/// Uploads `bytes` in chunks and returns the id of the assembled content.
pub(crate) fn content(client: &Client, bytes: impl Read) -> Result<ContentId, Failure> {
    let mut chunks = Vec::new();
    for chunk in jaco_content::chunks(bytes) {
        let chunk = chunk.map_err(|error| Failure::internal(error.to_string()))?;
        chunks.push(client.call(AddChunk { body: Chunk(chunk) })?.id);
    }
    Ok(client.call(AddContent { body: ContentRequest { chunks } })?.id)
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
        let bytes = read(checked, &upload.source);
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

/// Uploads the project path that the daemon has rejected a request for lacking. Only the daemon has
/// the state that decides on some uploads. Returns `failure` if it has another cause.
pub(crate) fn missing_path(
    client: &Client,
    checked: &Checked,
    documents: &mut DocumentsRequest,
    failure: Failure,
) -> Result<(), Failure> {
    let message = failure.fault().map(|fault| fault.message.as_str());
    let name = message.and_then(|it| it.strip_suffix(" was not sent with the documents"));
    let Some((name, project)) = name.zip(documents.project.as_mut()) else { return Err(failure) };
    // Each path is uploaded at most once, which bounds the retries.
    let source = source_of(checked, name).filter(|_| !project.content.contains_key(name));
    let Some(source) = source else { return Err(failure) };
    let bytes = read(checked, &source)
        .map_err(|reason| Fault::new(ErrorCode::ValidationFailed, format!("{name}: {reason}")))?;
    project.content.insert(name.to_owned(), content(client, bytes.as_slice())?);
    Ok(())
}

/// Returns the origin of a name such as `./nginx.conf` or `secret token`, if the manifest has it.
pub(crate) fn source_of(checked: &Checked, name: &str) -> Option<UploadSource> {
    let mounted = &checked.documents.project.as_ref()?.paths;
    let path = name.strip_prefix("./").filter(|path| mounted.contains_key(*path));
    let upload = || checked.outcome.uploads.get(name).map(|upload| upload.source.clone());
    path.map(|path| UploadSource::Path(path.to_owned())).or_else(upload)
}

/// Returns the bytes to upload. The error is a message for the user.
pub(crate) fn read(checked: &Checked, source: &UploadSource) -> Result<Vec<u8>, String> {
    match source {
        UploadSource::Object(source) => read_object(&checked.loaded, source),
        UploadSource::Path(path) => pack(&checked.loaded, path).map_err(|error| error.to_string()),
    }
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
