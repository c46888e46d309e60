//! Tells the user which work a command ends, waits for or leaves going.

use crate::Globals;
use crate::output::{eprint_line, notice};
use jaco_endpoints::view::{NodeView, WorkKind, WorkOutcome, WorkView};
use jaco_model::{ErrorCode, Fault};
use std::collections::{BTreeMap, BTreeSet};

/// Names the work that a request has met.
pub fn announce(globals: &Globals, work: &[WorkView]) {
    for view in work {
        notice(globals, &line(view));
    }
}

/// Names the work that a request would meet, before the question whether to send it.
pub(crate) fn warn_before_question(work: &[WorkView]) {
    for view in work {
        eprint_line(&preview_line(view));
    }
}

/// Returns the lines of a plan for the work that the change would meet.
pub fn preview(work: &[WorkView]) -> String {
    work.iter().map(|view| preview_line(view) + "\n").collect()
}

fn line(view: &WorkView) -> String {
    let label = match view.outcome {
        WorkOutcome::Ended => "Ends",
        WorkOutcome::Repeated => "Repeats",
        WorkOutcome::Awaited => "Waits for",
        WorkOutcome::Continues => "Goes on",
        WorkOutcome::Other(_) => "Affects",
    };
    format!("{label}: {}", details(view))
}

fn preview_line(view: &WorkView) -> String {
    let label = match view.outcome {
        WorkOutcome::Ended => "Would end",
        WorkOutcome::Repeated => "Would repeat",
        WorkOutcome::Awaited => "Would wait for",
        WorkOutcome::Continues => "Would go on",
        WorkOutcome::Other(_) => "Would affect",
    };
    format!("{label}: {}", details(view))
}

fn details(view: &WorkView) -> String {
    let place = match &view.host {
        Some(host) if view.lost => {
            format!(" on {host}, which does not report and may still run it")
        }
        Some(host) if view.kind == WorkKind::Move => format!(" to {host}"),
        Some(host) => format!(" on {host}"),
        None => ", which has not started".to_owned(),
    };
    let cancel = view.cancel.as_ref().map(|command| format!("; end it with: {command}"));
    format!("{}{place}{}", view.description, cancel.unwrap_or_default())
}

/// Follows the work that is left on a node which is being drained or removed.
#[derive(Debug, Default)]
pub(crate) struct Remaining {
    last_printed: String,
}

impl Remaining {
    /// Prints what is left, unless that has not changed.
    pub(crate) fn show(&mut self, globals: &Globals, node: &NodeView) {
        let line = progress_line(node).unwrap_or_default();
        if !line.is_empty() && line != self.last_printed {
            notice(globals, &line);
        }
        self.last_printed = line;
    }
}

/// Gives the obstacle of the entry at once, because no wait removes it.
fn progress_line(node: &NodeView) -> Option<String> {
    let summary = summary(node);
    if summary.is_empty() {
        return None;
    }
    let entry = node.remaining.iter().find(|view| view.kind == WorkKind::Entry);
    let obstacle = entry.and_then(|view| view.obstacle.as_ref());
    let remark = obstacle.map(|obstacle| format!(" (entry: {obstacle})")).unwrap_or_default();
    Some(format!("  waiting for {summary} on {}{remark}", node.hostname))
}

/// Counts the replicas that are left on a node, and names its other work.
pub(crate) fn summary(node: &NodeView) -> String {
    let others: Vec<&WorkView> = node.remaining.iter().filter(|view| !is_replica(view)).collect();
    let n_replicas = node.remaining.len() - others.len();
    let replicas = match n_replicas {
        0 => None,
        1 => Some("1 replica".to_owned()),
        _ => Some(format!("{n_replicas} replicas")),
    };
    let descriptions = others.iter().map(|view| view.description.clone());
    Vec::from_iter(replicas.into_iter().chain(descriptions)).join(", ")
}

pub(crate) fn is_replica(view: &WorkView) -> bool {
    matches!(view.kind, WorkKind::Replica | WorkKind::Singleton)
}

/// Builds the error for a removal that has passed its deadline.
pub fn not_removed_yet(host: &str, last_seen: &NodeView) -> Fault {
    let message = format!("{host} has not left yet; the removal continues");
    let fault = Fault::new(ErrorCode::WaitTimeout, message).with("waiting_for", "removal");
    with_remaining(fault, last_seen)
}

/// Fails if some of the work that is left on a node stays until a user acts. `change` is the drain
/// or the removal.
pub(crate) fn check_unblocked(node: &NodeView, change: &str) -> Result<(), Fault> {
    let remedies =
        BTreeSet::from_iter(node.remaining.iter().filter_map(|view| view.remedy.as_deref()));
    if remedies.is_empty() {
        return Ok(());
    }
    let message =
        format!("{} cannot be emptied as things are; the {change} continues", node.hostname);
    let fault = Fault::new(ErrorCode::Conflict, message)
        .with_host(&node.hostname)
        .with("hint", Vec::from_iter(remedies).join("; "))
        .with("next", format!("run the command again to follow the {change}"));
    Err(with_remaining(fault, node))
}

/// Adds the work that is left on a node to the error of a wait, with the reasons why replicas
/// do not move and the commands that end other work.
pub(crate) fn with_remaining(mut fault: Fault, node: &NodeView) -> Fault {
    if node.remaining.is_empty() {
        return fault;
    }
    fault.message = format!("{}, and waits for {}", fault.message, summary(node));
    let names = Vec::from_iter(node.remaining.iter().map(|view| view.name.as_str()));
    let commands = Vec::from_iter(node.remaining.iter().filter_map(|view| view.cancel.as_deref()));
    fault = fault.with("remaining", names.join(", "));
    let obstacles = obstacles(node);
    if !obstacles.is_empty() {
        fault = fault.with("cause", obstacles.join("\n"));
    }
    if commands.is_empty() { fault } else { fault.with("cancel", commands.join("; ")) }
}

/// Returns a line for each reason why replicas do not leave the node.
pub(crate) fn obstacles(node: &NodeView) -> Vec<String> {
    let mut held: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for view in &node.remaining {
        if let Some(obstacle) = &view.obstacle {
            held.entry(obstacle.as_str()).or_default().push(view.name.as_str());
        }
    }
    held.iter().map(|(obstacle, names)| format!("{}: {obstacle}", names.join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_stays_until_a_user_acts_ends_the_wait_with_the_way_on() {
        let mut node =
            NodeView { hostname: "a".into(), remaining: vec![backup()], ..NodeView::default() };
        check_unblocked(&node, "drain").unwrap();
        let paused = WorkView {
            kind: WorkKind::Replica,
            name: "shop-web-0".into(),
            obstacle: Some("its rollout is paused".into()),
            remedy: Some("run `jaco rollback`".into()),
            ..WorkView::default()
        };
        node.remaining.extend([paused.clone(), WorkView { name: "shop-web-1".into(), ..paused }]);
        let fault = check_unblocked(&node, "drain").unwrap_err();
        assert_eq!(fault.detail("hint"), Some("run `jaco rollback`"));
        assert_eq!(fault.detail("cause"), Some("shop-web-0, shop-web-1: its rollout is paused"));
    }

    fn backup() -> WorkView {
        WorkView {
            kind: WorkKind::Backup,
            name: "shop/db".into(),
            description: "backup of shop/db".into(),
            host: Some("a".into()),
            outcome: WorkOutcome::Awaited,
            cancel: Some("jaco volume backup shop/db --cancel".into()),
            ..WorkView::default()
        }
    }

    #[test]
    fn a_line_has_the_outcome_the_place_and_the_way_to_end_the_work() {
        assert_eq!(
            line(&backup()),
            "Waits for: backup of shop/db on a; end it with: jaco volume backup shop/db --cancel"
        );
        let ended = WorkView { outcome: WorkOutcome::Ended, cancel: None, ..backup() };
        assert_eq!(
            line(&WorkView { lost: true, ..ended.clone() }),
            "Ends: backup of shop/db on a, which does not report and may still run it"
        );
        let moving = WorkView { kind: WorkKind::Move, ..ended.clone() };
        assert!(line(&moving).ends_with("shop/db to a"));
        assert_eq!(preview(&[ended]), "Would end: backup of shop/db on a\n");
    }

    #[test]
    fn a_deadline_lists_the_work_that_is_left_and_the_way_to_end_it() {
        let replica =
            WorkView { kind: WorkKind::Replica, name: "shop-web-0".into(), ..WorkView::default() };
        let node = NodeView { remaining: vec![replica, backup()], ..NodeView::default() };
        let fault = with_remaining(Fault::new(ErrorCode::DrainTimeout, "it continues"), &node);
        assert_eq!(fault.message, "it continues, and waits for 1 replica, backup of shop/db");
        assert_eq!(fault.detail("remaining"), Some("shop-web-0, shop/db"));
        assert_eq!(fault.detail("cancel"), Some("jaco volume backup shop/db --cancel"));
    }

    #[test]
    fn a_deadline_gives_each_reason_why_replicas_do_not_move_once() {
        let held = |name: &str, obstacle: &str| WorkView {
            kind: WorkKind::Replica,
            name: name.into(),
            obstacle: Some(obstacle.into()),
            ..WorkView::default()
        };
        let remaining =
            vec![held("web-0", "no room"), held("api-0", "paused"), held("web-1", "no room")];
        let node = NodeView { remaining, ..NodeView::default() };
        let fault = with_remaining(Fault::new(ErrorCode::DrainTimeout, "it continues"), &node);
        assert_eq!(fault.detail("cause"), Some("web-0, web-1: no room\napi-0: paused"));
    }

    #[test]
    fn a_drain_says_at_once_why_the_entry_stays() {
        let entry = WorkView {
            kind: WorkKind::Entry,
            description: "the entry".into(),
            obstacle: Some("no other node can hold it".into()),
            ..WorkView::default()
        };
        let node = NodeView { hostname: "a".into(), remaining: vec![entry], ..NodeView::default() };
        let wanted = "  waiting for the entry on a (entry: no other node can hold it)";
        assert_eq!(progress_line(&node).as_deref(), Some(wanted));
        assert_eq!(progress_line(&NodeView::default()), None);
    }
}
