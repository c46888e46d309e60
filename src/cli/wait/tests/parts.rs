//! The parts in which verbs wait, for those that need `ssh`, a session or a terminal as a whole,
//! or that turn an error into a finding.

use crate::connect::client::Client;
use crate::provision::HostReport;
use crate::provision::reboot::await_return;
use crate::provision::verify::{CheckedHost, until_passed};
use crate::verbs::{jobs, observe, traffic};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::ClusterView;
use jaco_endpoints::{GetCluster, SessionQuery, StatsQuery};
use jaco_model::Millis;

/// A function that runs in place of a command line.
pub(super) type Part = fn(&Globals, &Client) -> Outcome;

pub(super) fn stats(globals: &Globals, client: &Client) -> Outcome {
    observe::stats::watch(globals, client, &StatsQuery { target: None })
}

pub(super) fn doctor(_: &Globals, client: &Client) -> Outcome {
    observe::doctor::settled_cluster(client).map(drop)
}

pub(super) fn run(_: &Globals, client: &Client) -> Outcome {
    client.block_on(jobs::run::cause_of_kill(client, "shop-web.run7")).map(drop)
}

pub(super) fn port_forward(globals: &Globals, client: &Client) -> Outcome {
    let query = SessionQuery { target: "shop/web".to_owned(), ..SessionQuery::default() };
    client.block_on(traffic::port_forward::reopen(globals, client, &query)).map(drop)
}

pub(super) fn cluster_reboot(globals: &Globals, client: &Client) -> Outcome {
    await_return(globals, client, "a", Millis::secs(60))
}

pub(super) fn cluster_init(_: &Globals, client: &Client) -> Outcome {
    verify(&NewHost(client), None)
}

pub(super) fn node_add(_: &Globals, client: &Client) -> Outcome {
    verify(&NewHost(client), Some(client))
}

fn verify(host: &NewHost<'_>, member: Option<&Client>) -> Outcome {
    until_passed(host, &host.report(&[])?, member, &[], &mut Vec::new())
}

/// A host whose daemon is reached without `ssh`.
struct NewHost<'a>(&'a Client);

impl CheckedHost for NewHost<'_> {
    fn name(&self) -> &str {
        "a"
    }

    fn timeout(&self) -> Millis {
        Millis::secs(60)
    }

    fn say(&self, _: &str) {}

    fn cluster(&self, _: &HostReport) -> Result<ClusterView, Failure> {
        self.0.call(GetCluster {})
    }

    fn report(&self, _: &[String]) -> Result<HostReport, Failure> {
        Ok(HostReport { node: self.name().to_owned(), ..HostReport::default() })
    }
}
