//! The ports of routes decide whether a new instance takes over.

use crate::fixture;
use crate::script::{Script, instance};
use jaco_model::command::Command;
use jaco_model::entity::{InstanceState, InstanceStatus};
use jaco_model::{ErrorCode, Fault};

/// A node with the service `web`, whose start limit is 20 s.
struct Site(Script);

impl Site {
    fn serving(options: &str, ports: &[u16], listeners: &str) -> Site {
        let mut site = Site(Script::new());
        site.run("node up; engine up");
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
        let service = fixture::service(&format!("web limit=20 restart=no {options}"));
        let Command::Apply(mut request) = fixture::apply(&[service]) else { panic!("no apply") };
        request.spec.routes = jaco_fixtures::routes_to_ports("web", ports);
        self.0.world.write(Command::Apply(request));
    }

    fn listen(&mut self, listeners: &str) {
        let listeners = listeners.split_whitespace().map(|text| text.parse().expect("an address"));
        self.0.world.listeners = listeners.collect();
    }

    fn update(&mut self, options: &str, ports: &[u16], listeners: &str) {
        self.apply(&format!("{options} env=2"), ports);
        self.listen(listeners);
        self.run("place shop-web-0.g2; run 15");
    }

    fn status(&self, generation: u32) -> &InstanceStatus {
        &self.0.world.state.instances[&instance(&format!("shop-web-0.g{generation}"))].status
    }

    fn failure(&mut self) -> Fault {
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
fn a_changed_route_is_tried_on_the_running_instance_and_outlasts_the_daemon() {
    let mut site = Site::serving("probe", &[80], "0.0.0.0:80");
    site.apply("probe", &[81]);
    site.run("run 9");
    let found = site.status(1).route_ports.clone().unwrap();
    assert!(
        found.is_overdue && found.open.contains(&80) && found.closed.contains(&81),
        "{found:?}"
    );
    site.run("daemon restart; run 9");
    assert_eq!(site.status(1).route_ports, Some(found));
    assert_eq!(site.status(1).state, InstanceState::Running);
}
