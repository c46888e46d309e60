//! Sends project files and the values of secrets and configs to the daemon's content store.

use super::manifest::{Checked, read_object};
use super::upload_cache::UploadCache;
use crate::build::docker::{self, Docker};
use crate::build::docker_credentials;
use crate::connect::client::Client;
use crate::connect::transfer::{self, Source};
use crate::{Failure, Globals, notice};
use jaco_archive::{Excludes, Survey};
use jaco_endpoints::view::{DocumentsRequest, ProjectFiles, VolumeChoice};
use jaco_manifest::node::Node;
use jaco_manifest::{Loaded, Problem, Reason, Upload, UploadSource};
use jaco_model::{ByteSize, ContentId, ErrorCode, Fault, WallMs};
use std::collections::BTreeSet;
use std::io::{self, Cursor};
use std::path::Path;

/// Uploads the value of a secret or config.
pub(crate) fn value(client: &Client, bytes: Vec<u8>) -> Result<ContentId, Failure> {
    let sent = transfer::one(client, Box::new(Cursor::new(bytes)))?;
    sent.map_err(|error| Failure::internal(error.to_string()))
}

/// Uploads everything that a deployment mounts. Returns the documents, completed with the content
/// ids and the user's local images and registry credentials.
pub fn project(
    client: &Client,
    checked: &Checked,
    volumes: Option<VolumeChoice>,
) -> Result<DocumentsRequest, Failure> {
    let mut documents = checked.documents.clone();
    let mut faults = Vec::new();
    let Some(project) = &mut documents.project else { return Ok(documents) };
    project.volumes = volumes;
    let services = checked.outcome.spec.iter().flat_map(|spec| spec.services.values());
    let images = services.map(|service| service.container.image.as_str()).collect();
    describe_images(client, project, &images);
    let uploads = &checked.outcome.uploads;
    let sent = sources(client, checked, uploads.values().map(|upload| &upload.source))?;
    for ((name, Upload { at, field, .. }), sent) in uploads.iter().zip(sent) {
        match sent {
            Ok(content) => _ = project.content.insert(name.clone(), content),
            Err(reason) => {
                let message = format!("{name}: {reason}");
                let problem = Problem::invalid(*at, field, Reason::Required, message);
                faults.push(problem.fault(checked.outcome.problems.file(at.file)));
            }
        }
    }
    if faults.is_empty() { Ok(documents) } else { Err(Failure::manifest(faults)) }
}

/// Adds the user's local copies of the images, and the credentials for their registries.
pub(crate) fn describe_images(
    client: &Client,
    project: &mut ProjectFiles,
    images: &BTreeSet<&str>,
) {
    project.images = Docker { client, host: None }.images(images);
    project.logins = docker_credentials::find(client, images);
}

/// Uploads the local image that the daemon has rejected a request for lacking. Returns `failure` if
/// it has another cause.
pub(crate) fn missing_image(
    globals: &Globals,
    client: &Client,
    project: Option<&mut ProjectFiles>,
    failure: Failure,
) -> Result<(), Failure> {
    let Some((name, project)) = docker::missing_image(&failure).zip(project) else {
        return Err(failure);
    };
    // Each image is uploaded at most once, which bounds the retries.
    let image = project.images.get(name).filter(|image| !project.content.contains_key(&image.id));
    let Some(image) = image else { return Err(failure) };
    let size = ByteSize(image.size);
    notice(
        globals,
        &format!("Sending {name} ({size}; parts that the cluster already has are skipped)"),
    );
    let archive = Docker { client, host: None }.upload(image)?;
    project.content.insert(image.id.clone(), archive);
    Ok(())
}

/// Uploads the project path that the daemon has rejected a request for lacking. Only the daemon has
/// the state that decides on some uploads. Returns `failure` if it has another cause.
pub(crate) fn missing_path(
    client: &Client,
    checked: &Checked,
    documents: &mut DocumentsRequest,
    failure: Failure,
) -> Result<(), Failure> {
    let name = failure.fault().and_then(Fault::missing_upload);
    let Some((name, project)) = name.zip(documents.project.as_mut()) else { return Err(failure) };
    // Each path is uploaded at most once, which bounds the retries.
    if project.content.contains_key(name) {
        return Err(failure);
    }
    let Some(source) = source_of(checked, name) else { return Err(failure) };
    let content = sources(client, checked, [&source])?
        .remove(0)
        .map_err(|reason| Fault::new(ErrorCode::ValidationFailed, format!("{name}: {reason}")))?;
    project.content.insert(name.to_owned(), content);
    Ok(())
}

/// Returns the origin of a name such as `./nginx.conf` or `secret token`, if the manifest has it.
pub(crate) fn source_of(checked: &Checked, name: &str) -> Option<UploadSource> {
    let mounted = &checked.documents.project.as_ref()?.paths;
    let path = name.strip_prefix("./").filter(|path| mounted.contains_key(*path));
    let upload = || checked.outcome.uploads.get(name).map(|upload| upload.source.clone());
    path.map(|path| UploadSource::Path(path.to_owned())).or_else(upload)
}

/// Uploads sources together. Returns for each its content id, or why it cannot be read.
pub(crate) fn sources<'a>(
    client: &Client,
    checked: &Checked,
    sources: impl IntoIterator<Item = &'a UploadSource>,
) -> Result<Vec<Result<ContentId, String>>, Failure> {
    let mut readable = Vec::new();
    let mut steps = Vec::new();
    for source in sources {
        let cache = UploadCache::of(checked, source);
        let result = match cache.as_ref().and_then(|cache| cache.join(client)) {
            Some(content) => Some(Ok(content)),
            None => match open(&checked.loaded, source) {
                Ok(opened) => {
                    readable.push(opened);
                    None
                }
                Err(reason) => Some(Err(reason)),
            },
        };
        steps.push((result, cache));
    }
    let mut sent = transfer::all(client, readable)?.into_iter();
    let mut next = |cache: Option<UploadCache<'_>>| {
        let sent = sent.next().expect("one result per readable source");
        let (content, chunks) = sent.map_err(|error| error.to_string())?;
        cache.inspect(|cache| cache.record(&checked.loaded, &chunks));
        Ok(content)
    };
    Ok(steps.into_iter().map(|(result, cache)| result.unwrap_or_else(|| next(cache))).collect())
}

fn open(loaded: &Loaded, source: &UploadSource) -> Result<Source, String> {
    match source {
        UploadSource::Object(source) => Ok(Box::new(Cursor::new(read_object(loaded, source)?))),
        UploadSource::Path(path) => pack(loaded, path).map_err(|error| error.to_string()),
    }
}

/// Archives a project path, honouring the `exclude` patterns.
fn pack(loaded: &Loaded, path: &str) -> io::Result<Source> {
    jaco_archive::pack(&loaded.compose_dir, Path::new(path), excludes(loaded)?)
}

/// Examines a project path. One that cannot be read has no facts; its upload reports the error.
pub(crate) fn survey(loaded: &Loaded, path: &str) -> Survey {
    let now = WallMs(jaco_kit::Clock::new().wall().0);
    let examine =
        |patterns| jaco_archive::survey(&loaded.compose_dir, Path::new(path), patterns, now);
    excludes(loaded).and_then(examine).unwrap_or_default()
}

/// Returns the project's `exclude` patterns.
pub(crate) fn excludes(loaded: &Loaded) -> io::Result<Excludes> {
    let sources = [loaded.overlay.as_ref(), loaded.compose.get("x-jaco")];
    let written = sources.into_iter().find_map(|source| source?.get("exclude"));
    // `exclude` is either a list or a single pattern.
    let patterns = written
        .into_iter()
        .flat_map(|exclude| exclude.items().iter().chain([exclude]))
        .filter_map(Node::text);
    Excludes::new(patterns)
}

/// Parses `--adopt-volumes`, `--new-volumes` and `--rebind`, of which the first excludes the others.
pub fn volume_choice(flags: [bool; 3]) -> Result<Option<VolumeChoice>, Failure> {
    match flags {
        [false, false, false] => Ok(None),
        [true, false, false] => Ok(Some(VolumeChoice::Adopt)),
        [false, true, false] => Ok(Some(VolumeChoice::New)),
        [false, false, true] => Ok(Some(VolumeChoice::Rebind)),
        [false, true, true] => Ok(Some(VolumeChoice::RebindNew)),
        [true, ..] => {
            Err(Failure::usage("--adopt-volumes cannot be combined with --new-volumes or --rebind"))
        }
    }
}
