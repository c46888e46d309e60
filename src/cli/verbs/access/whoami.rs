//! `jaco whoami`: shows the caller's identity and rights.

use crate::connect::client::Client;
use crate::output::show;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};

/// show who you are to the cluster, and what you may do
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "whoami")]
pub(crate) struct Whoami {}

pub(crate) fn run(globals: &Globals, client: &Client) -> Outcome {
    let view = client.call(jaco_endpoints::Whoami {})?;
    show(globals, &view, || {
        let user = view.os_user.as_ref().map(|user| format!("User:       {user}\n"));
        format!(
            "Identity:   {}\n{}Scopes:     {}\nPrivileged: {}\nExpires:    {}\n",
            view.identity,
            user.unwrap_or_default(),
            view.scopes.join(", "),
            if view.allows_privileged { "yes" } else { "no" },
            view.expires_at.as_deref().unwrap_or("never"),
        )
    });
    Ok(())
}
