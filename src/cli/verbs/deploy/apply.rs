//! `jaco apply`: sends a deployment's files and follows the rollout.

mod deletion;
mod finish;
pub(crate) mod positions;
pub(crate) mod questions;
mod recreate;
mod send;

use super::plan;
use crate::build::{self, Built, WhenMissing};
use crate::connect::client::Client;
use crate::output::addresses;
use crate::output::{notice, show};
use crate::project::input_flags::with_input_flags;
use crate::project::manifest::{Checked, load_silently, load_valid, report};
use crate::project::notices::Notices;
use crate::project::{origin, upload};
use crate::wait::progress::parse_timeout;
use crate::wait::{operations, upgrades};
use crate::{Failure, Format, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{
    AppliedView, ApplyRequest, DocumentsRequest, PlanRequest, ResolveImage, VolumeChoice,
};
use jaco_model::retired_deployment::is_local_source;
use jaco_model::{ErrorCode, Fault, level};
use recreate::Instances;

pub(crate) use finish::{finish, print_warning};
pub use questions::confirm_routes;
pub use send::send;

with_input_flags! {
    /// deploy a compose project, or update it
    #[derive(Clone, Debug, FromArgs, ArgsInfo)]
    #[argh(subcommand, name = "apply")]
    pub(crate) struct Apply {
        /// a project directory, a compose file, a jaco.yaml, or - for standard input (default: .)
        #[argh(positional, arg_name = "PATH")]
        path: Option<String>,
        /// only show what would happen; change and build nothing
        #[argh(switch)]
        dry_run: bool,
        /// return as soon as the cluster has accepted the change
        #[argh(switch, short = 'd')]
        detach: bool,
        /// wait for the rollout even if -d is given
        #[argh(switch)]
        wait: bool,
        /// stop waiting after this time; 0 waits forever (default: 10m)
        #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
        timeout: String,
        /// fail unless the deployment is still at this revision
        #[argh(option, arg_name = "N")]
        expect_revision: Option<u64>,
        /// when to look up which image a tag points to: always, never, or changed for the tags that
        /// you have edited (default: always)
        #[argh(option, arg_name = "WHEN", default = "String::from(\"always\")")]
        resolve_image: String,
        /// always also updates databases, and deploys an image that was rolled back; missing is the
        /// same as --resolve-image changed
        #[argh(option, arg_name = "WHEN")]
        pull: Option<String>,
        /// also replace the containers that have not changed, and wait even if -d is given
        #[argh(switch)]
        force_recreate: bool,
        /// if the rollout fails, pause it instead of rolling back
        #[argh(switch)]
        no_rollback: bool,
        /// start new code at once, without a local backup of the data before it
        #[argh(switch)]
        no_backup: bool,
        /// build the image of every service that has a `build` section, not only the missing images
        #[argh(switch)]
        build: bool,
        /// fail instead of building an image that is missing
        #[argh(switch)]
        no_build: bool,
        /// keep using the volumes that Docker Compose or an earlier cluster left on the nodes
        #[argh(switch)]
        adopt_volumes: bool,
        /// start with empty volumes, even if a node or a backup target has data for them
        #[argh(switch)]
        new_volumes: bool,
        /// make bind mounts point into this copy of the project; the data at their old paths is not
        /// moved
        #[argh(switch)]
        rebind: bool,
        /// replace mounted project files even if a container has changed them
        #[argh(switch)]
        discard_writes: bool,
        /// fill the volumes that have no data in this cluster from their backups in this backup
        /// target; @local brings back the data that `down --volumes` has deleted
        #[argh(option, arg_name = "TARGET")]
        restore_from: Option<String>,
        /// convert the data of a PostgreSQL whose image has a later major version; it stops
        /// meanwhile
        #[argh(switch)]
        upgrade_data: bool,
    }
}

pub(crate) fn run(globals: &Globals, verb: Apply) -> Outcome {
    let volumes = upload::volume_choice([verb.adopt_volumes, verb.new_volumes, verb.rebind])?;
    let resolve_image = resolve_image(&verb.resolve_image, verb.pull.as_deref())?;
    if verb.dry_run {
        return preview(globals, &verb, volumes, resolve_image);
    }
    let limit = parse_timeout(&verb.timeout)?;
    let checked = load_silently(globals, &verb.input_flags(globals, verb.path.as_ref()))?;
    let client = Client::new(globals)?;
    let mut notices = Notices::since_last_apply(&client, &checked);
    report(globals, &checked, &mut notices);
    let origin = origin::of(&checked.loaded.compose_dir);
    questions::confirm_origin(globals, &client, &checked.loaded.name, &origin)?;
    confirm_routes(globals, &client, &checked)?;

    let built = if verb.build { build::all(globals, &client, &checked)? } else { Built::default() };
    let request = ApplyRequest {
        origin,
        documents: documents(&client, &checked, &verb, volumes, &built)?,
        expect_revision: verb.expect_revision,
        resolve_image: for_cluster(&client, resolve_image)?,
        no_rollback: verb.no_rollback,
        no_backup: verb.no_backup && has_local_backups(&client)?,
        share_data: false,
        discard_writes: verb.discard_writes,
        restore_from: verb.restore_from.clone(),
        drop_guards: false,
        upgrade_data: verb.upgrade_data,
        accept_switch: false,
    };
    let name = &checked.documents.name;
    let to_recreate =
        if verb.force_recreate { Instances::of(&client, name)? } else { Instances::default() };
    let when_missing = WhenMissing::of_flag(verb.no_build);
    let (mut applied, mut headline) =
        send(globals, &client, &checked, request, when_missing, limit, &mut notices)?;
    notices.remember();

    for restore in &applied.restores {
        notice(globals, &operations::headline(restore));
    }
    if verb.detach && !verb.wait && !verb.force_recreate {
        return finish(globals, &client, applied, &headline, None);
    }
    if applied.operation.is_some() {
        upgrades::await_revision(globals, &client, &mut applied)?;
        headline = format!("Applied revision: {}", applied.revision);
    }
    if let Err(failure) = watch_restores(globals, &client, &mut applied) {
        show_failed_restores(globals, &applied);
        return Err(failure);
    }
    finish(globals, &client, applied, &headline, Some(limit))?;
    to_recreate.replace_kept(globals, &client, name, limit)?;
    addresses::print(globals, &client, name);
    Ok(())
}

/// Runs `apply --dry-run`. Like Compose's, it builds nothing.
fn preview(
    globals: &Globals,
    verb: &Apply,
    volumes: Option<VolumeChoice>,
    resolve_image: ResolveImage,
) -> Outcome {
    if verb.restore_from.as_deref().is_some_and(|source| !is_local_source(source)) {
        let message =
            "--dry-run previews no restore from a target; `jaco volume backups` lists backups";
        return Err(Failure::usage(message));
    }
    let checked = load_valid(globals, &verb.input_flags(globals, verb.path.as_ref()))?;
    let client = Client::new(globals)?;
    let steps = if verb.build { build::steps(&checked)? } else { Vec::new() };
    let request = PlanRequest {
        documents: documents(&client, &checked, verb, volumes, &Built::assumed(&checked, &steps))?,
        without_nodes: Vec::new(),
        resolve_image: for_cluster(&client, resolve_image)?,
        expect_revision: verb.expect_revision,
        no_rollback: verb.no_rollback,
        discard_writes: verb.discard_writes,
        no_backup: verb.no_backup && has_local_backups(&client)?,
        force_recreate: verb.force_recreate,
        upgrade_data: verb.upgrade_data,
        restore_from: verb.restore_from.clone(),
    };
    let builds = plan::Builds {
        images: steps.into_iter().map(|step| step.image).collect(),
        when_missing: WhenMissing::of_flag(verb.no_build),
    };
    plan::print(globals, &client, &checked, request, builds).map(drop)
}

/// Uploads the mounted files, and returns the documents that an apply and its preview send.
fn documents(
    client: &Client,
    checked: &Checked,
    verb: &Apply,
    volumes: Option<VolumeChoice>,
    built: &Built,
) -> Result<DocumentsRequest, Failure> {
    let mut documents = upload::project(client, checked, volumes)?;
    built.add_to(&mut documents);
    if let Some(project) = &mut documents.project {
        project.renew_proxies = verb.force_recreate;
    }
    Ok(documents)
}

/// Fails unless all restores of `--restore-from` succeed. Their time does not count towards
/// `--timeout`, because it grows with the data.
fn watch_restores(globals: &Globals, client: &Client, applied: &mut AppliedView) -> Outcome {
    for restore in &mut applied.restores {
        operations::watch(globals, client, restore)?;
        if let Some(fault) = operations::fault(restore) {
            let next = format!(
                "its services stay stopped; repeat this command to try again, or start them \
                 without the data: jaco volume restore {} --cancel",
                restore.group
            );
            return Err(fault.with("next", next).into());
        }
    }
    Ok(())
}

/// With JSON or YAML, the result document is printed in spite of the error.
fn show_failed_restores(globals: &Globals, applied: &AppliedView) {
    let has_failed = applied.restores.iter().any(|restore| restore.error.is_some());
    if has_failed && globals.output != Format::Table {
        show(globals, applied, String::new);
    }
}

/// Parses Compose's `--pull`.
fn pull(policy: &str) -> Result<ResolveImage, Failure> {
    match policy {
        "always" => Ok(ResolveImage::Newest),
        "missing" => Ok(ResolveImage::Changed),
        _ => {
            Err(Fault::new(ErrorCode::Usage, format!("--pull: {policy} is not always or missing"))
                .with("hint", "other policies belong in the compose file, as pull_policy")
                .into())
        }
    }
}

/// Returns the policy that a cluster understands. An older one keeps no image of a tag that has moved.
pub(crate) fn for_cluster(client: &Client, wanted: ResolveImage) -> Result<ResolveImage, Failure> {
    if wanted != ResolveImage::Newest {
        return Ok(wanted);
    }
    let keeps_images = client.has_level(level::KEPT_IMAGES)?;
    Ok(if keeps_images { wanted } else { ResolveImage::Always })
}

/// Returns false for a cluster that takes no backup before new code. Its daemons may reject `no_backup`.
fn has_local_backups(client: &Client) -> Result<bool, Failure> {
    client.has_level(level::LOCAL_BACKUPS)
}

/// Parses `--resolve-image`, or `--pull`, which overrides it.
pub(crate) fn resolve_image(text: &str, policy: Option<&str>) -> Result<ResolveImage, Failure> {
    if let Some(policy) = policy {
        return pull(policy);
    }
    match text {
        "always" => Ok(ResolveImage::Always),
        "changed" => Ok(ResolveImage::Changed),
        "never" => Ok(ResolveImage::Never),
        _ => {
            Err(Failure::usage(format!("--resolve-image: {text} is not always, changed or never")))
        }
    }
}
