//! `jaco image`: manages images that are distributed to the nodes without a registry.

use crate::build::docker::{Docker, missing_image};
use crate::connect::client::Client;
use crate::connect::transfer;
use crate::output::prompt::confirm_removal;
use crate::output::{Table, notice, short_id, show};
use crate::{Failure, Globals, Outcome, time};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{EngineImage, ImageView, PruneRequest, PushRequest};
use jaco_endpoints::{ListImages, PruneImages, PushImage, RemoveImage};
use jaco_model::name::repository;
use jaco_model::{ByteSize, ErrorCode, Fault};
use std::io::{self, IsTerminal};

/// send images to the cluster without a registry
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "image")]
pub(crate) struct Image {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Push(Push),
    Load(Load),
    Ls(Ls),
    Rm(Rm),
    Prune(Prune),
}

/// copy images from your local Docker to the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "push")]
struct Push {
    /// one or more images, as `docker image ls` names them
    #[argh(positional, arg_name = "IMAGE")]
    images: Vec<String>,
    /// read the images from this Docker host, such as ssh://builder
    #[argh(option, arg_name = "URL")]
    docker_host: Option<String>,
}

/// copy images from a `docker save` archive to the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "load")]
struct Load {
    /// the archive, which may be compressed (default: standard input)
    #[argh(option, short = 'i', arg_name = "FILE", default = "\"-\".to_owned()")]
    input: String,
}

/// list the images that are stored in the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// remove a stored image
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
struct Rm {
    /// the name and tag of the image
    #[argh(positional, arg_name = "IMAGE")]
    image: String,
}

/// remove the stored images that nothing uses
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "prune")]
struct Prune {
    /// also remove unused images that you have pushed or loaded and that still have a tag
    #[argh(switch)]
    all_unused: bool,
    /// remove only images that were stored longer ago than this, such as 72h
    #[argh(option, arg_name = "DURATION")]
    older_than: Option<String>,
    /// only list the images that would be removed
    #[argh(switch)]
    dry_run: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Image) -> Outcome {
    match &verb.verb {
        Verb::Push(verb) => list(globals, &push(globals, client, verb)?),
        Verb::Load(Load { input }) => list(globals, &load(client, input)?),
        Verb::Ls(Ls {}) => list(globals, &client.call(ListImages {})?),
        Verb::Rm(Rm { image }) => {
            let removed = client.call(RemoveImage { name: image.clone() })?;
            let rest = if removed.removed.is_empty() {
                "; the image is kept for a revision or another tag"
            } else {
                ""
            };
            show(globals, &removed, || format!("Removed {image}{rest}\n"));
        }
        Verb::Prune(verb) => prune(globals, client, verb)?,
    }
    Ok(())
}

fn push(globals: &Globals, client: &Client, verb: &Push) -> Result<Vec<ImageView>, Failure> {
    if verb.images.is_empty() {
        return Err(Failure::usage("image push needs the name of an image"));
    }
    let docker = Docker { client, host: verb.docker_host.as_deref() };
    let mut rows = Vec::new();
    let own = docker.images(&verb.images.iter().map(String::as_str).collect());
    for reference in &verb.images {
        notice(globals, &format!("Pushing {reference}"));
        rows.extend(push_one(&docker, reference, own.get(reference))?);
    }
    docker.note_later_builds(&own);
    Ok(rows)
}

/// `own` is the image in the caller's engine, if it was found there.
fn push_one(
    docker: &Docker<'_>,
    reference: &str,
    own: Option<&EngineImage>,
) -> Result<Vec<ImageView>, Failure> {
    let client = docker.client;
    let reference = reference.to_owned();
    let store = |body| client.call(PushImage { body });
    // The engine prepares the archive while the connection opens. A remote node rarely has the image.
    let early = own.filter(|image| client.is_remote() && image.size < jaco_push::SIZE_MIN);
    let early = early.map(|image| docker.save(&image.id)).transpose()?;
    // Nothing is uploaded if the node's own engine has the image.
    if own.is_some() || docker.host.is_none() {
        let id = own.map(|image| image.id.clone());
        let may_be_here = own.is_some() || client.is_remote();
        match store(PushRequest::Engine { reference: reference.clone(), id }) {
            Err(failure) if may_be_here && missing_image(&failure).is_some() => {}
            stored => return stored,
        }
    }
    store(match own {
        Some(image) => {
            let content =
                early.map_or_else(|| docker.upload(image), |archive| archive.upload(client))?;
            PushRequest::Unnamed { reference, content }
        }
        // Without an id, `docker save` reports the problem with the engine or the name.
        None => PushRequest::Archive(docker.save(&with_tag(&reference))?.upload(client)?),
    })
}

/// Adds the default tag, because `docker save` takes a bare name for all tags of its repository.
fn with_tag(reference: &str) -> String {
    let is_id = reference.len() >= 12 && reference.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_bare = repository(reference) == reference && !is_id;
    format!("{reference}{}", if is_bare { ":latest" } else { "" })
}

fn load(client: &Client, input: &str) -> Result<Vec<ImageView>, Failure> {
    let read_error = |error| Fault::new(ErrorCode::ValidationFailed, format!("{input}: {error}"));
    let source: transfer::Source = match input {
        "-" if io::stdin().is_terminal() => {
            return Err(Failure::usage("image load needs -i FILE, or an archive piped in"));
        }
        "-" => Box::new(io::stdin()),
        path => Box::new(std::fs::File::open(path).map_err(read_error)?),
    };
    let archive = transfer::one(client, source)?.map_err(read_error)?;
    client.call(PushImage { body: PushRequest::Archive(archive) })
}

fn prune(globals: &Globals, client: &Client, verb: &Prune) -> Result<(), Failure> {
    let before = time::parse_time_flag("--older-than", verb.older_than.as_deref(), time::now())?;
    if !verb.dry_run {
        confirm_removal(
            globals,
            "image prune",
            "the stored images that no retained revision uses",
        )?;
    }
    let body = PruneRequest { all_unused: verb.all_unused, before, dry_run: verb.dry_run };
    let removed = client.call(PruneImages { body })?;
    let action = if verb.dry_run { "Would remove" } else { "Removed" };
    let lines = removed.removed.iter().map(|digest| format!("{action} {digest}\n"));
    show(globals, &removed, || {
        lines.chain([format!("Total: {}\n", ByteSize(removed.freed_bytes))]).collect()
    });
    Ok(())
}

fn list(globals: &Globals, rows: &[ImageView]) {
    let table = Table::of(rows)
        .column("REFERENCE", |image| &image.reference)
        .column("DIGEST", |image| short_id(globals, image.digest.trim_start_matches("sha256:")))
        .column("SIZE", |image| ByteSize(image.size_bytes))
        .column("NODES", |image| image.nodes.join(","))
        .column("USED_BY", |image| image.used_by.join(","))
        .whole("REFERENCE");
    show(globals, &rows, || table.fit(globals.width()));
}
