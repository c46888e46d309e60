//! Finds the stops that follow from the commands of an [`Impact`], for the forecast to visitors.

use super::{Impact, Scope};
use crate::visitors::{self, Stop, Work};
use jaco_endpoints::view::VisitorsView;
use jaco_model::command::Command;
use jaco_model::entity::Instance;
use jaco_model::{DeploymentName, NodeId};
use jaco_scheduler::{Cancellation, preview_commands};
use jaco_state::{host_of, is_up_to_date};
use std::collections::BTreeSet;

impl Impact {
    /// Returns the effect of a rollout or a drain on visitors. A switch of data has a question of
    /// its own, and the user of `stop` or `delete` wants no service back.
    pub fn visitors(&self, commands: &[Command], cancellation: &Cancellation) -> Vec<VisitorsView> {
        let (names, drained) = match &self.scope {
            Scope::Changes(names, _) => (BTreeSet::from_iter(names), None),
            Scope::Node(node) => {
                let instances = self.before.unfinished_on(node);
                (instances.map(|instance| &instance.deployment).collect(), Some(node))
            }
            Scope::Services(..) | Scope::Group(_) | Scope::Containers(..) => return Vec::new(),
        };
        let mut views = Vec::new();
        for name in names {
            let Some(record) = self.after.current(name) else { continue };
            let stops = match drained {
                Some(node) => self.stops_of_drain(name, node, commands, cancellation),
                None => self.stops_of_rollout(name, commands, cancellation),
            };
            views.extend(visitors::forecast(&self.before, &record.spec, &stops));
        }
        views
    }

    fn stops_of_rollout(
        &self,
        name: &DeploymentName,
        commands: &[Command],
        cancellation: &Cancellation,
    ) -> Vec<Stop> {
        let after = &*self.after;
        let Some(record) = after.current(name) else { return Vec::new() };
        // A restart in place needs no step of the scheduler.
        let restarts = |instance: &Instance| {
            let changed = after.instances.get(&instance.id);
            changed.is_some_and(|changed| changed.in_place > instance.in_place)
        };
        let mut stops = vec![Stop::of_instances(&self.before, name, Work::None, restarts)];
        let stops_first = |instance: &Instance| {
            let replica = after.replicas.get(&instance.id.replica);
            super::overlaps::stops_first(after, record, &instance.service)
                && replica.is_some_and(|replica| !is_up_to_date(after, replica, instance))
        };
        if self.may_affect_visitors(name, stops_first) {
            stops.extend(self.planned_stops(name, None, commands, cancellation));
        }
        stops
    }

    fn stops_of_drain(
        &self,
        name: &DeploymentName,
        node: &NodeId,
        commands: &[Command],
        cancellation: &Cancellation,
    ) -> Vec<Stop> {
        if !self.may_affect_visitors(name, |instance| instance.node == *node) {
            return Vec::new();
        }
        let mut moves = Vec::new();
        for open in self.after.open_operations().filter(|open| open.group.deployment == *name) {
            if let Some(work) = open.as_move().filter(|work| work.source == *node)
                && let Some(group) = self.before.group(&open.group)
            {
                moves.push(crate::moves::stop_of(&self.before, &group, work.estimate));
            }
        }
        let host = host_of(&self.before, node);
        let mut stops = self.planned_stops(name, Some(&host), commands, cancellation);
        // The dry run moves no data, so it finds no place for these services.
        stops.retain(|stop| moves.iter().all(|own| own.services().is_disjoint(stop.services())));
        stops.extend(moves);
        stops
    }

    /// Returns false if the costly dry run is needless, because visitors would not notice if all of
    /// these instances stopped at once.
    fn may_affect_visitors(
        &self,
        name: &DeploymentName,
        may_stop: impl Fn(&Instance) -> bool,
    ) -> bool {
        let Some(record) = self.after.current(name) else { return false };
        let stop = Stop::of_instances(&self.before, name, Work::None, may_stop);
        !visitors::forecast(&self.before, &record.spec, &[stop]).is_empty()
    }

    fn planned_stops(
        &self,
        name: &DeploymentName,
        drained: Option<&str>,
        commands: &[Command],
        cancellation: &Cancellation,
    ) -> Vec<Stop> {
        let plan = preview_commands(&self.before, name, commands, &BTreeSet::new(), cancellation);
        plan.map(|plan| Stop::of_plan(&self.before, &plan, drained)).unwrap_or_default()
    }
}
