//! `jaco get replica`: one replica with its dependencies and state history.

use super::key_values;
use crate::connect::client::Client;
use crate::output::{Table, pairs, paragraphs, short_digest, short_id, show, state, upper};
use crate::verbs::observe::ps::state_cell;
use crate::verbs::observe::status::reason;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::GetReplica;
use jaco_endpoints::view::{DependencyView, ReplicaDetail, TransitionView};
use std::collections::BTreeMap;

const LAST_HEALTH: &str = "Last health at";

/// show a replica with its dependencies and history
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "replica")]
pub(super) struct Replica {
    /// a replica such as shop-web-0, or one of its containers such as shop-web-0.g3
    #[argh(positional, arg_name = "REPLICA")]
    pub(super) id: String,
}

pub(crate) fn show_one(globals: &Globals, client: &Client, id: &str) -> Outcome {
    let view = client.call(GetReplica { id: id.to_owned() })?;
    show(globals, &view, || text(globals, &view));
    Ok(())
}

pub(crate) fn text(globals: &Globals, view: &ReplicaDetail) -> String {
    let row = &view.row;
    let mut facts = vec![
        ("Replica", row.id.clone()),
        ("Instance", row.instance.clone()),
        ("Deployment", row.deployment.clone()),
        ("Service", row.service.clone()),
        ("State", state_cell(globals, row)),
        ("Reason", reason(row.code.as_deref(), row.message.as_deref(), &row.details)),
        ("Host", row.host.clone()),
        ("Image", row.image.clone()),
        ("Digest", short_digest(globals, &view.digest)),
        ("Revision", row.revision.to_string()),
        ("Container", short_id(globals, &row.container_id)),
        ("Restarts", row.restart_count.to_string()),
        ("Started at", row.started_at.clone().unwrap_or_default()),
        (LAST_HEALTH, row.last_health_at.clone().unwrap_or_default()),
        ("Addresses", pairs(&row.ips, ", ")),
        ("Ports", row.ports.join(", ")),
    ];
    // Nodes report that time only with a change of state, which the history shows.
    if globals.width().is_some() {
        facts.retain(|(key, _)| *key != LAST_HEALTH);
    }
    let mut text = paragraphs(globals, &key_values(&facts));
    if !view.placement.rejected.is_empty() {
        text.push_str("\nNo node:\n");
        for (node, why) in &view.placement.rejected {
            text.push_str(&format!("  {node}: {why}\n"));
        }
    }
    if !view.depends_on.is_empty() {
        text.push_str(&format!("\nDepends on:\n{}", dependencies(globals, &view.depends_on)));
    }
    if !view.state_history.is_empty() {
        text.push_str(&format!("\nHistory:\n{}", history(globals, &view.state_history)));
    }
    if !view.past.is_empty() {
        let table = Table::of(&view.past)
            .column("INSTANCE", |past| &past.instance)
            .column("STATE", |past| state(globals, &past.state))
            .column("REVISION", |past| past.revision)
            .column("REASON", |past| {
                reason(past.code.as_deref(), past.message.as_deref(), &past.details)
            });
        text.push_str(&format!("\nEarlier instances:\n{}", table.fit(globals.width())));
    }
    text
}

fn dependencies(globals: &Globals, list: &[DependencyView]) -> String {
    Table::of(list)
        .column("SERVICE", |dependency| &dependency.service)
        .column("CONDITION", |dependency| &dependency.condition)
        .column("SATISFIED", |dependency| if dependency.satisfied { "yes" } else { "no" })
        .column("STATE", |dependency| upper(&dependency.state))
        .fit(globals.width())
}

fn history(globals: &Globals, list: &[TransitionView]) -> String {
    Table::of(list)
        .column("TIME", |transition| &transition.ts)
        .column("FROM", |transition| upper(&transition.from))
        .column("TO", |transition| upper(&transition.to))
        .column("REASON", |transition| {
            reason(transition.code.as_deref(), transition.message.as_deref(), &BTreeMap::new())
        })
        .fit(globals.width())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::ReplicaRow;

    #[test]
    fn a_replica_shows_what_it_waits_for_and_what_it_went_through() {
        let view = ReplicaDetail {
            row: ReplicaRow {
                id: "shop-web-0".into(),
                state: "pending".into(),
                code: Some("depends_on_unmet".into()),
                message: Some("waits for db".into()),
                ..ReplicaRow::default()
            },
            depends_on: vec![DependencyView {
                service: "db".into(),
                condition: "service_healthy".into(),
                satisfied: false,
                state: "starting".into(),
            }],
            state_history: vec![TransitionView {
                ts: "2026-01-02T03:04:05Z".into(),
                from: "pending".into(),
                to: "pulling".into(),
                ..TransitionView::default()
            }],
            ..ReplicaDetail::default()
        };
        let text = text(&Globals::plain(), &view);
        assert!(text.contains("Reason:          depends_on_unmet: waits for db\n"), "{text}");
        assert!(text.contains("db       service_healthy  no         STARTING\n"), "{text}");
        assert!(text.contains("2026-01-02T03:04:05Z  PENDING  PULLING  -\n"), "{text}");
    }
}
