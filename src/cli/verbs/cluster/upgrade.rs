//! `jaco cluster upgrade`: flags and output. The work is done by `crate::provision::upgrade`.

use crate::connect::client::Client;
use crate::output::show;
use crate::provision::Supply;
use crate::provision::upgrade::{self, Request};
use crate::release::{Binary, Source};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;

/// upgrade JACO on all nodes, one after the other
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "upgrade")]
pub(super) struct Upgrade {
    /// take the release of this jaco from this mirror or directory
    #[argh(option, arg_name = "URL")]
    release_url: Option<String>,
    /// the .tar.gz file of the release, with SHA256SUMS and SHA256SUMS.minisig in the same
    /// directory; repeat it for each CPU architecture
    #[argh(option, arg_name = "FILE")]
    file: Vec<PathBuf>,
    /// download that file to this machine from this https:// address; may be repeated
    #[argh(option, arg_name = "URL")]
    url: Vec<String>,
    /// accept an unsigned archive or binary if it has this SHA-256 checksum; may be repeated
    #[argh(option, arg_name = "CHECKSUM")]
    sha256: Vec<String>,
    /// upgrade only these nodes, separated by commas
    #[argh(option, arg_name = "NODES")]
    nodes: Option<String>,
    /// accept a version that is older than the installed one
    #[argh(switch)]
    allow_downgrade: bool,
    /// only verify the release, try it on each node and show the order of the nodes
    #[argh(switch)]
    dry_run: bool,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: Upgrade) -> Outcome {
    let Upgrade { release_url, file, url, sha256, nodes, allow_downgrade, dry_run } = verb;
    let sources = Source::list(&file, &url)?;
    if sources.is_empty() && !sha256.is_empty() {
        return Err(Failure::usage("--sha256 needs --file or --url"));
    }
    let binaries = sources.iter().map(|source| Binary::verified(globals, source, &sha256));
    let supply = Supply::new(binaries.collect::<Result<_, _>>()?, release_url.as_deref())?;
    let nodes =
        nodes.iter().flat_map(|list| list.split(',')).map(|name| name.trim().to_owned()).collect();
    let request = Request { supply, nodes, allow_downgrade, dry_run };
    let (report, outcome) = upgrade::run(globals, client, &request)?;
    show(globals, &report, || report.text(globals));
    outcome
}
