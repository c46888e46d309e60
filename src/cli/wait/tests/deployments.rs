//! `move` and `promote` of a deployment. The daemon fails each request for which it has no answer.

use super::daemon::{Answer, Daemon};
use super::table::{conflict, with};
use crate::Outcome;
use jaco_endpoints::view::{
    DataGroupView, DataGroupsView, MovePlanView, OperationView, PromotionPlanView,
};
use jaco_endpoints::{self as api, Endpoint};
use jaco_model::{ErrorCode, Fault};

/// Runs a line for a deployment with two ordinary groups and that of a global service.
fn run(line: &str, answers: &[Answer]) -> Outcome {
    let groups = ["@project", "search", "agent"].map(|service| DataGroupView {
        service: service.to_owned(),
        has_standby: service != "agent",
        moves_with_deployment: service != "agent",
        ..DataGroupView::default()
    });
    let listed = DataGroupsView { services: Vec::new(), groups: groups.into() };
    let mut all = vec![with::<api::ListDataGroups>(&listed)];
    all.extend_from_slice(answers);
    let daemon = Daemon::start(api::GetOperation::ROUTE, all);
    let outcome = super::run(line, None, daemon.socket());
    daemon.stop();
    outcome
}

fn move_plans() -> Answer {
    with::<api::PlanMoves>(&[MovePlanView::default(), MovePlanView::default()])
}

fn promotion_plan(is_move: bool) -> Answer {
    with::<api::PlanPromotion>(&PromotionPlanView { is_move, ..PromotionPlanView::default() })
}

fn begun<E: Endpoint>() -> Answer {
    with::<E>(&OperationView { id: 1, ..OperationView::default() })
}

#[test]
fn each_group_is_checked_before_the_first_moves() {
    let line = "move shop/ --to b --detach";
    let refusal = conflict::<api::PlanMoves>(&Fault::new(ErrorCode::InUse, "a restore runs"));
    assert!(run(line, &[refusal]).unwrap_err().is(ErrorCode::InUse));

    let started = begun::<api::MoveService>;
    run(line, &[move_plans(), started(), started()]).unwrap();
    assert!(run(line, &[move_plans(), started()]).is_err());
    run("move shop/ --dry-run", &[move_plans()]).unwrap();
}

#[test]
fn a_promotion_moves_groups_only_if_none_is_lost() {
    let line = "promote shop/ --detach";
    run(line, &[promotion_plan(false), promotion_plan(true), begun::<api::Promote>()]).unwrap();

    let each = [promotion_plan(true), begun::<api::MoveService>()];
    run(line, &[each.as_slice(), &[move_plans()], &each].concat()).unwrap();
}
