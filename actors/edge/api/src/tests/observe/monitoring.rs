//! Readiness, and the metrics that a confined token sees.

use crate::observe::metrics::series_of;
use crate::server::backend::Membership;
use crate::tests::Server;
use jaco_endpoints::GetReadiness;
use jaco_model::{ErrorCode, Fault};

#[actix_web::test]
async fn readiness_needs_a_leader_and_gives_no_cause() {
    let server = Server::with_shop().await;
    assert_eq!(server.call(GetReadiness {}).await.unwrap(), b"ok\n");
    for membership in [
        Membership::Uninitialized,
        Membership::CatchingUp,
        Membership::Failed(Fault::new(ErrorCode::Internal, "a path on this host")),
        Membership::Member { node: "a".into(), leader: None },
    ] {
        server.daemon.set_membership(membership);
        let fault = server.call(GetReadiness {}).await.unwrap_err();
        assert_eq!(fault, Fault::new(ErrorCode::NoLeader, "this node is not ready"));
    }
}

#[actix_web::test]
async fn only_series_of_visible_deployments_are_kept() {
    let state = Server::with_shop().await.daemon.state();
    let kept = "# TYPE a gauge\n\
                a{service=\"shop/web\",state=\"running\"} 1\n\
                a{code=\"service_down\",deployment=\"shop\"} 1\n";
    let hidden = r#"a{service="shop2/web"} 1
a{service=""} 1
a{code="service_down",subject="x,deployment=\"shop\"",deployment="blog"} 1
a{code="node_lost",subject="shop",deployment=""} 1
a{node="shop"} 1
a 1
"#;
    assert_eq!(series_of(&state, &format!("{hidden}{kept}")), kept);
}
