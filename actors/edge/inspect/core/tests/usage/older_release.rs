//! The messages that a node of release 0.8 sends and expects.

use super::nodes::memory;
use super::{NOW, Node, deployments, sent};
use jaco_endpoints::UsageKind::Nodes;
use jaco_inspect_core::{Excerpt, ExcerptRequest, Window, merge};
use serde_json::{Value, json};

#[test]
fn its_hour_fills_the_points_of_any_view() {
    let requests =
        |count: u32| json!({"c": 0, "s": 0, "d": [count, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]});
    let route = json!({"domain": "shop.test", "path": "", "deployment": "shop"});
    let service = json!({"deployment": "shop", "service": "web"});
    let excerpt: Excerpt = sent(&json!({
        "age_ms": 36_000,
        "intervals": [[1, 15_000], [2, 15_000]],
        "host": [],
        "services": [[service, [[1, {"c": 900, "m": 1}], [2, {"c": 100, "m": 2}]]]],
        "routes": [[route, [[1, requests(30)], [2, requests(15)]]]],
        "is_over_limit": false,
    }));
    let [hour, day] = [60, 1_440].map(|minutes| Window::ending(NOW, minutes));
    assert!(!excerpt.is_too_short_for(hour) && excerpt.is_too_short_for(day));
    let view = merge(hour, [("old".to_owned(), excerpt.clone())].into());
    assert_eq!(view.services[0].cpu_percent[237..], [None, Some(9.0), Some(1.0)]);
    let view = merge(day, [("old".to_owned(), excerpt)].into());
    assert_eq!(view.services[0].cpu_percent[286..], [None, Some(9.0)]);
    let route = &view.routes[0];
    assert_eq!((route.requests_per_second[287], route.summary.requests), (Some(2.0), 45));
}

#[test]
fn it_is_asked_for_at_most_an_hour() {
    let request = ExcerptRequest::new(Nodes, Window::ending(NOW, 1_440), deployments(1));
    let request: Value = sent(&request);
    assert_eq!(
        (&request["minutes"], &request["deployments"]),
        (&json!(60), &json!(["blog", "shop"]))
    );
}

#[test]
fn it_gets_steps_of_15_seconds_with_their_age() {
    let request = json!({"of": "nodes", "minutes": 1, "deployments": [], "domains": null});
    let reply: Value = sent(&Node::with((0..99).map(memory)).answer(&sent(&request)));
    assert_eq!(reply["age_ms"], 80_000);
    let newest =
        json!([5, {"cpu_permille": null, "memory": {"used": 98, "total": 1_000}, "disk": null}]);
    assert_eq!(reply["host"][5], newest);
    assert_eq!(reply["intervals"][5], json!([5, 15_000]));
}
