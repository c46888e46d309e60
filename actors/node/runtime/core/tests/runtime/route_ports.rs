//! The ports of routes decide whether a new instance takes over.

use crate::fixture;
use crate::script::{Script, instance};
use jaco_model::command::Command;
use jaco_model::entity::{InstanceState, InstanceStatus};
use jaco_model::{ErrorCode, Fault};
use std::sync::Arc;

/// A node with the service `web`, whose start limit is 20 s.
struct Site(Script);

impl Site {
    fn serving(options: &str, ports: &[u16], listeners: &str) -> Site {
        let mut site = Site(Script::new());
        site.run("engine up");
        site.apply(options, ports);
        site.listen(listeners);
        site.run("place shop-web-0.g1; run 9");
        assert_eq!(site.status(1).state, InstanceState::Running);
        site
    }

    fn run(&mut self, commands: &str) {
        commands.split("; ").for_each(|command| self.0.run_command(command));
    }

    fn apply(&mut self, options: &str, ports: &[u16]) {
        let services = format!("web limit=20 restart=no {options}");
        let services = Vec::from_iter(services.split("; ").map(fixture::service));
        let Command::Apply(mut request) = fixture::apply(&services) else { panic!("no apply") };
        request.spec.routes = jaco_fixtures::routes_to_ports("web", ports).into();
        self.0.world.write(Command::Apply(request));
    }

    fn listen(&mut self, listeners: &str) {
        let listeners = listeners.split_whitespace().map(|text| text.parse().expect("an address"));
        self.0.world.listeners = listeners.collect();
    }

    fn update(&mut self, options: &str, ports: &[u16], listeners: &str) {
        self.apply(&format!("env=2 {options}"), ports);
        self.listen(listeners);
        self.run("place shop-web-0.g2; run 15");
    }

    fn status(&self, generation: u32) -> &InstanceStatus {
        &self.0.world.state.instances[&instance(&format!("shop-web-0.g{generation}"))].status
    }

    fn failure(&mut self) -> Fault {
        self.0.world.may_stop = true;
        self.run("run 20");
        assert!(!self.status(2).was_ready(), "{:#?}", self.0.world.lines);
        self.status(2).fault.clone().expect("a fault")
    }
}

#[test]
fn an_unreachable_update_never_gets_ready_and_names_its_listeners() {
    for check in ["probe", ""] {
        for listener in ["127.0.0.1:80", "[::1]:80", "[::]:80", "0.0.0.0:3000", ""] {
            let mut site = Site::serving(check, &[80], "0.0.0.0:80");
            site.update(check, &[80], listener);
            let fault = site.failure();
            let named = if listener.is_empty() { "no TCP port" } else { listener };
            assert_eq!((fault.code, fault.route_ports()), (ErrorCode::StartTimeout, Some("80")));
            assert!(fault.message.ends_with(named), "{fault}");
        }
    }
}

#[test]
fn a_port_that_opens_late_is_waited_for() {
    let mut site = Site::serving("probe", &[80], "0.0.0.0:80");
    site.update("probe", &[80], "");
    assert_eq!((site.status(2).state, &site.status(2).fault), (InstanceState::Starting, &None));
    site.listen("0.0.0.0:80");
    site.run("run 4");
    assert_eq!(site.status(2).state, InstanceState::Running);
}

#[test]
fn only_the_routes_that_were_served_count() {
    let mut site = Site::serving("probe", &[80, 81, 82, 9], "0.0.0.0:80 0.0.0.0:81 0.0.0.0:82");
    site.update("probe", &[80, 81, 83, 9], "0.0.0.0:80 0.0.0.0:82");
    assert_eq!(site.failure().route_ports(), Some("81, 83"));

    let mut site = Site::serving("probe", &[80], "127.0.0.1:80");
    site.update("probe", &[80], "127.0.0.1:80");
    assert_eq!(site.status(2).state, InstanceState::Running);
}

#[test]
fn a_stopped_predecessor_counts_and_a_replica_with_data_is_left_running() {
    let mut site = Site::serving("probe volume=data", &[80], "0.0.0.0:80");
    site.run("retire shop-web-0.g1; run 60");
    site.update("probe volume=data", &[80], "");
    let fault = site.failure();
    assert!(fault.detail("hint").unwrap().contains("visitors get 503"), "{fault:?}");
    site.listen("0.0.0.0:80");
    site.run("run 9");
    assert_eq!((site.status(2).state, site.status(2).restarts), (InstanceState::Running, 0));
}

#[test]
fn the_error_of_a_late_port_names_the_key_that_gives_it_time() {
    for options in ["probe", "probe volume=data"] {
        let mut site = Site::serving(options, &[80], "0.0.0.0:80");
        site.run("retire shop-web-0.g1; run 60");
        site.update(options, &[80], "");
        let fault = site.failure();
        assert!(fault.detail("hint").unwrap().contains("`start_limit`"), "{fault:?}");
    }
}

#[test]
fn a_changed_route_is_tried_on_the_running_instance_and_outlasts_the_daemon() {
    let mut site = Site::serving("probe", &[80, 9], "0.0.0.0:80");
    site.apply("probe", &[81, 9]);
    site.run("run 2");
    let found = site.status(1).route_ports.clone().unwrap();
    assert!(
        found.is_overdue && found.open.contains(&80) && found.closed.contains(&81),
        "{found:?}"
    );
    site.run("daemon restart; run 9");
    assert_eq!(site.status(1).route_ports, Some(found));
    assert_eq!(site.status(1).state, InstanceState::Running);
}

#[test]
fn the_first_route_of_an_old_instance_is_not_judged_by_one_failed_connection() {
    let mut site = Site::serving("probe", &[], "[::]:80");
    site.run("run 30");
    site.apply("probe", &[80]);
    for (command, is_overdue) in [("run 2", false), ("run 9", true)] {
        site.run(command);
        assert_eq!(site.status(1).route_ports.as_ref().unwrap().is_overdue, is_overdue);
    }
}

#[test]
fn the_default_limit_is_longer_while_the_program_listens_nowhere() {
    for (listener, seconds, state) in [
        ("0.0.0.0:80", 9, InstanceState::Running),
        ("127.0.0.1:80", 40, InstanceState::Failed),
        ("", 150, InstanceState::Failed),
    ] {
        let mut site = Site::serving("limit=60", &[80], "0.0.0.0:80");
        site.update("limit=60", &[80], "");
        site.run("run 180");
        assert_eq!((site.status(2).state, &site.status(2).fault), (InstanceState::Starting, &None));
        site.0.world.may_stop = state == InstanceState::Failed;
        site.listen(listener);
        site.run(&format!("run {seconds}"));
        assert_eq!(site.status(2).state, state, "{listener}");
    }
}

#[test]
fn the_listeners_are_reported_during_the_wait_for_the_ports_of_siblings() {
    let mut site = Site::serving("limit=60", &[80], "0.0.0.0:80");
    site.run("listen 80; run 9; listen");
    assert_eq!(site.status(1).listening, [80]);
    site.update("limit=60", &[80], "127.0.0.1:80");
    let found = site.status(2).route_ports.as_ref().unwrap();
    assert_eq!(found.listeners, Some(vec!["127.0.0.1:80".parse().unwrap()]));
}

#[test]
fn a_port_that_a_sidecar_may_open_is_not_required() {
    let services = "probe; app shares=web";
    let mut site = Site::serving(services, &[80], "0.0.0.0:80");
    site.update(services, &[80], "");
    assert_eq!(site.status(2).state, InstanceState::Running);
}

#[test]
fn a_port_that_only_the_active_replica_opens_is_not_required() {
    let mut site = Site::serving("probe", &[80], "0.0.0.0:80");
    site.listen("");
    site.run("place shop-web-1.g1; run 30");
    site.update("probe", &[80], "");
    assert_eq!(site.status(2).state, InstanceState::Running);
}

#[test]
fn a_replica_with_a_closed_port_stays_ready_through_an_upgrade_and_a_restart() {
    let mut site = Site(Script::new());
    site.apply("probe", &[80]);
    site.run("engine up; place shop-web-0.g1; run 9");
    let before = site.status(1).clone();
    assert_eq!(before.state, InstanceState::Running);
    // A status from before feature level 8 has no ports.
    let stored = site.0.world.state.instances.get_mut(&instance("shop-web-0.g1")).unwrap();
    Arc::make_mut(stored).status.route_ports = None;
    site.run("daemon restart; run 30; daemon restart; run 30");
    assert!(site.status(1).route_ports.as_ref().unwrap().is_overdue);
    assert_eq!(site.status(1).history, before.history);
}
