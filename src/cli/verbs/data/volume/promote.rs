//! `jaco promote`: replaces the data of a service by its standby, or by another copy.

mod deployment;
mod lost_node;
mod several;

use super::group::{self, Group};
use super::move_service;
use super::switch::{OldData, Switch, require_terminal_or_yes};
use crate::connect::client::Client;
use crate::output::notice;
use crate::wait::moves::parse_max_downtime;
use crate::wait::progress::parse_timeout;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::PlanPromotion;
use jaco_endpoints::view::{
    LostPrimaryView, MoveRequest, OperationView, PromoteRequest, PromotionPlanView,
};
use jaco_model::Millis;

/// switch a service to its standby, or to an earlier copy
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "promote")]
pub(crate) struct Promote {
    /// a service such as db or shop/db, with those that share its data, or a deployment such as
    /// shop/
    #[argh(positional, arg_name = "SERVICE")]
    service: Option<String>,
    /// take the copy with this number as it is; `jaco volume ls` shows the numbers
    #[argh(option, arg_name = "N")]
    copy: Option<u32>,
    /// instead of one service, promote each service whose data is on this lost node
    #[argh(option, arg_name = "NODE")]
    lost: Option<String>,
    /// if each replica has its own data, the number of the replica, or its node for a global
    /// service
    #[argh(option, arg_name = "N")]
    replica: Option<String>,
    /// the node that has the copy, if several have one with this number
    #[argh(option, arg_name = "NODE")]
    node: Option<String>,
    /// do not rerun the jobs, such as migrations, whose work the copy lacks
    #[argh(switch)]
    skip_jobs: bool,
    /// if the service's node is up, give up instead of keeping it stopped for longer (default: 60s)
    #[argh(option, arg_name = "DURATION")]
    max_downtime: Option<String>,
    /// if the service's node is up, leave behind the changes that it has made to uploaded files
    #[argh(switch)]
    discard_writes: bool,
    /// return as soon as the switch to the copy has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// wait this long for each service and job to start on the copy; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

/// The data that a command line names.
#[derive(Debug, PartialEq, Eq)]
enum Subject<'a> {
    Service(&'a str),
    LostNode(&'a str),
}

impl Promote {
    fn subject(&self) -> Result<Subject<'_>, Failure> {
        self.check_move_flags()?;
        match (&self.service, &self.lost) {
            (Some(service), None) => {
                self.check_node_has_copy()?;
                Ok(Subject::Service(service))
            }
            (None, Some(node)) => {
                self.check_no_copy_is_named()?;
                Ok(Subject::LostNode(node))
            }
            (None, None) => Err(Failure::usage("promote needs a service, or --lost NODE")),
            (Some(_), Some(_)) => {
                Err(Failure::usage("--lost covers all services of the node, so name no service"))
            }
        }
    }

    /// Rejects the flags of a move where no move can follow.
    fn check_move_flags(&self) -> Outcome {
        let limits_move = self.max_downtime.is_some() || self.discard_writes;
        let rules_out_move = self.copy.is_some() || self.lost.is_some();
        if limits_move && rules_out_move {
            return Err(Failure::usage(
                "--max-downtime and --discard-writes cannot be combined with --copy or --lost",
            ));
        }
        Ok(())
    }

    fn check_node_has_copy(&self) -> Outcome {
        if self.node.is_some() && self.copy.is_none() {
            return Err(Failure::usage(
                "--node needs --copy; to choose a new node, use `jaco move SERVICE --to NODE`",
            ));
        }
        Ok(())
    }

    fn check_no_copy_is_named(&self) -> Outcome {
        if self.copy.is_some() || self.node.is_some() || self.replica.is_some() {
            return Err(Failure::usage(
                "--lost cannot be combined with --copy, --node or --replica",
            ));
        }
        Ok(())
    }
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Promote) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    match verb.subject()? {
        Subject::Service(service) => promote_named(globals, client, verb, service, limit),
        Subject::LostNode(node) => lost_node::promote(globals, client, verb, node, limit),
    }
}

fn promote_named(
    globals: &Globals,
    client: &Client,
    verb: &Promote,
    word: &str,
    limit: Millis,
) -> Outcome {
    match group::Subject::resolve(globals, client, word, verb.replica.as_deref())? {
        group::Subject::Service(group) => promote_group(globals, client, verb, group, limit),
        group::Subject::Deployment { name, groups } => {
            deployment::promote(globals, client, verb, &name, &groups, limit)
        }
    }
}

fn promote_group(
    globals: &Globals,
    client: &Client,
    verb: &Promote,
    group: Group,
    limit: Millis,
) -> Outcome {
    let max_downtime_ms = parse_max_downtime(verb.max_downtime.as_deref())?;
    require_terminal_or_yes(globals, "promote")?;
    let promotion = Promotion::plan(client, verb, group)?;
    let Promotion { group, plan, .. } = &promotion;
    if plan.is_move {
        let text =
            format!("The node of {} is up, so this is a move and loses nothing.", plan.group);
        notice(globals, &text);
        let request = promotion.move_request(verb, max_downtime_ms);
        let operation =
            move_service::start(globals, client, group, request).map_err(naming_move)?;
        return move_service::watch_started(globals, client, group, operation, verb.detach, limit);
    }
    let switch = promotion.switch(verb, limit);
    if globals.yes && plan.lost.is_some() {
        notice(globals, &loss(plan));
    }
    switch.confirm(globals, &question(plan), &plan.warnings)?;
    let operation = promotion.start(client)?;
    switch.watch(globals, client, operation, &promotion.result())
}

/// Adds the command to the advice for a refused move, because `promote` has no `--to`.
fn naming_move(mut failure: Failure) -> Failure {
    if let Failure::Fault(body) = &mut failure
        && body.error.code == jaco_model::ErrorCode::Unschedulable
    {
        let next = "`jaco move SERVICE --to NODE` moves it to another node";
        body.error = body.error.clone().with("next", next);
    }
    failure
}

/// A promotion that the daemon has checked.
struct Promotion {
    group: Group,
    request: PromoteRequest,
    plan: PromotionPlanView,
}

impl Promotion {
    fn plan(client: &Client, verb: &Promote, group: Group) -> Result<Promotion, Failure> {
        let request = PromoteRequest {
            service: group.service.clone(),
            replica: group.replica.clone(),
            copy: verb.copy,
            node: verb.node.clone(),
            lost: verb.lost.clone(),
            skip_jobs: verb.skip_jobs,
        };
        let name = group.deployment.clone();
        let plan = client.call_promptly(PlanPromotion { name, body: request.clone() })?;
        Ok(Promotion { group, request, plan })
    }

    /// Returns the request for the move to the node of the standby.
    fn move_request(&self, verb: &Promote, max_downtime_ms: Option<u64>) -> MoveRequest {
        MoveRequest {
            service: self.group.service.clone(),
            replica: self.group.replica.clone(),
            to: Some(self.plan.node.clone()),
            max_downtime_ms,
            discard_writes: verb.discard_writes,
        }
    }

    fn switch(&self, verb: &Promote, limit: Millis) -> Switch<'_> {
        Switch {
            deployment: &self.group.deployment,
            services: &self.plan.services,
            restart: &self.plan.restart,
            old_data: match self.plan.lost {
                Some(_) if self.plan.in_sync => OldData::Reusable,
                Some(_) => OldData::Diverged,
                None => OldData::Kept,
            },
            detach: verb.detach,
            limit,
        }
    }

    /// The request names the nodes that were shown, so that nothing else starts after the question.
    fn start(&self, client: &Client) -> Result<OperationView, Failure> {
        let node = Some(self.plan.node.clone());
        let lost = self.plan.lost.as_ref().map(|lost| lost.node.clone());
        let body = PromoteRequest { node, lost, ..self.request.clone() };
        client.call_promptly(jaco_endpoints::Promote { name: self.group.deployment.clone(), body })
    }

    fn result(&self) -> String {
        let PromotionPlanView { group, node, .. } = &self.plan;
        match self.request.copy {
            Some(copy) => format!("Promoted copy {copy} of {group} on {node}{}", as_of(&self.plan)),
            None => format!("Promoted the standby of {group} on {node}{}", as_of(&self.plan)),
        }
    }
}

fn question(plan: &PromotionPlanView) -> String {
    if plan.lost.is_some() {
        return format!("{} Promote it?", loss(plan));
    }
    let PromotionPlanView { group, node, copies, .. } = plan;
    format!("Replace the data of {group} by {} on {node}{}?", copies.join(", "), as_of(plan))
}

fn as_of(PromotionPlanView { data_as_of, .. }: &PromotionPlanView) -> String {
    if data_as_of.is_empty() { String::new() } else { format!(", as of {data_as_of}") }
}

/// Says which writes the promotion of a standby leaves behind.
fn loss(plan: &PromotionPlanView) -> String {
    let PromotionPlanView { group, node, data_as_of, lost, .. } = plan;
    let fate = match lost {
        Some(LostPrimaryView { node, lost_at: Some(time) }) => {
            format!("{node} was lost at {time}, and may still be running")
        }
        Some(LostPrimaryView { node, lost_at: None }) => format!("{node} can no longer run it"),
        None => "its present data is replaced".to_owned(),
    };
    if plan.in_sync {
        return format!(
            "{group} on {node}: in sync, with each acknowledged commit; {fate}. Other files are \
             those of the last copy{}.",
            as_of(plan)
        );
    }
    if data_as_of.is_empty() {
        return format!(
            "{group} on {node}: data of an unknown time; {fate}. Later writes stay only there."
        );
    }
    format!(
        "{group} on {node}: data as of {data_as_of}; {fate}. Writes after {data_as_of} may stay \
         only there."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_move_names_the_command_that_has_its_flag() {
        let fault = jaco_model::Fault::new(jaco_model::ErrorCode::Unschedulable, "b is drained");
        let refusal = Failure::from(fault.with("hint", "choose another node with --to"));
        let Failure::Fault(body) = naming_move(refusal) else { panic!("it has become silent") };
        assert!(body.error.detail("next").unwrap().contains("`jaco move SERVICE --to NODE`"));
    }

    fn parse(line: &str) -> Promote {
        let words = Vec::from_iter(line.split_whitespace());
        Promote::from_args(&["promote"], &words).expect("known flags")
    }

    #[test]
    fn a_line_names_either_a_service_or_a_lost_node() {
        assert_eq!(parse("db").subject().unwrap(), Subject::Service("db"));
        assert_eq!(parse("db --copy 0 --node b").subject().unwrap(), Subject::Service("db"));
        assert_eq!(parse("--lost a --skip-jobs").subject().unwrap(), Subject::LostNode("a"));
        for line in ["", "--copy 1", "db --lost a", "--lost a --copy 1", "db --node b"] {
            assert!(parse(line).subject().is_err(), "{line}");
        }
    }

    #[test]
    fn the_limits_of_a_move_are_refused_where_no_move_can_follow() {
        assert!(parse("db --max-downtime 5m --discard-writes").subject().is_ok());
        for line in ["db --copy 0 --max-downtime 5m", "--lost a --discard-writes"] {
            assert!(parse(line).subject().is_err(), "{line}");
        }
    }

    #[test]
    fn the_question_has_both_times_and_never_invents_one() {
        let lost = LostPrimaryView { node: "a".into(), lost_at: Some("14:05:12".into()) };
        let mut plan = PromotionPlanView {
            group: "shop/db".into(),
            node: "b".into(),
            copies: vec!["data.c1".into()],
            data_as_of: "14:05:10".into(),
            lost: Some(lost),
            ..PromotionPlanView::default()
        };
        assert_eq!(
            question(&plan),
            "shop/db on b: data as of 14:05:10; a was lost at 14:05:12, and may still be running. \
             Writes after 14:05:10 may stay only there. Promote it?"
        );
        assert_eq!(
            loss(&PromotionPlanView { in_sync: true, ..plan.clone() }),
            "shop/db on b: in sync, with each acknowledged commit; a was lost at 14:05:12, and may \
             still be running. Other files are those of the last copy, as of 14:05:10."
        );
        plan.data_as_of.clear();
        assert!(question(&plan).starts_with("shop/db on b: data of an unknown time; a was lost"));
        plan.lost = None;
        assert_eq!(question(&plan), "Replace the data of shop/db by data.c1 on b?");
    }
}
