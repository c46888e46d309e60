//! No visitor of a real site gets an error from planned work, nor from a takeover that is seconds away.

use std::env;

use anyhow::{Context, Result, ensure};
use jaco_it::data::sites::planned::{ClusterSite, FRONT, Operation};
use jaco_it::data::sites::{TIMEOUT, container_of, with_three_nodes};
use jaco_it::data::sync;
use jaco_it::traffic::open_load::OpenLoad;
use jaco_it::{Cluster, jaco_binary, now};
use jaco_lab::applications::Application;
use jaco_lab::until_true;
use serde_json::json;

const DJANGO: Application = Application::DjangoWithPgBouncer;

/// The benchmark has the large database.
const MEGABYTES: u64 = 5;

#[test]
fn wordpress_fails_no_request_in_planned_work() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "planned-wordpress", |c| {
        let mut wordpress = ClusterSite::prepare(c, Application::WordPress)?;
        wordpress.open(c, MEGABYTES)?;
        perform_each(c, &mut wordpress)
    })
}

#[test]
fn django_behind_pgbouncer_fails_no_request_in_planned_work() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "planned-django", |c| {
        let mut django = ClusterSite::prepare(c, DJANGO)?;
        django.open(c, MEGABYTES)?;
        perform_each(c, &mut django)
    })
}

/// No proxy holds the worker's queries, and one refused login would make PgBouncer fail all its clients.
#[test]
fn django_with_a_worker_fails_no_request_in_planned_work() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "planned-worker", |c| {
        let mut django = ClusterSite::prepare(c, DJANGO)?;
        django.site.overlay["services"]["worker"] = json!({
            "image": DJANGO.image(),
            "command": ["python3", "-m", "gallery.count_votes"],
            "depends_on": ["pgbouncer"],
            "environment": {
                "POSTGRES_HOST": "pgbouncer",
                "POSTGRES_DB": "gallery",
                "POSTGRES_USER": "gallery",
                "POSTGRES_PASSWORD": "example",
            },
        });
        django.open(c, MEGABYTES)?;
        let (node, worker) = container_of(c, "worker")?;
        until_true("a query of the worker", TIMEOUT, || {
            Ok(c.node(node).host().docker_output(&["logs", &worker])?.contains("counted"))
        })?;
        perform_each(c, &mut django)
    })
}

#[test]
fn with_sync_a_lost_host_fails_only_the_requests_from_before_it_was_down() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "planned-takeover", |c| {
        let mut django = ClusterSite::prepare(c, DJANGO)?;
        let services = &mut django.site.overlay["services"];
        services["db"]["x-jaco"] = json!({ "standby": "sync" });
        for service in ["web", "pgbouncer"] {
            services[service]["deploy"]["placement"] = c.node(FRONT).placement();
        }
        django.open(c, MEGABYTES)?;
        sync::await_entry(c)?;

        let (primary, _) = container_of(c, "db")?;
        let (traffic, down_at) = OpenLoad::during(&django.site.user, |_| {
            c.node_mut(primary).daemon().pull_plug()?;
            c.await_down(primary, FRONT)?;
            Ok(now())
        })?;
        println!("since the loss: {traffic}");
        let later = traffic.sent_since(down_at);
        ensure!(later.n_failed() == 0, "since the host was down: {later}");
        let lost = django.site.lost_writes(&traffic)?;
        ensure!(lost.is_empty(), "the writes {lost:?} are lost");
        Ok(())
    })
}

/// Performs all operations, or those with the word of the variable `CASES` in their names.
fn perform_each(c: &Cluster, deployed: &mut ClusterSite) -> Result<()> {
    let word = env::var("CASES").unwrap_or_default();
    let mut operations = Operation::ALL.to_vec();
    operations.retain(|operation| {
        operation.applies_to(deployed.site.application) && operation.name().contains(&word)
    });
    ensure!(!operations.is_empty(), "no operation has {word:?} in its name");

    let mut failures = Vec::new();
    for operation in operations {
        let outcome = deployed.measure(c, operation).context(operation.name())?;
        let row = format!("{}: {outcome}", operation.name());
        println!("{row}");
        if outcome.traffic.n_failed() > 0 || !outcome.lost_writes.is_empty() {
            failures.push(row);
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
