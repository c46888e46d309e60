//! Properties under random faults. `Lan` itself fails if a host adds an address for which another
//! answers, or runs a command on an old state.

use crate::lan::Lan;
use crate::script::run;
use jaco_entry_core::{HostNetwork, Interface, Mac, Settings};
use jaco_kit_core::Core;
use proptest::prelude::*;

/// Faults and repairs of `n0` and `n1`.
const ACTIONS: [&str; 16] = [
    "down",
    "up",
    "cut",
    "cut silently",
    "connected",
    "killed",
    "started",
    "frozen",
    "thawed",
    "split",
    "healed",
    "unplugged",
    "plugged",
    "flushed",
    "proxy exits",
    "proxy runs",
];

const WAITS: [&str; 4] = ["wait 0.05", "wait 1", "wait 4", "wait 35"];

/// The repairs that [`play`] leaves out.
const RECONNECTION: [&str; 5] = ["n0 connected", "n1 connected", "n0 up", "n1 up", "wait 10"];

fn faults() -> impl Strategy<Value = Vec<(usize, &'static str, &'static str)>> {
    let action = proptest::sample::select(&ACTIONS[..]);
    let wait = proptest::sample::select(&WAITS[..]);
    proptest::collection::vec((0..2_usize, action, wait), 0..16)
}

/// Plays the faults, then repairs all but the contacts with the leader.
fn play(lan: &mut Lan, faults: &[(usize, &str, &str)]) {
    run(lan, "set address=192.168.1.50,fd00::50");
    run(lan, "wait 3");
    for (host, action, wait) in faults {
        act(lan, *host, action);
        run(lan, wait);
    }
    for host in 0..2 {
        for action in ["thawed", "plugged", "healed", "proxy runs"] {
            act(lan, host, action);
        }
        if lan.hosts[host].core.is_none() {
            run(lan, &format!("n{host} started"));
        }
    }
}

fn act(lan: &mut Lan, host: usize, action: &str) {
    // A host can appear after another's last probe. Two then have the address for a moment.
    if matches!(action, "healed" | "plugged") {
        lan.tolerate_doubles();
    }
    run(lan, &format!("n{host} {action}"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn one_host_answers_on_a_whole_link_and_in_the_end_it_is_the_holder(faults in faults()) {
        let mut lan = Lan::new();
        play(&mut lan, &faults);
        run(&mut lan, "wait 5");
        let with_ipv4 = lan.hosts.iter().filter(|host| host.assigned.keys().any(|ip| ip.is_ipv4()));
        let n_answering = with_ipv4.count();
        prop_assert!(n_answering <= 1, "{}", lan.take_log());
        for line in RECONNECTION {
            run(&mut lan, line);
        }
        let log = lan.take_log();
        let holder = lan.state.entry_holder().unwrap().name.to_string();
        prop_assert_eq!(lan.answering(), [holder.as_str()], "{}", log);
        run(&mut lan, "wait 60");
        prop_assert_eq!(lan.take_log(), "", "nothing moves any more");
    }

    #[test]
    fn a_stranger_is_never_displaced(faults in faults()) {
        let mut lan = Lan::new();
        run(&mut lan, "stranger 192.168.1.50");
        // A host that is cut off from the stranger cannot know of it.
        let is_seen = |(_, action, _): &(usize, &str, &str)| *action != "split";
        play(&mut lan, &Vec::from_iter(faults.into_iter().filter(is_seen)));
        for line in RECONNECTION {
            run(&mut lan, line);
        }
        let log = lan.take_log();
        prop_assert_eq!(lan.n_additions, 0, "{}", log);
        prop_assert!(log.contains("Conflict { address: 192.168.1.50"), "{}", log);

        // Nothing but the stranger has kept the holder from the address.
        run(&mut lan, "stranger none");
        run(&mut lan, "wait 5");
        let log = lan.take_log();
        let holder = lan.state.entry_holder().unwrap().name.to_string();
        prop_assert_eq!(lan.answering(), [holder.as_str()], "{}", log);
        prop_assert_eq!(lan.n_additions, 2, "one for IPv4 and one for IPv6: {}", log);
    }
}

#[test]
fn without_an_entry_no_core_has_a_timer_or_listens() {
    let mut lan = Lan::new();
    for line in ["set address=192.168.1.50", "wait 5", "set address=", "quiet", "wait 1"] {
        run(&mut lan, line);
    }
    for host in &lan.hosts {
        assert_eq!(host.core.as_ref().unwrap().deadline(), None);
        assert!(host.listened.is_empty() && host.assigned.is_empty());
    }
}

#[test]
fn a_host_offers_only_subnets_with_carrier_and_arp_and_lasting_public_addresses() {
    let interface = |name: &str, mac, has_carrier, address: &str| Interface {
        name: name.to_owned(),
        mac,
        has_carrier,
        addresses: vec![address.parse().unwrap()],
        ..Interface::default()
    };
    let interfaces = vec![
        interface("eth0", Some(Mac::default()), true, "2001:db8::7/64"),
        interface("eth1", Some(Mac::default()), false, "192.168.2.7/24"),
        interface("tun0", None, true, "100.64.0.7/10"),
    ];
    let sources = ["100.64.0.7", "2001:db8::1234"].map(|source| source.parse().unwrap()).into();
    let host = Settings::default().describe(&HostNetwork { interfaces, sources });
    let links = Vec::from_iter(host.links.iter().map(|link| link.address.to_string()));
    assert_eq!(links, ["2001:db8::7/64", "100.64.0.7/32"]);
    assert_eq!(format!("{:?}", host.public), "{2001:db8::7}");
}
