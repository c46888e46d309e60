//! Property tests over random clusters and packets.

use crate::world::{WEB, container, question, raw, resolve, scope, service, zones};
use hickory_proto::op::Message;
use hickory_proto::rr::RData;
use jaco_dns_core::{Query, Reply, Transport, ZoneInput, Zones, respond_locally};
use jaco_model::DeploymentName;
use jaco_model::entity::Scope;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

const DEPLOYMENTS: [&str; 3] = ["webshop", "ledger", "infra"];
const NETWORKS: [&str; 3] = ["default", "back", "front"];
const SERVICES: [&str; 3] = ["web", "db", "gate"];

/// Containers as (deployment, service, network bits, readiness, is local).
type Drawn = Vec<(usize, usize, u8, u8, bool)>;

fn build(drawn: &Drawn) -> ZoneInput {
    let mut services = BTreeMap::new();
    let mut containers = Vec::new();
    for (at, (deployment, name, networks, flags, is_local)) in drawn.iter().enumerate() {
        let deployment = DEPLOYMENTS[*deployment];
        let name = SERVICES[*name];
        let mut attachments = Vec::new();
        for (bit, network) in NETWORKS.iter().enumerate() {
            if networks >> bit & 1 == 1 {
                // The front network belongs to one deployment and is shared by all.
                let owner = if *network == "front" { "webshop" } else { deployment };
                attachments.push((format!("{owner}/{network}"), format!("10.80.{bit}.{}", at + 2)));
            }
        }
        let flags = format!(
            "{}{}",
            ["", "u", "r"][usize::from(*flags % 3)],
            if *is_local { "l" } else { "" }
        );
        let attachments: Vec<(&str, &str)> =
            attachments.iter().map(|(a, b)| (a.as_str(), b.as_str())).collect();
        let replica = format!("{deployment}-{name}-{at}");
        containers.push(container(&replica, &attachments, &flags));
        let key = format!("{deployment}/{name}");
        let names: Vec<&str> = attachments.iter().map(|(name, _)| *name).collect();
        let entry = services.entry(key.clone()).or_insert_with(|| service(&key, &[]));
        entry.networks.extend(names.iter().map(|name| (scope(name), Vec::new())));
    }
    ZoneInput {
        pool: Some("10.80.0.0/12".parse().unwrap()),
        deployments: DEPLOYMENTS.map(DeploymentName::new).into(),
        services: services.into_values().collect(),
        containers,
        ..ZoneInput::default()
    }
}

fn questions(count: usize) -> Vec<String> {
    let mut names = Vec::new();
    for deployment in DEPLOYMENTS {
        for service in SERVICES {
            let replicas = (0..count).map(|at| format!("{deployment}-{service}-{at}"));
            for name in replicas.chain([service.to_owned(), format!("tasks.{service}")]) {
                for suffix in ["", ".jaco.internal"] {
                    names.push(format!("{name}{suffix}"));
                    names.push(format!("{name}.{deployment}{suffix}"));
                }
            }
        }
    }
    names
}

fn drawn() -> impl Strategy<Value = Drawn> {
    proptest::collection::vec((0..3_usize, 0..3_usize, 0..8_u8, 0..3_u8, any::<bool>()), 1..12)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn answers_only_contain_addresses_of_the_clients_networks(drawn in drawn()) {
        let zone_input = build(&drawn);
        let zones = Zones::build(&zone_input, 1);
        let mut owners: BTreeMap<Ipv4Addr, (&Scope, bool)> = BTreeMap::new();
        for container in &zone_input.containers {
            for (scope, attachment) in &container.networks {
                owners.insert(attachment.address.unwrap(), (scope, container.is_running));
            }
        }
        for client in zone_input.containers.iter().filter(|container| container.is_local) {
            let own: BTreeSet<&Scope> = client.networks.keys().collect();
            let mut attachments = client.networks.values();
            let Some(source) = attachments.find_map(|attachment| attachment.address) else {
                continue;
            };
            for name in questions(drawn.len()) {
                let packet = question(&format!("{name} A")).to_vec().unwrap();
                let bytes = match raw(&zones, source, &packet, Transport::Udp).unwrap() {
                    Ok(bytes) => bytes,
                    // An unknown name with two labels may be external.
                    Err(_) if name.starts_with("tasks.") && name.matches('.').count() == 1 => continue,
                    Err(forwarded) => panic!("{name} {forwarded}"),
                };
                prop_assert!(bytes.len() < 512);
                for record in Message::from_vec(&bytes).unwrap().answers {
                    let RData::A(address) = record.data else { panic!("{record:?}") };
                    let (scope, is_running) = owners[&address.0];
                    prop_assert!(own.contains(scope), "{name} {address} {scope}");
                    prop_assert!(is_running);
                }
            }
        }
    }

    #[test]
    fn a_service_without_a_shared_network_is_nxdomain(drawn in drawn()) {
        let zone_input = build(&drawn);
        let zones = Zones::build(&zone_input, 1);
        for client in zone_input.containers.iter().filter(|container| container.is_local) {
            let own: BTreeSet<&Scope> = client.networks.keys().collect();
            let mut attachments = client.networks.values();
            let Some(source) = attachments.find_map(|attachment| attachment.address) else {
                continue;
            };
            for service in &zone_input.services {
                let is_known = service.networks.keys().any(|scope| own.contains(scope));
                let name = format!("{}.{}.jaco.internal", service.name, service.deployment);
                let answer = resolve(&zones, source, &format!("{name} A"));
                prop_assert_eq!(answer.starts_with("NOERROR"), is_known, "{} {}", name, answer);
            }
        }
    }

    #[test]
    fn equal_inputs_give_equal_answers(drawn in drawn(), packet in any_packet()) {
        let zone_input = build(&drawn);
        let answers = |serial| {
            let zones = Zones::build(&zone_input, serial);
            respond_locally(&zones, Ipv4Addr::new(10, 80, 0, 2), &packet, Transport::Udp)
        };
        prop_assert_eq!(answers(5), answers(5));
    }

    #[test]
    fn no_bytes_make_anything_panic(packet in any_packet(), tcp in any::<bool>()) {
        let transport = if tcp { Transport::Tcp } else { Transport::Udp };
        let answer = respond_locally(&zones(), WEB, &packet, transport);
        if let Some(bytes) = answer {
            prop_assert!(tcp || bytes.len() <= 1232);
            prop_assert!(Message::from_vec(&bytes).is_ok(), "{:?}", bytes);
        }
        let probe = Query::probe("x.loop.jaco.internal", 1).unwrap();
        let _ = Reply::read(&probe, &packet, transport);
        let _ = jaco_kit_core::name_servers(&String::from_utf8_lossy(&packet));
    }
}

/// Generates random bytes and corrupted queries.
fn any_packet() -> impl Strategy<Value = Vec<u8>> {
    let noise = proptest::collection::vec(any::<u8>(), 0..80);
    let base = question("_http._tcp.web.webshop.jaco.internal SRV").to_vec().unwrap();
    let damaged =
        proptest::collection::vec((0..base.len(), any::<u8>()), 0..4).prop_map(move |changes| {
            let mut packet = base.clone();
            for (at, byte) in changes {
                packet[at] = byte;
            }
            packet
        });
    prop_oneof![noise, damaged]
}
