//! `jaco apply`: sends a deployment's files and follows the rollout.

use crate::client::Client;
use crate::docker::{Docker, missing_image};
use crate::input_flags::with_input_flags;
use crate::manifest::{Checked, load_silently, report, warn_from_server};
use crate::notices::Notices;
use crate::output::{eprint_line, notice, print, show};
use crate::progress::{follow, parse_timeout, reach, wait_for};
use crate::prompt::{has_terminal, require_yes};
use crate::{
    Failure, Format, Globals, Outcome, addresses, build, guards, operations, origin, upload,
};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{
    AppliedView, ApplyRequest, OperationView, ReplicaRow, ReplicaState, ResolveImage,
    RestartRequest, RollbackView, WaitFor,
};
use jaco_endpoints::{ListReplicas, ListRoutes, ReplicasQuery, Restart};
use jaco_model::entity::Origin;
use jaco_model::{ErrorCode, Fault, Millis};
use std::collections::BTreeSet;

with_input_flags! {
    /// create or update a deployment from its files
    #[derive(Clone, Debug, FromArgs, ArgsInfo)]
    #[argh(subcommand, name = "apply")]
    pub(crate) struct Apply {
        /// directory, compose file, jaco.yaml, or - for standard input (default: .)
        #[argh(positional, arg_name = "PATH")]
        path: Option<String>,
        /// show what would happen, change nothing
        #[argh(switch)]
        dry_run: bool,
        /// return once the change is committed, without waiting
        #[argh(switch, short = 'd')]
        detach: bool,
        /// wait for the rollout even with -d
        #[argh(switch)]
        wait: bool,
        /// time to wait; 0 waits forever (default: 10m)
        #[argh(option, default = "String::from(\"10m\")")]
        timeout: String,
        /// fail unless this is the current revision
        #[argh(option)]
        expect_revision: Option<u64>,
        /// resolve image tags to digests: always, changed or never (default: always)
        #[argh(option, default = "String::from(\"always\")")]
        resolve_image: String,
        /// always or missing: the same as --resolve-image always or changed
        #[argh(option)]
        pull: Option<String>,
        /// also replace the containers that have not changed; implies --wait
        #[argh(switch)]
        force_recreate: bool,
        /// pause instead of rolling back if the rollout fails
        #[argh(switch)]
        no_rollback: bool,
        /// build the images of services with `build` first
        #[argh(switch)]
        build: bool,
        /// reuse the volumes that docker compose or an earlier cluster left
        #[argh(switch)]
        adopt_volumes: bool,
        /// start with empty volumes, although a host or a backup target has data
        #[argh(switch)]
        new_volumes: bool,
        /// resolve mounted paths anew, in this checkout; their data is not moved
        #[argh(switch)]
        rebind: bool,
        /// replace mounted files that containers have written to
        #[argh(switch)]
        discard_writes: bool,
        /// fill the volumes that have no data in this cluster from their backups in this target
        #[argh(option, arg_name = "TARGET")]
        restore_from: Option<String>,
    }
}

pub(crate) fn run(globals: &Globals, verb: Apply) -> Outcome {
    let volumes = upload::volume_choice([verb.adopt_volumes, verb.new_volumes, verb.rebind])?;
    let flags = verb.input_flags(globals, verb.path.as_ref());
    let resolve = verb.pull.as_deref().map_or(Ok(verb.resolve_image.as_str()), pull)?;
    if verb.dry_run && verb.restore_from.is_some() {
        let message =
            "--dry-run does not preview --restore-from; `jaco volume backups` lists backups";
        return Err(Failure::usage(message));
    }
    if verb.dry_run {
        return super::plan::preview(globals, &flags, resolve, volumes);
    }
    let limit = parse_timeout(&verb.timeout)?;
    let checked = load_silently(globals, &flags)?;
    let client = Client::new(globals)?;
    let mut notices = Notices::since_last_apply(&client, &checked);
    report(globals, &checked, &mut notices);
    let origin = origin::of(&checked.loaded.compose_dir);
    confirm(globals, &client, &checked, &origin)?;
    confirm_routes(globals, &client, &checked)?;
    let built =
        if verb.build { build::all(globals, &client, &checked)? } else { build::Built::default() };
    let mut documents = upload::project(&client, &checked, volumes)?;
    built.add_to(&mut documents);
    if let Some(project) = documents.project.as_mut().filter(|_| verb.force_recreate) {
        let features = client.recent_cluster()?.features;
        project.renew_proxies = features.is_some_and(|it| it.level >= jaco_model::level::PROXIES);
    }
    let request = ApplyRequest {
        origin,
        documents,
        expect_revision: verb.expect_revision,
        resolve_image: resolve_image(resolve)?,
        no_rollback: verb.no_rollback,
        share_data: false,
        discard_writes: verb.discard_writes,
        restore_from: verb.restore_from.clone(),
        drop_guards: false,
    };
    let name = &checked.documents.name;
    let before = if verb.force_recreate { replicas(&client, name)? } else { Vec::new() };
    let (mut applied, headline) = send(globals, &client, &checked, request, &mut notices)?;
    notices.remember();
    let waits = !verb.detach || verb.wait || verb.force_recreate;
    if let Err(failure) = follow_restores(globals, &client, &mut applied.restores, waits) {
        if globals.output != Format::Table && applied.restores.iter().any(|it| it.error.is_some()) {
            show(globals, &applied, String::new);
        }
        return Err(failure);
    }
    finish(globals, &client, applied, &headline, waits.then_some(limit))?;
    if !before.is_empty() {
        recreate(globals, &client, name, &before, limit)?;
    }
    if waits {
        addresses::print(globals, &client, name);
    }
    Ok(())
}

/// Announces the restores of `--restore-from`. With `waits`, fails unless they all succeed. Their
/// time does not count towards `--timeout`, because it grows with the data.
fn follow_restores(
    globals: &Globals,
    client: &Client,
    restores: &mut [OperationView],
    waits: bool,
) -> Outcome {
    restores.iter().for_each(|restore| notice(globals, &operations::headline(restore)));
    for restore in restores.iter_mut().filter(|_| waits) {
        operations::follow(globals, client, restore)?;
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

/// Converts Compose's `--pull` to a value of `--resolve-image`.
fn pull(policy: &str) -> Result<&str, Failure> {
    match policy {
        "always" => Ok("always"),
        "missing" => Ok("changed"),
        _ => {
            Err(Fault::new(ErrorCode::Usage, format!("--pull: {policy} is not always or missing"))
                .with("hint", "other policies belong in the compose file, as pull_policy")
                .into())
        }
    }
}

/// Lists the replicas of a deployment that need not exist.
fn replicas(client: &Client, name: &str) -> Result<Vec<ReplicaRow>, Failure> {
    let query = ReplicasQuery { deployment: Some(name.to_owned()), ..ReplicasQuery::default() };
    match client.call(ListReplicas { query }) {
        Err(failure) if failure.is(ErrorCode::DeploymentNotFound) => Ok(Vec::new()),
        rows => rows,
    }
}

/// Replaces the instances of `before` that the rollout has kept, so that none is replaced twice.
fn recreate(
    globals: &Globals,
    client: &Client,
    name: &str,
    before: &[ReplicaRow],
    limit: Millis,
) -> Outcome {
    let old: BTreeSet<&str> =
        before.iter().map(|row| row.instance.as_str()).filter(|it| !it.is_empty()).collect();
    let mut kept = replicas(client, name)?;
    // An instance that is draining has been replaced already.
    kept.retain(|row| row.state != ReplicaState::Draining && old.contains(row.instance.as_str()));
    let services: BTreeSet<&str> = kept.iter().map(|row| row.service.as_str()).collect();
    if services.is_empty() {
        return Ok(());
    }
    notice(globals, &format!("Recreating: {}", Vec::from_iter(services.clone()).join(", ")));
    for service in services {
        let body = RestartRequest { target: format!("{name}/{service}"), in_place: false };
        client.call(Restart { body })?;
    }
    reach(globals, client, &wait_for(name, WaitFor::Active, None, limit))
}

/// Sends the request, uploading each path and image that the daemon lacks, and prints the daemon's
/// warnings. Returns the response and a summary line.
pub(crate) fn send(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
    mut request: ApplyRequest,
    notices: &mut Notices,
) -> Result<(AppliedView, String), Failure> {
    let applied: AppliedView = loop {
        let failure = match client.call(jaco_endpoints::Apply { body: request.clone() }) {
            Ok(applied) => break applied,
            Err(failure) => failure,
        };
        if !request.share_data && confirm_sharing(globals, &failure)? {
            request.share_data = true;
            continue;
        }
        if !request.drop_guards && guards::confirm_loss(globals, &failure, checked.is_strict)? {
            request.drop_guards = true;
            continue;
        }
        if missing_image(&failure).is_some() {
            upload::missing_image(globals, client, request.documents.project.as_mut(), failure)?;
        } else {
            upload::missing_path(client, checked, &mut request.documents, failure)?;
        }
    };
    if let Some(project) = request.documents.project.as_ref().filter(|_| applied.changed) {
        Docker { client, host: None }.note_later_builds(&project.images);
    }
    warn_from_server(globals, &checked.outcome.problems, &applied.warnings);
    if !applied.uploads.is_empty() {
        notices.print(globals, &format!("Mounted as copies: {}", applied.uploads.join(", ")));
    }
    let headline = if applied.changed {
        format!("Applied revision: {}", applied.revision)
    } else if !applied.restores.is_empty() {
        "No changes to the revision".to_owned()
    } else if request.restore_from.is_some() {
        "No changes, and nothing was restored: --restore-from replaces no data".to_owned()
    } else {
        "No changes".to_owned()
    };
    Ok((applied, headline))
}

/// Returns true if the daemon asks whether two deployments of one project may write to the same
/// data, and the user agrees.
fn confirm_sharing(globals: &Globals, failure: &Failure) -> Result<bool, Failure> {
    let Some(fault) = failure.fault().filter(|it| it.detail("confirm") == Some("share_data"))
    else {
        return Ok(false);
    };
    if globals.yes || !has_terminal() {
        return Ok(globals.yes);
    }
    require_yes(&format!("The {}. Let both write?", fault.message)).map(|()| true)
}

/// Asks for confirmation of each new route derived from labels, because the previous proxy may have
/// protected it in its own configuration.
pub(crate) fn confirm_routes(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
) -> Result<(), Failure> {
    let unconfirmed = &checked.outcome.unconfirmed_routes;
    if unconfirmed.is_empty() || globals.yes {
        return Ok(());
    }
    // Without a cluster every route is new.
    let mut served = client.call_once(ListRoutes { query: Default::default() }).unwrap_or_default();
    served.retain(|route| route.port.is_some());
    for [domain, path, doubt] in unconfirmed {
        if served.iter().any(|route| route.domain == *domain && route.path == *path) {
            continue;
        }
        let risk = format!(
            "{domain}{path} becomes public with only the guards in its labels, but {doubt}"
        );
        if !has_terminal() {
            return Err(Failure::usage(format!("{risk}; check that, then pass --yes")));
        }
        require_yes(&format!("{risk}. Continue?"))?;
    }
    Ok(())
}

/// Parses `--resolve-image`.
pub(crate) fn resolve_image(text: &str) -> Result<ResolveImage, Failure> {
    match text {
        "always" => Ok(ResolveImage::Always),
        "changed" => Ok(ResolveImage::Changed),
        "never" => Ok(ResolveImage::Never),
        _ => {
            Err(Failure::usage(format!("--resolve-image: {text} is not always, changed or never")))
        }
    }
}

/// Prints the result of an apply and follows the rollout, unless `limit` is `None` (`--detach`).
pub(crate) fn finish(
    globals: &Globals,
    client: &Client,
    mut applied: AppliedView,
    headline: &str,
    limit: Option<Millis>,
) -> Outcome {
    if globals.output == Format::Table {
        print(&format!("{headline}\n"));
        crate::overrides::announce(
            globals,
            &applied.deployment,
            &applied.started,
            &applied.overrides,
        );
    }
    let mut code = 0;
    if let Some(limit) = limit {
        let wanted = wait_for(&applied.deployment, WaitFor::Active, Some(applied.revision), limit);
        let clock = jaco_kit::Clock::new();
        let ended = follow(globals, client, &wanted)?;
        let waited_ms = clock.mono().0 as f64;
        applied.duration_seconds =
            (applied.duration_seconds * 1_000.0 + waited_ms).round() / 1_000.0;
        code = ended.code();
        applied.state.clone_from(&ended.status);
        applied.status = ended.status;
        applied.services = ended.services;
        for warning in ended.warnings {
            // The response to a rollback has some of them, and they are printed already.
            if !applied.warnings.contains(&warning) {
                print_warning(globals, &warning);
                applied.warnings.push(warning);
            }
        }
        if let Some(error) = ended.error {
            if globals.output == Format::Table {
                return Err(error.into());
            }
            // With JSON or YAML, the result document is still printed to standard output.
            eprint_line(&serde_json::json!({ "error": error }).to_string());
            let restored = ended.restored.filter(|_| error.code == ErrorCode::RolledBack);
            applied.rollback =
                restored.map(|restored_revision| RollbackView { restored_revision, reason: error });
        }
    }
    match globals.output {
        Format::Table if limit.is_some() => notice(globals, &format!("Status: {}", applied.status)),
        Format::Table => {}
        Format::Json | Format::Yaml => show(globals, &applied, String::new),
    }
    if code == 0 { Ok(()) } else { Err(Failure::Silent(code)) }
}

/// Prints a warning with its hint.
pub(super) fn print_warning(globals: &Globals, warning: &Fault) {
    let hint = warning.detail("hint").map(|hint| format!(" ({hint})")).unwrap_or_default();
    guards::print_warning_line(globals, warning, &format!("warning: {}{hint}", warning.message));
}

/// Asks for confirmation if a name derived from the directory would replace another project's
/// deployment.
fn confirm(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
    origin: &Origin,
) -> Result<(), Failure> {
    if checked.loaded.name.explicit || globals.yes {
        return Ok(());
    }
    let name = &checked.documents.name;
    let Some(fact) = origin::other(client, name, origin) else { return Ok(()) };
    let advice = format!(
        "if this is the same project, put `name: {name}` in the compose file; if not, choose \
         another name there or with --name"
    );
    if !has_terminal() {
        let fault = Fault::new(ErrorCode::AlreadyExists, format!("deployment {fact}"))
            .with("deployment", name);
        return Err(fault
            .with("hint", format!("{advice}; --yes applies these files to it"))
            .into());
    }
    eprint_line(&format!("Deployment {fact}; {advice}."));
    require_yes("Apply these files to it?")
}
