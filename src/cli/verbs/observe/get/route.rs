//! `jaco get routes` and `jaco get route`.

use crate::connect::client::Client;
use crate::output::{Table, show};
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{GetRoute, ListRoutes, RoutesQuery};

/// list the routes from domains to services
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "routes")]
pub(super) struct Routes {
    /// show only the routes of this domain
    #[argh(option, arg_name = "DOMAIN")]
    domain: Option<String>,
}

/// show the routes of a domain in the order that they match
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "route")]
pub(super) struct Route {
    /// a domain, such as shop.example.com
    #[argh(positional, arg_name = "DOMAIN")]
    domain: String,
}

pub(super) fn list(globals: &Globals, client: &Client, verb: Routes) -> Outcome {
    let rows = client.call(ListRoutes { query: RoutesQuery { domain: verb.domain } })?;
    let table = Table::of(&rows)
        .column("DOMAIN", |route| &route.domain)
        .column("PATH", |route| &route.path)
        .column("DEPLOYMENT", |route| &route.deployment)
        .column("SERVICE", |route| &route.service)
        .optional("PORT", |route| route.port)
        .column("TLS", |route| &route.tls)
        .column("STRIP_PATH", |route| yes_no(route.strip_path))
        .column("GUARDS", |route| route.guards.join(","))
        .spare(&["STRIP_PATH", "PORT", "DEPLOYMENT"]);
    show(globals, &rows, || table.fit(globals.width()));
    Ok(())
}

pub(super) fn show_one(globals: &Globals, client: &Client, verb: &Route) -> Outcome {
    let view = client.call(GetRoute { domain: verb.domain.clone() })?;
    let table = Table::of(&view.routes)
        .column("PATH", |route| &route.row.path)
        .column("SERVICE", |route| &route.row.service)
        .optional("PORT", |route| route.row.port)
        .column("TLS", |route| &route.row.tls)
        .column("STRIP", |route| yes_no(route.row.strip_path))
        .column("FALLBACK", |route| yes_no(route.catch_all))
        .optional("READY", |route| {
            let has_service = !route.row.service.is_empty();
            has_service
                .then(|| format!("{}/{}", route.row.ready_replicas, route.row.total_replicas))
        })
        .column("MATCH", |route| &route.row.path_match)
        .column("GUARDS", |route| route.row.guards.join(","))
        .spare(&["MATCH", "FALLBACK"]);
    show(globals, &view, || format!("Routes for {}:\n{}", view.domain, table.fit(globals.width())));
    Ok(())
}

fn yes_no(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}
