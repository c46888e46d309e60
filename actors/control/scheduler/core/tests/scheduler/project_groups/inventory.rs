//! The mounts that the nodes report are compared with the standby, whatever the plan says.

use super::{SITE, Site, key, project};
use crate::world::{data, shop, standbys};
use jaco_fixtures::data as fixtures;
use jaco_model::command::{Command, DataReport, InstanceReport};
use jaco_model::entity::{Instance, Volatility, WritableMount};
use jaco_model::lease::DataLease;
use jaco_queries::unprotected_data;
use jaco_scheduler::survey;
use jaco_state::{AutoObstacle, NoLease};

impl Site {
    fn instance(&self, service: &str) -> Instance {
        let mut instances = self.world.state.instances_of_service(&(shop(), service.into()));
        Instance::clone(instances.next().unwrap())
    }

    /// Reports the inventory of a service: the engine's name or the host path at each target.
    fn report_mounts(&mut self, service: &str, mounts: &[(&str, &str)]) {
        let Instance { id, node, status, .. } = self.instance(service);
        let mount = |(target, source): &(&str, &str)| WritableMount {
            target: (*target).to_owned(),
            source: (*source).to_owned(),
        };
        let report = InstanceReport {
            container_id: status.container_id.clone(),
            data_lease: status.data_lease.map(DataLease::claim),
            mounts: mounts.iter().map(mount).collect(),
            ..jaco_fixtures::instance_report(id, status.state, status.since)
        };
        let command = Command::Report { node, instances: vec![report], volumes: Vec::new() };
        self.world.send(command).unwrap();
    }

    fn report_findings(
        &mut self,
        service: &str,
        volatility: Vec<Volatility>,
        replaced_mounts: Vec<String>,
    ) {
        let Instance { id, node, .. } = self.instance(service);
        let report = DataReport::Examined { instance: id, volatility, replaced_mounts };
        self.world.send(fixtures::report(&node, report)).unwrap();
    }

    fn target_of(&self, service: &str) -> String {
        let spec = self.world.state.live_spec(&shop()).unwrap();
        spec.services[service].container.mounts[0].target.clone()
    }

    fn gaps(&self) -> Vec<String> {
        let gaps = unprotected_data(&self.world.state, &shop());
        gaps.iter().map(|gap| gap.warning().message).collect()
    }

    fn summary(&self) -> String {
        survey(&self.world.state).remove(&shop()).unwrap().summary
    }
}

/// Returns a site whose `db` has a volume that no plan knows of.
fn with_unplanned_volume() -> Site {
    let mut site = Site::started(project(SITE));
    site.run(standbys::run, "leases");
    let target = site.target_of("db");
    site.report_mounts("db", &[(&target, "jaco_shop_data"), ("/unplanned", "0123abcd")]);
    site
}

#[test]
fn a_mount_that_the_standby_has_is_no_gap_under_any_number_of_its_copy() {
    let mut site = Site::started(project(SITE));
    let target = site.target_of("db");
    for name in ["jaco_shop_data", "jaco_shop_data.c12"] {
        site.report_mounts("db", &[(&target, name), ("/etc/resolv.conf", "/var/lib/jaco/resolv")]);
        assert_eq!(site.gaps(), [""; 0]);
        assert!(site.world.state.why_no_auto_failover(&site.group()).is_none());
    }
    site.report_mounts("db", &[(&target, "another_volume")]);
    assert_eq!(site.gaps(), [format!("no standby has {target} of db")]);
}

#[test]
fn the_verdict_names_a_mount_that_the_standby_lacks() {
    let site = with_unplanned_volume();
    assert_eq!(site.gaps(), ["no standby has /unplanned of db"]);
    let summary = site.summary();
    assert!(summary.starts_with("Does not survive"), "{summary}");
    assert!(summary.contains("lacks /unplanned of db"), "{summary}");
}

#[test]
fn only_a_user_who_names_the_copy_starts_a_service_without_its_data() {
    let mut site = with_unplanned_volume();
    let (host, heir) = (site.host(), site.standby_host());
    let obstacle = site.world.state.auto_obstacle(&site.group());
    assert_eq!(obstacle, Some(AutoObstacle::Unleased(NoLease::IncompleteStandby)));

    site.world.set_alive(&host, false);
    site.wait(3_600);
    assert_eq!(site.host(), host);
    let refusal = site.world.state.check_standby_promotion(&site.group()).unwrap_err();
    assert_eq!(refusal.message, format!("the standby of {} lacks /unplanned of db", key()));
    assert!(
        refusal.detail("hint").unwrap().contains("`jaco promote shop/ --copy 1`"),
        "{refusal:?}"
    );

    assert_eq!(site.run(data::run, &format!("promote @project 1 {heir}")), "");
    site.wait(60);
    site.wait(60);
    assert_eq!(site.host(), heir);
}

#[test]
fn data_that_an_obstacle_keeps_out_is_named_but_not_that_which_the_user_keeps_out() {
    for is_by_user in [true, false] {
        let mut spec = project("apart volume=own; db volume=data");
        if !is_by_user {
            spec.project_data.as_mut().unwrap().kept_out.clear();
        }
        let mut site = Site::started(spec);
        let target = site.target_of("apart");
        site.report_mounts("apart", &[(&target, "jaco_shop_own")]);
        let gaps = site.gaps();
        assert_eq!(gaps.is_empty(), is_by_user, "{gaps:?}");
        assert!(gaps.iter().all(|gap| gap.contains("of apart, because that service stays out")));
    }
}

#[test]
fn the_verdict_names_what_a_program_keeps_off_its_disk() {
    let mut site = Site::started(project(SITE));
    site.run(standbys::run, "leases");
    site.report_findings("db", vec![Volatility::NoAppendOnlyFile, Volatility::FsyncOff], vec![]);
    // The next report of the container's state leaves the finding.
    site.report_mounts("db", &[]);

    let verdict = survey(&site.world.state).remove(&shop()).unwrap();
    assert!(verdict.survives && verdict.risks_commits, "{verdict:?}");
    assert!(verdict.summary.ends_with("the writes of db since its last snapshot"), "{verdict:?}");
    assert_eq!(verdict.hint.unwrap(), "`jaco doctor` has a remedy for each");
}

#[test]
fn a_replaced_mount_is_a_gap_although_the_standby_has_its_path() {
    let mut site = Site::started(project(SITE));
    let target = site.target_of("db");
    site.report_findings("db", Vec::new(), vec![target.clone()]);
    site.report_mounts("db", &[(&target, "jaco_shop_data")]);
    let gaps = site.gaps().concat();
    assert!(gaps.contains(&format!("{target} of db, because it has been replaced")), "{gaps}");

    site.report_findings("db", Vec::new(), Vec::new());
    assert_eq!(site.gaps(), [""; 0]);
}
