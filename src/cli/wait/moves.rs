//! The steps that `move` and `node drain --with-data` share: the preview of a move, and the wait
//! for its switch and for the services on the new node.

pub(super) mod display;
pub(crate) mod status;

use crate::connect::client::Client;
use crate::output::screen::with_resizes;
use crate::output::{list, notice};
use crate::time::{format_estimate, parse_duration_flag};
use crate::wait::operations::{self, Observation};
use crate::wait::progress::reach_service;
use crate::{Failure, Globals, Outcome};
use display::Display;
use jaco_endpoints::view::{MovePlanView, OperationPhase, OperationView};
use jaco_model::{ByteSize, ErrorCode, Fault, Millis, prose};
use std::cell::RefCell;
use std::time::Duration;
use tokio::time::Instant;

/// Parses `--max-downtime` into milliseconds.
pub(crate) fn parse_max_downtime(text: Option<&str>) -> Result<Option<u64>, Failure> {
    let Some(text) = text else { return Ok(None) };
    let limit = parse_duration_flag("--max-downtime", text)?;
    if limit.0 == 0 {
        let message =
            "--max-downtime must be above 0, because a move stops the services for a moment";
        return Err(Failure::usage(message));
    }
    Ok(Some(limit.0))
}

/// Describes a move that has been checked, with the size of each part.
pub(crate) fn preview(plan: &MovePlanView) -> String {
    let MovePlanView { group, from, to, .. } = plan;
    if let Some(operation) = &plan.in_progress {
        return format!("{group} is already moving to {to}, and is {}\n", operation.phase);
    }
    if from == to {
        return already_there(group, to);
    }
    let parts = plan.parts.iter().map(|part| format!("  {}: {}\n", part.name, ByteSize(part.size)));
    let size = ByteSize(plan.size);
    let mut text = format!("{group}: {size} from {from} to {to}\n{}", String::from_iter(parts));
    if let Some(others) = other_services(group, &plan.services) {
        text += &format!("  These services move with it: {others}\n");
    }
    text
}

/// Lists the services that the name of their group, such as `shop/db@1`, does not show.
fn other_services(group: &str, services: &[String]) -> Option<String> {
    let named = group.split(['/', '@']).nth(1)?;
    let others = Vec::from_iter(services.iter().filter(|service| service.as_str() != named));
    if others.is_empty() { None } else { Some(prose::list(others)) }
}

/// Returns the result of a move to the node that has the data.
pub(crate) fn already_there(group: &str, node: &str) -> String {
    format!("{group} is already on {node}\n")
}

/// A move that the command follows.
#[derive(Debug)]
pub(crate) struct Move {
    pub(crate) operation: OperationView,
    /// The time of its end, if the command was watching then.
    ended_at: Option<Instant>,
    /// The time for which the services did not serve, if it was measured.
    downtime: Option<Duration>,
    was_seen_switched: bool,
    has_started_services: bool,
}

impl Move {
    pub(crate) fn new(operation: OperationView) -> Move {
        Move {
            operation,
            ended_at: None,
            downtime: None,
            was_seen_switched: false,
            has_started_services: false,
        }
    }

    /// Shows the progress until the move has ended, or until `check` fails. Returns `None` on
    /// Ctrl-C, which does not end the move.
    pub(crate) fn await_end(
        &mut self,
        globals: &Globals,
        client: &Client,
        mut check: impl FnMut(Observation<'_>) -> Outcome,
    ) -> Option<Outcome> {
        let display = RefCell::new(Display::new(globals));
        let ended_at = &mut self.ended_at;
        let was_seen_switched = &mut self.was_seen_switched;
        let mut was_seen_open = false;
        let observe = |observation: Observation<'_>| {
            display.borrow_mut().show(observation);
            match observation {
                Observation::Operation(current) if current.ended => {
                    *ended_at = was_seen_open.then(Instant::now);
                    return Ok(());
                }
                Observation::Operation(current) => {
                    was_seen_open = true;
                    *was_seen_switched = current.phase == OperationPhase::Switched;
                }
                Observation::Outage => was_seen_open = false,
            }
            check(observation)
        };
        let polling = operations::poll(client, &mut self.operation, observe);
        client.until_interrupted(with_resizes(polling, || display.borrow().redraw()))
    }

    /// Returns the error of a move that has failed.
    pub(crate) fn fault(&self) -> Option<Fault> {
        let fault = operations::fault(&self.operation)?;
        let group = &self.operation.group;
        let from = self.old_node();
        // Only the removal of the new node fails a move after its switch.
        let place = if self.was_seen_switched {
            format!(
                "{from} has the data of {group} as a retired copy; `jaco promote --copy` returns to it"
            )
        } else {
            format!("{group} has not left {from}")
        };
        Some(fault.with("now", place))
    }

    /// Waits up to `limit` for each service to serve on the new node. An error names the way back.
    pub(crate) fn await_services(
        &mut self,
        globals: &Globals,
        client: &Client,
        limit: Millis,
    ) -> Outcome {
        let moving = self.operation.moving.clone().unwrap_or_default();
        let deployment = self.operation.group.split('/').next().unwrap_or_default();
        let mut are_all_started = true;
        for service in &moving.services {
            match reach_service(globals, client, deployment, service, limit) {
                Ok(()) => {}
                Err(failure) if failure.is(ErrorCode::Stopped) => {
                    let name = format!("{deployment}/{service}");
                    let text = format!("{name} starts once the services that it depends on do");
                    notice(globals, &text);
                    are_all_started = false;
                }
                Err(failure) => return Err(self.with_way_back(failure)),
            }
        }
        self.has_started_services = true;
        if are_all_started && !moving.services.is_empty() {
            let times = moving.stopped_ms.map(Duration::from_millis).zip(self.ended_at);
            self.downtime = times.map(|(stopped, ended_at)| stopped + ended_at.elapsed());
        }
        Ok(())
    }

    fn with_way_back(&self, mut failure: Failure) -> Failure {
        if let (Failure::Fault(body), Some(undo)) = (&mut failure, &self.operation.undo) {
            let text = format!(
                "{} keeps the data as it was at the move; `{undo}` returns to it, without any \
                 writes made on {}",
                self.old_node(),
                self.operation.node
            );
            body.error.details.insert("replaced".to_owned(), text);
        }
        failure
    }

    /// Describes a move that has succeeded. It advises the removal of the old copy only once the
    /// services have started on the new one.
    pub(crate) fn result(&self) -> String {
        let OperationView { group, node, moving, .. } = &self.operation;
        let from = self.old_node();
        let downtime = self.downtime.map(describe_downtime).unwrap_or_default();
        let mut text = format!("Moved {group} from {from} to {node}{downtime}\n");
        let services = moving.as_ref().map_or(&[][..], |moving| &moving.services);
        if let Some(others) = other_services(group, services) {
            text += &format!("These services have moved with it: {others}\n");
        }
        if moving.as_ref().is_some_and(|moving| moving.leaves_standby) {
            text += &format!("The data on {from} is now the standby\n");
        }
        let copies = moving.as_ref().map_or(&[][..], |moving| &moving.old_copies);
        if self.has_started_services {
            let locations = copies.iter().map(|copy| &copy.location);
            text += &list(&format!("The old copy stays on {from}"), locations);
            text += &list("To remove it", copies.iter().map(|copy| &copy.remove));
        }
        text
    }

    /// Like [`Move::result`], for a move off a node that is drained of its standbys too.
    pub(crate) fn result_of_drain(&self) -> String {
        let mut text = self.result();
        if self.operation.moving.as_ref().is_some_and(|moving| moving.leaves_standby) {
            text += "If another node fits, a new standby is filled there instead; `jaco status` \
                     shows when it can take over\n";
        }
        text
    }

    fn old_node(&self) -> &str {
        self.operation.moving.as_ref().map_or("its node", |moving| &moving.from)
    }
}

fn describe_downtime(downtime: Duration) -> String {
    let length = if downtime.as_secs() < 10 {
        format!("{:.1}s", downtime.as_secs_f64())
    } else {
        format_estimate(downtime.as_secs() * 1_000)
    };
    format!(", with {length} of downtime")
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{MoveView, MovedPartView, OldCopyView, OperationKind};

    fn ended() -> Move {
        let copy = OldCopyView { location: "data".into(), remove: "jaco volume rm data".into() };
        let moving = MoveView { from: "a".into(), old_copies: vec![copy], ..MoveView::default() };
        Move::new(OperationView {
            kind: OperationKind::Move,
            group: "shop/db".into(),
            node: "b".into(),
            moving: Some(moving),
            undo: Some("jaco promote shop/db --copy 0".into()),
            ..OperationView::default()
        })
    }

    #[test]
    fn the_removal_of_the_old_copy_is_advised_only_once_the_services_have_started() {
        assert_eq!(ended().result(), "Moved shop/db from a to b\n");
        let downtime = Some(Duration::from_millis(4_230));
        assert_eq!(
            Move { has_started_services: true, downtime, ..ended() }.result(),
            "Moved shop/db from a to b, with 4.2s of downtime\n\
             The old copy stays on a:\n  data\n\
             To remove it:\n  jaco volume rm data\n"
        );
    }

    #[test]
    fn a_move_to_the_standby_says_what_has_become_of_the_old_data() {
        let mut moved = Move { has_started_services: true, ..ended() };
        moved.operation.moving =
            Some(MoveView { from: "a".into(), leaves_standby: true, ..MoveView::default() });
        assert_eq!(moved.result(), "Moved shop/db from a to b\nThe data on a is now the standby\n");
        assert!(moved.result_of_drain().contains("a new standby is filled"));
        assert_eq!(ended().result_of_drain(), ended().result());
    }

    #[test]
    fn a_service_that_fails_on_the_new_node_gets_the_way_back() {
        let failure =
            ended().with_way_back(Fault::new(ErrorCode::ContainerExited, "code 1").into());
        assert_eq!(
            failure.fault().unwrap().detail("replaced").unwrap(),
            "a keeps the data as it was at the move; `jaco promote shop/db --copy 0` returns to \
             it, without any writes made on b"
        );
    }

    #[test]
    fn a_failed_move_says_where_the_data_is() {
        let mut failed = ended();
        assert_eq!(failed.fault(), None);
        failed.operation.error = Some(Fault::new(ErrorCode::NoSpace, "the disk of b is full"));
        assert_eq!(failed.fault().unwrap().detail("now"), Some("shop/db has not left a"));
    }

    #[test]
    fn a_move_that_fails_after_its_switch_names_the_retired_copy() {
        let mut failed = Move { was_seen_switched: true, ..ended() };
        failed.operation.error = Some(Fault::new(ErrorCode::NodeLost, "b was removed"));
        assert_eq!(
            failed.fault().unwrap().detail("now"),
            Some(
                "a has the data of shop/db as a retired copy; `jaco promote --copy` returns to it"
            )
        );
    }

    #[test]
    fn a_preview_has_the_size_of_each_part() {
        let plan = MovePlanView {
            group: "shop/db".into(),
            from: "a".into(),
            to: "b".into(),
            parts: vec![MovedPartView { name: "data".into(), size: 1_300_000_000 }],
            size: 1_300_000_000,
            ..MovePlanView::default()
        };
        assert_eq!(preview(&plan), "shop/db: 1.2 GiB from a to b\n  data: 1.2 GiB\n");
        assert_eq!(preview(&MovePlanView { to: "a".into(), ..plan }), "shop/db is already on a\n");
    }

    #[test]
    fn the_preview_and_the_result_name_the_other_services_that_move() {
        let services = vec!["db".to_owned(), "exporter".to_owned()];
        let plan = MovePlanView {
            group: "shop/db@1".into(),
            services: services.clone(),
            from: "a".into(),
            to: "b".into(),
            ..MovePlanView::default()
        };
        assert_eq!(
            preview(&plan),
            "shop/db@1: 0 B from a to b\n  These services move with it: exporter\n"
        );
        let mut moved = ended();
        moved.operation.moving.as_mut().unwrap().services = services;
        assert_eq!(
            moved.result(),
            "Moved shop/db from a to b\nThese services have moved with it: exporter\n"
        );
        assert_eq!(other_services("shop/db", &["db".to_owned()]), None);
    }

    #[test]
    fn a_limit_of_downtime_is_a_duration_above_zero() {
        assert_eq!(parse_max_downtime(Some("2m")).unwrap(), Some(120_000));
        assert_eq!(parse_max_downtime(None).unwrap(), None);
        for text in ["0", "0s", "soon"] {
            assert!(parse_max_downtime(Some(text)).unwrap_err().is(ErrorCode::Usage), "{text}");
        }
    }
}
