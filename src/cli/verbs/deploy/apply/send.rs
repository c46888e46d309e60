//! Sends an apply until the daemon has all answers, files and images that it needs.

use super::deletion::{Deletion, meets_deletion};
use super::positions::place_in_files;
use super::questions::confirm_sharing;
use crate::build::docker::{Docker, missing_image};
use crate::build::{MissingImage, WhenMissing};
use crate::connect::client::Client;
use crate::output::{guards, local_backups, notice, visitors, work};
use crate::project::manifest::{Checked, warn_from_server};
use crate::project::notices::Notices;
use crate::project::upload;
use crate::{Failure, Format, Globals, wait};
use jaco_endpoints::Apply;
use jaco_endpoints::view::{AppliedView, ApplyRequest};
use jaco_model::Millis;

/// Sends the request, and prints the daemon's warnings. Returns the response and a summary line.
/// It waits up to `limit` for a deletion that is in the way.
pub fn send(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
    mut request: ApplyRequest,
    when_missing: WhenMissing,
    limit: Millis,
    notices: &mut Notices,
) -> Result<(AppliedView, String), Failure> {
    let mut deletion: Option<Deletion> = None;
    let applied = loop {
        let answer = client.call_reporting_deletion(Apply { body: request.clone() });
        match answer.map_err(|failure| place_in_files(checked, failure)) {
            Ok(applied) => break applied,
            Err(failure) if meets_deletion(&failure) => {
                let deletion = deletion.get_or_insert_with(|| Deletion::new(limit));
                deletion.pause(globals, client, failure)?;
            }
            Err(failure) if wait::is_away(&failure) => match &mut deletion {
                Some(deletion) => deletion.outlast(client, failure)?,
                None => return Err(failure),
            },
            Err(failure) if when_missing == WhenMissing::Report => {
                complete(globals, client, checked, &mut request, failure)?;
            }
            Err(failure) => match MissingImage::of(checked, &request.documents, &failure)? {
                Some(image) => {
                    let built = image.build(globals, client, checked, when_missing)?;
                    built.add_to(&mut request.documents);
                }
                None => complete(globals, client, checked, &mut request, failure)?,
            },
        }
    };
    if applied.changed
        && let Some(project) = &request.documents.project
    {
        Docker { client, host: None }.note_later_builds(&project.images);
    }
    warn_from_server(globals, checked, &applied.warnings);
    if !applied.uploads.is_empty() {
        notices.print(globals, &format!("Mounted as copies: {}", applied.uploads.join(", ")));
    }
    if globals.output == Format::Table {
        for line in local_backups::announcement(applied.backup.as_ref(), &applied.left_out) {
            notice(globals, &line);
        }
    }
    work::announce(globals, &applied.work);
    visitors::announce(globals, &applied.visitors);
    let headline = headline(&request, &applied);
    Ok((applied, headline))
}

/// Adds the consent, image or path for whose lack the daemon has rejected the request. Returns
/// `failure` if it has another cause.
fn complete(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
    request: &mut ApplyRequest,
    failure: Failure,
) -> Result<(), Failure> {
    if !request.share_data && confirm_sharing(globals, &failure)? {
        request.share_data = true;
    } else if !request.drop_guards && guards::confirm_loss(globals, &failure, checked.is_strict)? {
        request.drop_guards = true;
    } else if !request.accept_switch && wait::upgrades::confirm_switch(globals, &failure)? {
        request.accept_switch = true;
    } else if missing_image(&failure).is_some() {
        upload::missing_image(globals, client, request.documents.project.as_mut(), failure)?;
    } else {
        upload::missing_path(client, checked, &mut request.documents, failure)?;
    }
    Ok(())
}

fn headline(request: &ApplyRequest, applied: &AppliedView) -> String {
    if let Some(operation) = &applied.operation {
        wait::upgrades::headline(operation)
    } else if applied.changed {
        format!("Applied revision: {}", applied.revision)
    } else if !applied.restores.is_empty() {
        "No changes to the revision".to_owned()
    } else if request.restore_from.is_some() {
        "No changes, and nothing was restored: --restore-from replaces no data".to_owned()
    } else {
        "No changes".to_owned()
    }
}
