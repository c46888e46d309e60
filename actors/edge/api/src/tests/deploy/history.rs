//! The changes that the history names.

use crate::tests::jobs::runs::{apply, shop};
use jaco_endpoints::GetHistory;

#[actix_web::test]
async fn the_history_names_the_changed_fields_without_their_values() {
    let server = shop("services: {web: {image: 'app:1'}, db: {image: db, deploy: {replicas: 1}}, old: {image: x}}").await;
    let changed = "services:
        web: {image: 'app:2'}
        db: {image: db, deploy: {replicas: 2}}
        new: {image: x, environment: {MODE: a, PASSWORD: hush}}";
    apply(&server, changed).await;
    apply(&server, &changed.replace("hush", "sesame")).await;
    let history = server.call(GetHistory { name: "shop".into() }).await.unwrap();
    let changes = Vec::from_iter(history.iter().map(|revision| revision.changes.join("; ")));
    let second = "change db (replicas); add new; change web (image); remove old";
    assert_eq!(changes, ["change new (env.PASSWORD)", second, ""]);
    assert_eq!(history[1].summary, "add new; change web; change settings of db; remove old");
}

#[actix_web::test]
async fn the_history_names_the_time_limits_of_a_service() {
    let server = shop("services: {web: {image: app}}").await;
    let limited = "services: {web: {image: app, x-jaco: {start_limit: 5m, drain_timeout: 1m}}}";
    apply(&server, limited).await;
    let history = server.call(GetHistory { name: "shop".into() }).await.unwrap();
    assert_eq!(history[0].changes, ["change web (start_limit, drain_timeout)"]);
}
