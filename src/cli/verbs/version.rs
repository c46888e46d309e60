//! `jaco version`: prints the versions of this binary and the daemon.

use crate::connect::client::Client;
use crate::output::show;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::GetVersion;
use jaco_endpoints::view::VersionView;

/// print the version
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "version")]
pub(crate) struct Version {
    /// also print the commit, the build date and the version of the daemon
    #[argh(switch)]
    full: bool,
}

pub(crate) fn run(globals: &Globals, verb: &Version) -> Outcome {
    let mut view = VersionView {
        version: jaco_release::VERSION.to_owned(),
        commit: jaco_release::COMMIT.to_owned(),
        built: jaco_release::BUILT.to_owned(),
        server_version: None,
    };
    if verb.full {
        let client = Client::new(globals)?;
        // The client's version is still printed if the daemon is unreachable.
        let server = client.call(GetVersion {});
        view.server_version = server.ok().map(|server| server.version);
    }
    show(globals, &view, || {
        if verb.full {
            format!(
                "{}\ncommit: {}\nbuilt:  {}\nserver: {}\n",
                view.version,
                view.commit,
                view.built,
                view.server_version.as_deref().unwrap_or("-"),
            )
        } else {
            format!("{}\n", view.version)
        }
    });
    Ok(())
}
