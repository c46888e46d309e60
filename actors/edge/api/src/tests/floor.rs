//! The API while the cluster waits for its raise to the floor.

use crate::server::backend::Membership;
use crate::tests::Server;
use jaco_endpoints::{GetCluster, GetSettings, GetVersion, ListNodes, ListVolumes};
use jaco_model::level::{self, FloorWait};

#[actix_web::test]
async fn a_cluster_below_the_floor_shows_its_wait_and_refuses_the_rest() {
    let server = Server::with_shop().await;
    let fault = level::too_old("b", "v0.8.0");
    let wait = FloorWait { level: 8, fault: fault.clone() };
    *server.daemon.floor_wait.lock().unwrap() = Some(wait);
    assert_eq!(server.call(GetSettings {}).await.unwrap_err(), fault);
    server.call(ListNodes {}).await.unwrap();
    server.call(ListVolumes {}).await.unwrap();
    let view = server.call(GetCluster {}).await.unwrap();
    assert_eq!(view.warnings.first(), Some(&fault));
    assert_eq!(view.features.unwrap().level, 8);

    // Old members keep the node from catching up.
    server.daemon.set_membership(Membership::CatchingUp);
    assert_eq!(server.call(GetCluster {}).await.unwrap_err(), fault);
    server.call(GetVersion {}).await.unwrap();
}
