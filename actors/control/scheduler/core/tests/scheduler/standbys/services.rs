//! Tests of the written files and the jobs of a group whose standby is promoted.

use super::Cluster;
use jaco_fixtures::data::{self as fixtures, group_key};
use jaco_model::WallMs;
use jaco_model::command::{Command, DataChange, DataReport};
use jaco_model::entity::{Instance, InstanceState};
use std::time::Duration;

impl Cluster {
    pub(crate) fn write_file(&mut self) {
        let file = &self.spec.services["db"].container.files[0];
        let volumes = vec![jaco_fixtures::written_file(&self.spec.name, file)];
        let node = self.world.node_id("a");
        self.world.send(Command::Report { node, instances: Vec::new(), volumes }).unwrap();
    }

    pub(crate) fn newest_instance(&self, service: &str) -> &Instance {
        let instances = self.world.state.instances.values();
        let own = instances.filter(|instance| instance.service.as_str() == service);
        own.max_by_key(|instance| instance.id.generation).unwrap()
    }

    fn complete(&mut self, job: &str) {
        let instance = self.newest_instance(job).id.clone();
        self.world.report(&instance, InstanceState::Completed, None, 0);
        self.wait(60);
    }
}

#[test]
fn a_written_file_does_not_hold_up_a_promotion() {
    let mut cluster = Cluster::protected("db volume=data file=1 standby=auto");
    cluster.write_file();
    cluster.lose("a");
    cluster.wait(121);
    cluster.assert_serves_on("b");
}

#[test]
fn a_written_file_that_another_service_uses_is_not_given_up() {
    let mut cluster = Cluster::protected("db volume=data file=1 standby=auto; web file=1");
    cluster.write_file();
    cluster.lose("a");
    cluster.wait(600);
    assert!(cluster.standby("list").contains("cannot leave a: the standby lacks"));
    assert!(cluster.standby("promote db").contains("cannot leave a: the standby lacks"));
}

#[test]
fn a_job_runs_again_if_the_standby_lacks_its_work_unless_the_user_skips_it() {
    for job in ["seed job volume=data", "seed job after=db"] {
        for (has_work, skips_jobs, runs_again) in
            [(true, false, false), (false, false, true), (false, true, false)]
        {
            let mut cluster = Cluster::protected(&format!("db volume=data standby=manual; {job}"));
            let before = WallMs(cluster.world.clock().wall.0);
            cluster.world.advance(Duration::from_secs(1));
            cluster.complete("seed");
            let after = WallMs(cluster.world.clock().wall.0);
            let completed = cluster.newest_instance("seed").id.clone();
            cluster.lose("a");

            let group = group_key("shop", "db", 0);
            let promote = DataChange::PromoteStandby { group, skips_jobs };
            cluster.world.send(fixtures::change(promote)).unwrap();
            let data_as_of = if has_work { after } else { before };
            let settled = DataReport::Settled {
                operation: 1,
                data_as_of,
                wal_as_of: None,
                fingerprint: None,
                silence: None,
                anonymous: Vec::new(),
            };
            cluster.world.send(fixtures::report(&cluster.world.node_id("b"), settled)).unwrap();
            cluster.wait(60);

            assert_eq!(cluster.primary(), "b");
            let mut instances = cluster.world.state.instances_of(&completed.replica);
            let is_repeated = instances.any(|instance| instance.id != completed);
            assert_eq!(is_repeated, runs_again, "{job}: {has_work}, {skips_jobs}");
        }
    }
}

#[test]
fn auto_repeats_a_job_that_was_at_work_and_not_one_that_was_done() {
    for is_done in [false, true] {
        let mut cluster = Cluster::protected("db volume=data standby=auto; seed job volume=data");
        let first = cluster.newest_instance("seed").id.clone();
        if is_done {
            cluster.complete("seed");
        }
        cluster.lose("a");
        cluster.wait(121);
        assert_eq!(cluster.primary(), "b");
        let mut instances = cluster.world.state.instances_of(&first.replica);
        assert_eq!(instances.any(|instance| instance.id != first), !is_done);
    }
}
