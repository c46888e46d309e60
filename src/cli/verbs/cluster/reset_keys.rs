//! `jaco cluster reset-keys`: gives up the content that no node can decrypt.

use crate::connect::client::Client;
use crate::output::prompt::confirm_removal;
use crate::output::{eprint_line, show};
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ResetKeysRequest, ResetKeysView};

/// give up encrypted data whose key no node has any more
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "reset-keys")]
pub(super) struct ResetKeys {
    /// only list what would be lost
    #[argh(switch)]
    dry_run: bool,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &ResetKeys) -> Outcome {
    let send =
        |dry_run| client.call(jaco_endpoints::ResetKeys { body: ResetKeysRequest { dry_run } });
    if verb.dry_run {
        let view = send(true)?;
        show(globals, &view, || list("Would give up", &view));
        return Ok(());
    }
    if !globals.yes {
        eprint_line(list("Would give up", &send(true)?).trim_end());
    }
    confirm_removal(globals, "cluster reset-keys", "this content for good")?;
    let view = send(false)?;
    let next = "Create the secrets, configs and logins again, add each backup target again with its \
                password, then apply each deployment.\n";
    show(globals, &view, || list("Made new keys and gave up", &view) + next);
    Ok(())
}

fn list(headline: &str, view: &ResetKeysView) -> String {
    if view.lost.is_empty() {
        return format!("{headline} nothing: the store is empty\n");
    }
    view.lost.iter().fold(format!("{headline}:\n"), |text, loss| format!("{text}- {loss}\n"))
}
