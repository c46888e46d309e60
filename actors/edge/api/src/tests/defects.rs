//! Responses about an unfit node, and of one that applies no entries.

use crate::tests::Server;
use jaco_endpoints::view::{NodeCondition, Progress};
use jaco_endpoints::{GetCluster, GetReadiness, Wait, WaitQuery};
use jaco_model::ErrorCode;
use jaco_model::command::Command;
use jaco_model::entity::Defect;

#[actix_web::test]
async fn an_unfit_voter_is_not_healthy_and_a_wrong_clock_is() {
    let server = Server::with_shop().await;
    for (defect, n_unhealthy) in [(Defect::StartsFailing, 1), (Defect::ClockSkew, 0)] {
        let defects = [(defect, "why".to_owned())].into();
        server.daemon.commit(Command::SetDefects { node: "a".into(), defects }).unwrap();
        let view = server.call(GetCluster {}).await.unwrap();
        assert_eq!(view.quorum.map(|quorum| quorum.voters - quorum.healthy), Some(n_unhealthy));
        assert_eq!(view.nodes[0].conditions, [NodeCondition::from(defect)]);
    }
}

#[actix_web::test]
async fn a_stalled_node_is_not_ready_and_does_not_call_a_rollout_failed() {
    let server = Server::with_shop().await;
    *server.daemon.stall.lock().unwrap() = Some(Defect::DiskFailing.fault("a", "it is full"));
    assert_eq!(server.refusal(GetReadiness {}).await, ErrorCode::NoLeader);
    let wait = Wait { name: "shop".to_owned(), query: WaitQuery::default() };
    let first = server.lines(wait).await.next().await;
    let Some(Progress::Ended { error, .. }) = first else { panic!("{first:?}") };
    assert_eq!((error.code, error.detail("outcome")), (ErrorCode::StorageFailed, Some("unknown")));
}
