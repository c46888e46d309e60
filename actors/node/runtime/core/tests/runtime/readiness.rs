//! A process is ready soon after it can serve and not before, because that releases held requests.

use crate::script::{Script, instance};
use jaco_model::entity::{InstanceState, InstanceStatus};

/// A node with one service, whose start limit is 60 s by default.
struct Site(Script);

impl Site {
    /// Applies the service. No port is open, and probes fail.
    fn with(service: &str) -> Site {
        let mut site = Site(Script::new());
        site.0.world.may_stop = true;
        site.run(&format!("engine up; service {service}; apply; listen; probes fail"));
        site
    }

    /// Has had an instance of the service `db` that listened on `ports`.
    fn after_stop(options: &str, ports: &str) -> Site {
        let mut site = Site::with(&format!("db {options}"));
        site.run(&format!("listen {ports}; place shop-db-0.g1; run 9"));
        assert!(site.is_ready("shop-db-0.g1"));
        site.run("retire shop-db-0.g1; run 20; listen");
        site
    }

    fn run(&mut self, commands: &str) {
        commands.split("; ").for_each(|command| self.0.run_command(command));
    }

    fn status(&self, id: &str) -> &InstanceStatus {
        &self.0.world.state.instances[&instance(id)].status
    }

    fn is_ready(&self, id: &str) -> bool {
        self.status(id).state == InstanceState::Running
    }

    fn count(&self, text: &str) -> usize {
        self.0.world.lines.iter().filter(|line| line.contains(text)).count()
    }
}

#[test]
fn a_port_that_nothing_else_serves_is_found_within_a_quarter_of_a_second() {
    for tenths in 10..30 {
        let mut site = Site::with("web published=80");
        site.run("place shop-web-0.g1");
        site.0.world.run(tenths * 100);
        site.run("listen 8080; run 0.25");
        assert!(site.is_ready("shop-web-0.g1"), "{tenths}");
    }
}

#[test]
fn a_rare_healthcheck_passes_within_a_third_of_a_second_of_being_able_to() {
    for tenths in 2..20 {
        let mut site = Site::with("worker health");
        site.run("listen 5432; place shop-worker-0.g1");
        site.0.world.run(tenths * 100);
        assert!(!site.is_ready("shop-worker-0.g1"));
        site.run("probes pass; run 0.33");
        assert!(site.is_ready("shop-worker-0.g1"), "{tenths}");
    }
}

#[test]
fn the_frequent_first_runs_of_a_healthcheck_report_no_failure_sooner() {
    // The start period of its healthcheck is over when it listens.
    let mut site = Site::with("worker health limit=600");
    site.run("place shop-worker-0.g1; run 310");
    site.run("listen 5432");
    while site.count("  probe ") == 0 && site.0.world.now < 320_000 {
        site.run("run 0.1");
    }
    site.run("run 1.5");
    assert!(site.count("  probe ") > 5);
    assert_eq!(site.status("shop-worker-0.g1").fault, None);
    site.run("run 3");
    assert!(site.status("shop-worker-0.g1").fault.is_some());
}

#[test]
fn a_slot_that_has_listened_is_ready_only_once_it_listens_again() {
    for (options, change) in [("", ""), ("published=80", ""), ("image=mariadb:11", "env=2")] {
        let mut site = Site::after_stop(options, "8080");
        site.run(&format!("service db {options} {change}; apply"));
        site.run("place shop-db-0.g2; run 9");
        assert!(!site.is_ready("shop-db-0.g2"), "{options}");
        site.run("listen 8080; run 1");
        assert!(site.is_ready("shop-db-0.g2"), "{options}");
    }
}

#[test]
fn a_port_that_stays_closed_fails_no_start() {
    let mut site = Site::after_stop("", "8080");
    site.run("place shop-db-0.g2; run 50");
    assert!(site.is_ready("shop-db-0.g2"));
    assert_eq!(site.status("shop-db-0.g2").restarts, 0);
}

#[test]
fn no_port_is_awaited_of_a_database_that_had_none_or_of_a_new_program() {
    for (options, ports) in [("image=mariadb:11", ""), ("", "8080")] {
        let mut site = Site::after_stop(options, ports);
        site.run(&format!("service db {options} env=2; apply"));
        site.run("place shop-db-0.g2; run 2");
        assert!(site.is_ready("shop-db-0.g2"), "{options}");
    }
}

#[test]
fn a_postgres_is_ready_only_once_it_has_started_and_is_then_left_alone() {
    for (ports, asked) in [("5432", ":5432"), ("5433", ":5433"), ("80 5432", ":5432")] {
        let mut site = Site::with("db image=postgres:18");
        site.run(&format!("listen {ports}; place shop-db-0.g1; run 3"));
        assert!(!site.is_ready("shop-db-0.g1"), "{ports}");
        site.run("probes pass; run 0.25");
        assert!(site.is_ready("shop-db-0.g1"), "{ports}");
        let n_pings = site.count("  ping ");
        assert_eq!(site.count(asked), n_pings);
        site.run("probes fail; run 9; daemon restart; run 9");
        assert!(site.is_ready("shop-db-0.g1"), "{ports}");
        assert_eq!(site.count("  ping "), n_pings);
    }
}

#[test]
fn a_postgres_that_never_accepts_a_login_gets_ready_without_a_restart() {
    let mut site = Site::with("db image=postgres:18");
    site.run("listen 5432; place shop-db-0.g1; run 46");
    assert!(site.is_ready("shop-db-0.g1"));
    site.run("run 60");
    let status = site.status("shop-db-0.g1");
    assert_eq!((status.state, status.restarts, &status.fault), (InstanceState::Running, 0, &None));
}

#[test]
fn neither_a_postgres_with_a_check_nor_another_program_is_asked() {
    for options in ["image=postgres:18 health", "image=postgres:18 probe", "image=pgbouncer:1"] {
        let mut site = Site::with(&format!("db {options}"));
        site.run("listen 5432; place shop-db-0.g1; run 9");
        assert_eq!(site.count("  ping "), 0, "{options}");
    }
}
