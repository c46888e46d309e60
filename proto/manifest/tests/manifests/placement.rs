//! Tests of constraints, of networks named by `network_mode`, and of JACO's own ports.

use jaco_manifest::{ClusterContext, Input, Outcome, compile, parse_document};

fn outcome(service: &str, cluster: ClusterContext<'_>) -> Outcome {
    let text = format!(
        "{{name: shop, services: {{app: {{image: x, {service}}}}}, \
           networks: {{back: {{}}, front: {{name: edge, external: true}}}}}}"
    );
    let compose = parse_document(&text, "compose.yaml").unwrap();
    compile(&Input { cluster, ..Input::new(&compose, vec!["compose.yaml".to_owned()]) })
}

#[test]
fn constraints_ignore_the_case_of_values_but_not_of_label_names() {
    let mut node = jaco_fixtures::node("n1", "node-1", 1);
    node.labels.insert("db".into(), "true".into());
    for (constraint, is_admitted) in [
        ("node.labels.db != True", false),
        ("node.labels.db == TRUE", true),
        ("node.labels.DB == true", false),
        ("node.hostname == Node-1", true),
    ] {
        for key in ["deploy: {placement: {constraints: ['@']}}", "x-jaco: {constraints: ['@']}"] {
            let spec =
                outcome(&key.replace('@', constraint), ClusterContext::default()).spec.unwrap();
            assert_eq!(spec.services["app"].placement.admits(&node), is_admitted, "{constraint}");
        }
    }
}

#[test]
fn a_node_is_found_by_the_name_of_its_host() {
    let node = jaco_fixtures::node("n1", "web01", 1);
    for (keys, is_admitted) in [
        ("constraints: [node.hostname == Web01.example.com]", true),
        ("constraints: [node.hostname != web01.example.com]", false),
        ("constraints: [node.hostname == web02.example.com]", false),
        ("placement: hosts, hosts: [WEB01]", true),
        ("placement: hosts, hosts: [web01.example.com]", true),
    ] {
        let spec = outcome(&format!("x-jaco: {{{keys}}}"), ClusterContext::default()).spec.unwrap();
        assert_eq!(spec.services["app"].placement.admits(&node), is_admitted, "{keys}");
    }
    let notices = |host: &str| {
        let keys = format!("deploy: {{placement: {{constraints: [node.hostname == {host}]}}}}");
        outcome(&keys, ClusterContext::default()).notices.concat()
    };
    assert_eq!(notices("web01.lan"), "services.app: the host web01.lan is taken as the node web01");
    assert_eq!(notices("10.0.0.1"), "");
}

#[test]
fn network_mode_names_a_network_of_the_file_or_of_the_cluster() {
    let spec = |service: &str| outcome(service, ClusterContext::default()).spec;
    for (mode, key) in
        [("back", "back"), ("shop_back", "back"), ("edge", "front"), ("shop_default", "default")]
    {
        let expected = spec(&format!("networks: [{key}]")).unwrap();
        assert_eq!(spec(&format!("network_mode: {mode}")), Some(expected), "{mode}");
    }
    let shared = spec("network_mode: proxy").unwrap();
    assert_eq!(shared.services["app"].container.networks[0].network, "proxy");
    assert!(shared.cluster_networks().any(|attachment| attachment.network == "proxy"));
    for refused in ["hots", "'ns:/run/a'", "'a b'", "back, networks: [front]"] {
        assert_eq!(spec(&format!("network_mode: {refused}")), None, "{refused}");
    }
}

#[test]
fn a_port_that_jaco_has_left_can_be_published() {
    let cluster = ClusterContext { freed_ports: vec![51820], ..ClusterContext::default() };
    let errors = outcome("ports: ['51820:51820/udp', '7000:80']", cluster).problems.errors;
    let [error] = &errors[..] else { panic!("{errors:?}") };
    assert!(error.message.ends_with("with listen_addr in jacod.yaml of every node"), "{error:?}");
}
