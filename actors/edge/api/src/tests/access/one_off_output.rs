//! The ways to what a person has seen and typed in `jaco run`.

use crate::tests::jobs::run_logs::{logs, read};
use crate::tests::jobs::runs::{finish, of, place, shop, start};
use crate::tests::jobs::schedules::{SHOP, run};
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, InstanceReport};
use jaco_model::entity::InstanceState;
use jaco_model::{ErrorCode, Fault, WallMs};

#[actix_web::test]
async fn the_log_of_a_one_off_run_needs_the_scope_that_could_have_started_it() {
    let server = shop(SHOP).await;
    finish(&server, &server.call(run("backup", None)).await.unwrap().run, 0);
    finish(&server, &server.call(start(of("backup"))).await.unwrap().run, 0);
    let (scheduled, one_off) = ("shop-backup.run1.g1", "shop-backup.run2.g1");
    for scopes in ["read", "read,deploy:blog"] {
        let reader = server.with_token(scopes);
        for target in ["shop-backup.run2", one_off] {
            assert_eq!(reader.refusal(logs(target, false)).await, ErrorCode::Forbidden);
            assert_eq!(reader.refusal(logs(target, true)).await, ErrorCode::Forbidden);
        }
        assert_eq!(read(&reader, "shop/backup", false).await, [scheduled]);
    }
    for scopes in ["deploy:shop", "deploy"] {
        let deployer = server.with_token(scopes);
        assert_eq!(read(&deployer, "shop/backup", false).await, [scheduled, one_off]);
    }
}

#[actix_web::test]
async fn a_position_in_a_resumed_stream_does_not_open_it() {
    let server = shop(SHOP).await;
    finish(&server, &server.call(start(of("backup"))).await.unwrap().run, 0);
    for (scopes, wanted) in [("read", false), ("deploy", true)] {
        let body = LogsRequest {
            targets: vec!["shop/backup".into()],
            follow: true,
            resume: Some([("shop-backup.run1.g1".to_owned(), LogPosition::Start)].into()),
            ..LogsRequest::default()
        };
        let mut events = server.with_token(scopes).lines(StreamLogs { body }).await;
        let has_line = loop {
            match events.next().await.unwrap() {
                LogEvent::Line { .. } => break true,
                // The first heartbeat follows all that there is to read.
                LogEvent::Positions(changed) if changed.is_empty() => break false,
                _ => {}
            }
        };
        assert_eq!(has_line, wanted, "{scopes}");
    }
}

#[actix_web::test]
async fn that_of_a_privileged_service_needs_the_right_too() {
    let server = shop("services: {root: {image: tools, privileged: true}}").await;
    let id = server.call(start(of("root"))).await.unwrap().run;
    finish(&server, &id, 0);
    let refusal = server.with_token("deploy:shop").refusal(logs(&id, false)).await;
    assert_eq!(refusal, ErrorCode::PrivilegedRequired);
    assert_eq!(read(&server.with_token("admin"), &id, false).await.len(), 1);
}

#[actix_web::test]
async fn an_error_that_quotes_the_command_is_withheld_from_a_reader() {
    let server = shop(SHOP).await;
    let id = server.call(start(of("web"))).await.unwrap().run;
    place(&server, &id);
    let fault = Fault::new(ErrorCode::DockerError, "exec: \"PASSWORD=hunter2 psql\": not found");
    let instance = format!("{id}.g1").parse().unwrap();
    let failed = fixtures::instance_report(instance, InstanceState::Failed, WallMs(1));
    let instances = vec![InstanceReport { fault: Some(fault), ..failed }];
    server.daemon.commit(Command::Report { node: "a".into(), instances, volumes: vec![] }).unwrap();

    for (scopes, is_shown) in [("read", false), ("deploy:shop", true)] {
        let caller = server.with_token(scopes);
        let state = caller.daemon.state().visible_to(&caller.caller.rights);
        let events = caller.call(ListEvents { query: EventsQuery::default() }).await.unwrap();
        for text in [
            format!("{:?}", caller.call(GetRun { id: id.clone() }).await.unwrap()),
            format!("{events:?}"),
            // `why`, `ps` and the dashboard read this view.
            format!("{:?}", state.instances),
        ] {
            assert_eq!(text.contains("hunter2"), is_shown, "{scopes}: {text}");
        }
    }
}
