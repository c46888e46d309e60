//! The members follow from what the nodes have, and not from the names of images and paths.
//!
//! In the harness, each image whose name begins with `volume` declares one.

use super::{Site, project};
use crate::world::{World, moves, shop};
use jaco_fixtures::{apply_request, rollback_request};
use jaco_model::command::Command;
use jaco_model::entity::InstanceState;
use jaco_model::spec::{BindContent, DeploymentSpec};
use jaco_model::{InstanceId, level};

fn with_image(image: &str) -> DeploymentSpec {
    project(&format!("db image={image}; web volume=uploads"))
}

impl Site {
    fn at_level(level: u32, spec: DeploymentSpec) -> Site {
        let mut site = Site { world: World::at_level(3, None, level) };
        site.roll_out(spec);
        site
    }

    /// Gives the image of `db` another name, which keeps its digest and so its container.
    fn rename_image(&mut self) {
        let mut request = apply_request(with_image("volume-of-a-mirror"));
        request.images = self.world.state.current(&shop()).unwrap().images.clone();
        self.world.send(Command::Apply(Box::new(request))).unwrap();
        self.wait(60);
    }

    fn roll_back(&mut self) {
        let rollback = rollback_request("shop");
        self.world.send(Command::Rollback(rollback)).unwrap();
    }

    fn has_member(&self, service: &str) -> bool {
        self.world.state.is_project_member(&shop(), &service.into())
    }

    fn instances(&self, service: &str) -> Vec<InstanceId> {
        let instances = self.world.state.instances_of_service(&(shop(), service.into()));
        instances.map(|instance| instance.id.clone()).collect()
    }
}

#[test]
fn an_image_that_gets_another_name_keeps_its_volumes_in_the_group() {
    let mut site = Site::started(with_image("volume"));
    let before = site.instances("db");
    site.rename_image();
    assert_eq!(site.instances("db"), before);
    assert!(site.has_member("db"));
}

#[test]
fn a_rollback_before_the_old_container_stops_keeps_its_volumes_in_the_group() {
    let mut site = Site::started(with_image("volume"));
    let before = site.instances("db");
    site.world.apply(with_image("plain")).unwrap();
    assert!(site.has_member("db"));
    site.roll_back();
    site.wait(60);
    assert_eq!(site.instances("db"), before);
    assert!(site.has_member("db"));
}

#[test]
fn a_service_leaves_the_group_once_it_runs_without_volumes() {
    let mut site = Site::started(with_image("volume"));
    site.roll_out(with_image("plain"));
    assert!(!site.has_member("db"));
    site.roll_back();
    site.wait(0);
    site.wait(60);
    assert!(site.has_member("db"));
    assert_eq!(site.hosts_of(&["db"]), [site.host()]);
}

/// Returns a site whose `db` has dropped out of the group, by the rules of the earlier level.
fn with_forgotten_volumes() -> Site {
    let mut site = Site::at_level(level::FLOOR - 1, with_image("volume"));
    site.rename_image();
    assert!(!site.has_member("db"));
    site
}

/// The node of `db` then finds that the stored status lacks the volumes, and reports them.
fn raise_level(site: &mut Site) {
    site.world.send(Command::raise_level(level::FLOOR)).unwrap();
    let db = site.instances("db").remove(0);
    site.world.report(&db, InstanceState::Running, None, 0);
}

#[test]
fn volumes_that_an_earlier_level_has_forgotten_return_without_a_new_container() {
    let mut site = with_forgotten_volumes();
    let placed = site.world.placed();
    raise_level(&mut site);
    site.wait(0);
    site.wait(600);
    assert!(site.has_member("db"));
    assert_eq!(site.world.placed(), placed);
}

#[test]
fn forgotten_volumes_stay_where_they_are_if_the_group_has_left_them() {
    let mut site = with_forgotten_volumes();
    let to = site.standby_host();
    assert_eq!(site.run(moves::run, &format!("@project to {to}")), "");
    site.wait(0);
    let placed = site.world.placed();
    raise_level(&mut site);
    site.wait(0);
    site.wait(600);
    assert_eq!(site.world.placed(), placed);
    let verdict = jaco_scheduler::survey(&site.world.state).remove(&shop()).unwrap();
    assert!(verdict.summary.ends_with("but without the data of db"), "{verdict:?}");

    let refusal = site.world.apply(with_image("volume")).unwrap_err();
    assert!(refusal.detail("hint").unwrap().starts_with("`jaco move shop/ --to"), "{refusal}");
}

/// Returns a project whose `web` mounts a directory under a name with an extension.
fn with_site(is_observed: bool) -> DeploymentSpec {
    let mut spec = project("web bind=/srv/site target=/var/www/example.com");
    if is_observed {
        let directories = [("/srv/site".to_owned(), BindContent::Data)].into();
        for service in spec.services.values_mut() {
            assert!(service.container.mounts[0].observe(&directories));
        }
    }
    spec
}

#[test]
fn a_running_service_joins_with_its_directory_where_it_is() {
    for busy in ["a", "b", "c"] {
        let mut site = Site { world: World::new(3) };
        site.world.change_node(busy, |node| node.schedulable = false);
        site.roll_out(with_site(false));
        site.world.change_node(busy, |node| node.schedulable = true);
        let placed = site.world.placed();
        assert!(!site.has_member("web"));

        site.roll_out(with_site(true));
        assert_eq!(site.world.placed(), placed);
        assert_eq!(site.hosts_of(&["web"]), [site.host()]);
        assert_ne!(site.standby_host(), site.host());
    }
}

#[test]
fn a_rollback_does_not_take_a_directory_for_a_file_again() {
    let mut site = Site::started(with_site(false));
    site.roll_out(DeploymentSpec { history: Some(5), ..with_site(true) });
    site.roll_back();
    site.wait(60);
    assert!(site.has_member("web"));
}
