//! `jaco ca`: shows the root certificate of the cluster.

use crate::connect::client::Client;
use crate::output::show;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::GetCa;

/// show the cluster's own certificate authority
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ca")]
pub(crate) struct Ca {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Show(Show),
}

/// show the cluster's CA certificate
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "show")]
struct Show {
    /// print only the certificate, in PEM format
    #[argh(switch)]
    pem: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, ca: &Ca) -> Outcome {
    let Verb::Show(Show { pem }) = ca.verb;
    let view = client.call(GetCa {})?;
    show(globals, &view, || {
        if pem {
            view.ca_pem.clone()
        } else {
            let rekeyed = view.rekeyed_at.as_deref().unwrap_or("never");
            format!(
                "Digest:  {}\nExpires: {}\nRekeyed: {rekeyed}\n",
                view.ca_digest, view.expires_at
            )
        }
    });
    Ok(())
}
