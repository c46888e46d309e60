//! The judgement of routes, in virtual time.

use crate::support::{endpoints, guarded, later, route};
use jaco_ingress_core::route_watch::{Failure, Probe, ProbeMode, ROUND, RouteWatch, Visits};
use jaco_ingress_core::{Route, Service, Table, VirtualHost};
use jaco_model::Millis;
use jaco_model::entity::FailingRoute;
use jaco_model::entity::RouteCause::{
    self, Closed, NoReplica, Protocol, Refused, Timeout, Unreachable,
};
use jaco_model::spec::{ForwardAuth, RouteTarget, TlsMode, UpstreamProtocol};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Two domains for three replicas of `web`, behind the auth service `login`.
#[derive(Default)]
struct Site {
    watch: RouteWatch,
    table: Table,
    second: u64,
    /// The requests of each route in each round.
    visits: Visits,
    /// Each with the second of its result.
    probes: Vec<(u64, Probe, Result<(), RouteCause>)>,
    /// The targets of all requests that the probes have carried.
    requests: Vec<&'static str>,
    has_alarmed: bool,
}

impl Site {
    fn new() -> Site {
        let mut site = Site::default();
        site.table.virtual_hosts.extend(["a.test", "b.test"].map(behind_login).map(virtual_host));
        site.scale("web", 3, 3);
        site.scale("login", 1, 1);
        site
    }

    fn serving() -> Site {
        let mut site = Site::new();
        site.run(121, |_| Ok(()));
        site
    }

    fn scale(&mut self, name: &str, ready: usize, wanted: u32) {
        let service = Service {
            deployment: "shop".into(),
            name: name.into(),
            endpoints: endpoints(&[true, false, false][..ready]),
            awaited: BTreeSet::new(),
            wanted,
            drain_timeout: Millis(0),
        };
        self.table.services.insert(("shop".into(), name.into()), Arc::new(service));
    }

    /// Returns the site on a node that has the first replica of no service.
    fn on_other_node() -> Site {
        let mut site = Site::new();
        for service in site.table.services.values_mut() {
            Arc::make_mut(service).endpoints = endpoints(&[false, true]);
        }
        site
    }

    fn fail_visitors(&mut self, reason: &str) {
        self.visits.record_failure(Failure::of_reason(reason).expect("the proxy has this reason"));
    }

    /// Lets time pass, in which `web` answers its probes in this way. Returns the cause at the end.
    fn run(
        &mut self,
        seconds: u64,
        web: impl Fn(&Probe) -> Result<(), RouteCause>,
    ) -> Option<RouteCause> {
        self.run_all(seconds, |probe| if probe.target.port == 80 { web(probe) } else { Ok(()) });
        self.finding().map(|route| route.cause)
    }

    fn run_all(&mut self, seconds: u64, answer: impl Fn(&Probe) -> Result<(), RouteCause>) {
        for second in self.second..self.second + seconds {
            if second.is_multiple_of(ROUND.as_secs()) {
                for probe in self.watch.round(later(second), &self.table, |_| self.visits.clone()) {
                    let result = answer(&probe);
                    let wait =
                        if result == Err(Timeout) { probe.response_timeout.as_secs() } else { 0 };
                    self.requests.extend(probe.path);
                    self.probes.push((second + wait, probe, result));
                }
            }
            for (_, probe, result) in self.probes.iter().filter(|(due, ..)| *due <= second) {
                self.watch.probed(later(second), probe, *result);
            }
            self.probes.retain(|(due, ..)| *due > second);
            self.has_alarmed |= self.finding().is_some();
        }
        self.second += seconds;
    }

    fn finding(&self) -> Option<FailingRoute> {
        self.watch.failing()?.pop_first()
    }
}

fn behind_login(domain: &str) -> Route {
    let mut route = route(domain, "");
    Arc::make_mut(&mut route.spec.options).forward_auth = Some(Box::new(ForwardAuth {
        deployment: None,
        service: "login".into(),
        port: 9000,
        path: "/verify".to_owned(),
        copy_headers: Vec::new(),
        send_headers: Vec::new(),
        timeout: Millis::secs(5),
    }));
    route
}

fn virtual_host(mut route: Route) -> Arc<VirtualHost> {
    let protocol = UpstreamProtocol::Http;
    route.spec.target =
        Some(RouteTarget { service: "web".into(), port: 80, protocol, verify: false });
    Arc::new(VirtualHost {
        domain: route.spec.domain.clone(),
        owner: "shop".into(),
        tls: TlsMode::Off,
        certificate: None,
        routes: [Arc::new(route.with_auth_route())].into_iter().collect(),
    })
}

#[test]
fn each_cause_is_found_and_ends_without_a_visitor() {
    for cause in [Refused, Closed, Protocol, Timeout, Unreachable] {
        let mut site = Site::serving();
        assert_eq!(site.run(85, |_| Err(cause)), Some(cause));
        assert_eq!(site.run(55, |_| Ok(())), None, "{cause:?}");
    }
}

#[test]
fn a_dead_auth_service_is_named() {
    let mut site = Site::serving();
    site.run_all(85, |probe| if probe.target.port == 9000 { Err(Refused) } else { Ok(()) });
    let auth = site.finding().and_then(|route| route.auth);
    assert_eq!(auth, Some(("shop".into(), "login".into())));
}

#[test]
fn one_good_replica_makes_up_for_unreachable_ones_but_not_for_hanging_ones() {
    for (cause, found) in [(Unreachable, None), (Timeout, Some(Timeout))] {
        let answer = |probe: &Probe| if probe.endpoint.is_local { Ok(()) } else { Err(cause) };
        assert_eq!(Site::serving().run(120, answer), found);
    }
}

#[test]
fn many_failing_visitors_count_although_probes_succeed_until_they_leave() {
    let mut site = Site::serving();
    site.fail_visitors("upstream_timeout");
    assert_eq!(site.run(55, |_| Ok(())), Some(Timeout));
    site.visits = Visits::default();
    assert_eq!(site.run(35, |_| Ok(())), None);
}

#[test]
fn a_burst_or_a_minority_of_failures_is_no_alarm() {
    for (answers, seconds) in [(0, 30), (2, 300)] {
        let mut site = Site::serving();
        site.fail_visitors("upstream_timeout");
        site.visits.record_answers(answers);
        site.run(seconds, |_| Ok(()));
        site.visits = Visits::default();
        site.run(100, |_| Ok(()));
        assert!(!site.has_alarmed, "{seconds} s");
    }
}

#[test]
fn a_quiet_service_gets_two_requests_a_minute_and_a_busy_one_none() {
    let mut site = Site::new();
    let mut other_group = behind_login("c.test");
    Arc::make_mut(&mut other_group.spec.options).timeouts.response = Millis::secs(300);
    site.table.virtual_hosts.extend([virtual_host(other_group)]);
    site.run(301, |_| Ok(()));
    assert_eq!(site.requests.len(), 20, "ten for each service");
    site.visits.record_answers(1);
    site.run(300, |_| Ok(()));
    assert_eq!(site.requests.len(), 20);
}

#[test]
fn other_nodes_only_connect_until_that_fails() {
    let mut site = Site::on_other_node();
    site.run(301, |_| Ok(()));
    assert_eq!(site.requests, [""; 0]);
    assert_eq!(site.run(85, |_| Err(Unreachable)), Some(Unreachable));
}

#[test]
fn a_node_without_listeners_judges_only_the_services_that_it_asks() {
    for (mut site, found) in [(Site::new(), Some(Refused)), (Site::on_other_node(), None)] {
        site.watch.set_listening(false);
        assert_eq!(site.run(85, |_| Err(Refused)), found);
    }
}

#[test]
fn the_setting_leaves_only_connections_even_for_a_failing_route() {
    let mut site = Site::new();
    site.table.probe_mode = ProbeMode::Connections;
    assert_eq!(site.run(85, |_| Err(Refused)), Some(Refused));
    assert_eq!(site.requests, [""; 0]);
}

#[test]
fn a_probe_names_no_path_that_is_closed_to_a_visitor() {
    for (route, target) in [
        (route("a.test", ""), "/.well-known/jaco/probe"),
        (route("a.test", "/cron"), "*"),
        (guarded("a.test", ""), "*"),
        (behind_login("a.test"), "*"),
    ] {
        let mut site = Site::new();
        site.table.virtual_hosts = [virtual_host(route)].into_iter().collect();
        site.run(85, |_| Err(Closed));
        site.requests.dedup();
        assert_eq!(site.requests, [target]);
    }
}

#[test]
fn only_a_long_and_unwanted_lack_of_replicas_is_an_alarm() {
    for (wanted, seconds, alarms) in [(1, 35, false), (1, 50, true), (0, 300, false)] {
        let mut site = Site::serving();
        site.fail_visitors("no_upstream");
        site.scale("web", 0, wanted);
        site.run(seconds, |_| Ok(()));
        assert_eq!(site.has_alarmed, alarms, "{wanted} wanted for {seconds} s");
    }
}

#[test]
fn a_planned_absence_fails_only_from_the_end_of_its_hold() {
    for service in ["web", "login"] {
        let mut site = Site::serving();
        site.scale(service, 0, 1);
        let end = later(site.second + 30);
        site.watch.set_hold_ends([(("shop".into(), service.into()), end)].into());
        assert_eq!(site.run(65, |_| Ok(())), None, "{service}");
        assert_eq!(site.run(15, |_| Ok(())), Some(NoReplica), "{service}");
    }
}

#[test]
fn a_slow_first_start_is_an_alarm_only_with_visitors() {
    let mut site = Site::new();
    site.scale("web", 0, 1);
    assert_eq!(site.run(300, |_| Ok(())), None);
    site.fail_visitors("no_upstream");
    assert_eq!(site.run(50, |_| Ok(())), Some(NoReplica));
}

#[test]
fn timeouts_during_a_stall_of_the_proxy_do_not_count() {
    let mut site = Site::serving();
    site.run(40, |_| Err(Timeout));
    site.second += 60;
    site.run(60, |_| Ok(()));
    assert!(!site.has_alarmed);
}

#[test]
fn alternating_causes_do_not_change_the_report() {
    let mut site = Site::serving();
    site.run(85, |_| Err(Refused));
    for cause in [Closed, Refused].repeat(10) {
        assert_eq!(site.run(10, |_| Err(cause)), Some(Refused));
    }
    assert_eq!(site.run(45, |_| Err(Closed)), Some(Closed));
}

#[test]
fn a_new_proxy_withdraws_no_report_before_it_has_judged() {
    let mut site = Site::new();
    site.run(50, |_| Err(Refused));
    assert_eq!(site.watch.failing(), None);
    site.run(5, |_| Ok(()));
    assert_eq!(site.watch.failing(), Some([].into()));
}

#[test]
fn a_lone_visitor_who_keeps_giving_up_is_an_alarm_unless_others_are_served() {
    for (patience, tries, answers, alarms) in [
        (20, 4, 0, true),
        (55, 3, 0, true),
        (55, 2, 0, false),
        (100, 9, 0, false),
        (20, 9, 1, false),
    ] {
        let mut site = Site::serving();
        for _ in 0..tries {
            site.visits.record_abandoned();
            site.run(5, |_| Ok(()));
            site.visits = Visits::default();
            site.visits.record_answers(answers);
            site.run(patience - 5, |_| Ok(()));
        }
        assert_eq!(site.has_alarmed, alarms, "{tries} times for {patience} s");
        assert_eq!(site.run(75, |_| Ok(())), None);
    }
}
