//! Tests of applies and rollbacks that give PostgreSQL another major version than its data has.

use crate::world::{World, answer, shop};
use jaco_api_core::{
    Compiled, Decision, Facts, Need, Options, Request, Requester, Undecided, decide, rollback,
};
use jaco_endpoints::view::RollbackRequest;
use jaco_fixtures::data::report;
use jaco_model::command::{Command, DataChange, DataReport};
use jaco_model::data::ImageLayout;
use jaco_model::entity::{DataChoice, Documents, Role};
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::Major;
use jaco_postgres::upgrade::survey::{Server, Survey};
use std::sync::Arc;

const OLD: &str = "db: {image: 'postgres:13', volumes: ['data:/var/lib/postgresql/data']}";
const NEW: &str = "db: {image: 'postgres:18', volumes: ['data:/var/lib/postgresql']}";

/// The number of a retired copy, a directory in it, and the version there.
type StoredVersion = (Option<u32>, &'static str, u32);

/// A cluster, and what its node would answer about PostgreSQL.
struct Site {
    world: World,
    data: Result<Vec<StoredVersion>, Fault>,
    server: Server,
}

/// Any image has the layout of the official one with its tag.
fn layout(reference: &str) -> ImageLayout {
    let major = reference.rsplit(':').next().unwrap();
    let (volume, pgdata) = match major {
        "18" | "19" => ("/var/lib/postgresql", format!("/var/lib/postgresql/{major}/docker")),
        _ => ("/var/lib/postgresql/data", "/var/lib/postgresql/data".to_owned()),
    };
    let postgres_major = Some(major.to_owned());
    ImageLayout {
        volumes: [volume.to_owned()].into(),
        pgdata: Some(pgdata),
        postgres_major,
        c_library: None,
    }
}

impl Site {
    fn running(services: &str) -> Site {
        let server = Server { size: 1_000_000_000, ..Server::default() };
        Site { world: World::running(services), data: Ok(vec![(None, "", 13)]), server }
    }

    fn gather<T>(&self, decide: impl Fn(&Facts) -> Result<T, Undecided>) -> Result<T, Fault> {
        let mut facts = self.world.facts();
        loop {
            match decide(&facts) {
                Ok(decision) => return Ok(decision),
                Err(Undecided::Refused(fault)) => return Err(fault),
                Err(Undecided::Needs(need)) => self.answer(*need, &mut facts),
            }
        }
    }

    fn answer(&self, need: Need, facts: &mut Facts) {
        match need {
            Need::Layouts(queries) => {
                for query in queries {
                    let layout = layout(&query.image.pin.reference);
                    facts.layouts.insert(query, Ok(layout));
                }
            }
            Need::Versions(queries) => {
                for query in queries {
                    let place = (query.copy, query.directory.below.as_str());
                    let version = self.data.clone().map(|data| {
                        let found = data.iter().find(|(copy, below, _)| (*copy, *below) == place);
                        found.map(|(_, _, major)| Major::new(*major))
                    });
                    facts.versions.insert(query, version);
                }
            }
            Need::Survey(query) => {
                let survey = Survey { server: self.server.clone(), ..Survey::default() };
                facts.surveys.insert(*query, Ok(survey));
            }
            other => answer(other, facts),
        }
    }

    /// Fails with the first objection too.
    fn apply(&self, services: &str, options: Options) -> Result<Decision, Fault> {
        let compiled = Compiled::new(self.world.compile(services), Documents::default());
        let request =
            Request { requester: Requester::local(), compiled, project: Arc::default(), options };
        let decision = self.gather(|facts| decide(&request, facts))?;
        decision.objections.check().map(|()| decision)
    }

    fn decide_rollback(&self, request: &RollbackRequest) -> Result<rollback::Decision, Fault> {
        self.gather(|facts| rollback::decide(&Requester::local(), &shop(), request, facts))
    }

    fn roll_back(&self, restore_data: bool, accept_switch: bool) -> Result<Command, Fault> {
        let request = RollbackRequest { restore_data, accept_switch, ..RollbackRequest::default() };
        let decision = self.decide_rollback(&request)?;
        assert_eq!(decision.warnings, []);
        decision.objections.check().map(|()| Command::Rollback(decision.command))
    }

    fn upgraded() -> Site {
        let mut site = Site::running(OLD);
        let command = site.apply(NEW, accepted()).unwrap().command;
        let world = &mut site.world;
        world.send(Command::Apply(Box::new(command))).unwrap();
        let open = world.state.open_operations().next().unwrap().clone();
        let filled = DataReport::Filled { operation: open.id, anonymous: Vec::new() };
        for step in [filled, DataReport::Upgraded { operation: open.id }] {
            world.send(report(&open.node, step)).unwrap();
            world.settle();
        }
        for copy in world.state.volume_copies.clone().values() {
            let marked = DataReport::Marked { copy: copy.key.clone(), role: copy.role };
            world.send(report(&open.node, marked)).unwrap();
        }
        world.settle();
        site.data = Ok(vec![(None, "18/docker", 18), (Some(0), "", 13)]);
        site
    }
}

fn accepted() -> Options {
    Options { upgrade_data: true, accept_switch: true, ..Options::default() }
}

fn hint(fault: &Fault) -> &str {
    fault.detail("hint").unwrap()
}

#[test]
fn a_stock_image_is_refused_and_offers_the_flag() {
    let site = Site::running(OLD);
    for next in [NEW.to_owned(), OLD.replace("postgres:13", "postgis/postgis:17")] {
        let refusal = site.apply(&next, Options::default()).unwrap_err();
        assert!(
            refusal.message.ends_with("but its data is of 13, so it would not start"),
            "{next}"
        );
        assert_eq!(DataChoice::offered_by(&refusal), [DataChoice::UpgradeData]);
    }
}

#[test]
fn a_data_directory_outside_the_volume_is_refused_with_the_corrected_line() {
    let unchanged_mount = OLD.replace("13", "18");
    for options in [Options::default(), accepted()] {
        let refusal = Site::running(OLD).apply(&unchanged_mount, options).unwrap_err();
        assert!(
            hint(&refusal).starts_with("mount it as `data:/var/lib/postgresql`"),
            "{refusal:?}"
        );
    }
    let anonymous =
        Site::running("db: {image: 'postgres:13', volumes: [/var/lib/postgresql/data]}");
    let refusal = anonymous.apply("db: {image: 'postgres:18'}", accepted()).unwrap_err();
    assert!(hint(&refusal).contains("`PGDATA: /var/lib/postgresql/data`"), "{refusal:?}");
}

#[test]
fn whatever_has_worked_is_not_refused() {
    let mut site = Site::running(OLD);
    let next = OLD.replace("13", "17");
    for (services, has_notice) in [
        (next.replace("postgres:17", "pgautoupgrade/pgautoupgrade:17"), true),
        (next.replace("postgres:17", "acme/postgres:17"), true),
        (next.replace("db: {", "db: {entrypoint: [/upgrade.sh], "), true),
        (next.replace("db: {", "db: {environment: {PGDATA: /var/lib/postgresql/data/17}, "), true),
        (next.replace("'data:", "'other:"), false),
    ] {
        let decision = site.apply(&services, Options::default()).unwrap();
        let mut messages = decision.warnings.iter().map(|warning| &warning.message);
        assert_eq!(messages.any(|text| text.contains("--upgrade-data")), has_notice, "{services}");
    }
    for data in [Ok(Vec::new()), Ok(vec![(None, "", 17)])] {
        site.data = data;
        let decision = site.apply(&next, accepted()).unwrap();
        assert_eq!(decision.command.upgrade, None);
        let mut messages = decision.warnings.iter().map(|warning| &warning.message);
        assert!(messages.any(|text| text.starts_with("--upgrade-data converts nothing")));
    }
}

#[test]
fn data_that_cannot_be_read_is_not_taken_for_absent() {
    let mut site = Site::running(OLD);
    site.data = Err(Fault::new(ErrorCode::NodeUnreachable, "a is down"));
    let warnings = site.apply(NEW, Options::default()).unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.message.ends_with("a is down")));
    for options in [accepted(), Options { is_unattended: true, ..Options::default() }] {
        assert_eq!(site.apply(NEW, options).unwrap_err().code, ErrorCode::NodeUnreachable);
    }
}

#[test]
fn the_question_has_the_downtime_and_the_upgrade_leaves_no_data_behind() {
    let mut site = Site::running(OLD);
    site.server.is_archiving = true;
    let question = site.apply(NEW, Options { accept_switch: false, ..accepted() }).unwrap_err();
    assert!(question.asks_to_accept_switch() && question.message.ends_with("a fresh archive"));
    assert!(
        question.message.starts_with("shop/db stops for about 1m40s while 954 MiB"),
        "{question}"
    );

    let decision = site.apply(NEW, accepted()).unwrap();
    assert_eq!(decision.data_changes().count(), 0);
    assert_eq!(decision.command.upgrade.unwrap().new.below, "18/docker");

    site.server.closed_databases = vec!["archive".to_owned()];
    assert!(site.apply(NEW, accepted()).unwrap_err().message.ends_with(": archive"));
}

#[test]
fn the_question_says_what_the_estimate_means_for_visitors() {
    let routed = |services: &str| {
        let route = "x-jaco: {routes: [{domain: shop.example.com, port: 80}]}";
        services.replace("volumes:", &format!("{route}, volumes:"))
    };
    let site = Site::running(&routed(OLD));
    let options = Options { accept_switch: false, ..accepted() };
    assert_eq!(
        site.apply(&routed(NEW), options).unwrap_err().visitors(),
        Some(
            "Visitors of shop.example.com wait for 30 s, and then get errors for about 70 s. \
             Running requests can be cut after 5 s."
        )
    );
}

#[test]
fn a_downgrade_is_refused_with_and_without_the_flag() {
    let site = Site::upgraded();
    for options in [Options::default(), accepted()] {
        assert!(hint(&site.apply(OLD, options).unwrap_err()).contains("--restore-data"));
    }
}

#[test]
fn a_rollback_across_an_upgrade_takes_the_data_back_only_on_request() {
    let site = Site::upgraded();
    assert!(hint(&site.roll_back(false, false).unwrap_err()).starts_with("--restore-data"));
    assert!(site.roll_back(true, false).unwrap_err().asks_to_accept_switch());
    let Command::Rollback(command) = site.roll_back(true, true).unwrap() else { unreachable!() };
    assert_eq!(command.restore_data.unwrap().copy.number, 0);
}

#[test]
fn without_the_old_copy_a_backup_leads_back() {
    let mut site = Site::upgraded();
    let mut copies = site.world.state.volume_copies.values();
    let retired = copies.find(|copy| copy.role == Role::Retired).unwrap().key.clone();
    site.world.send(jaco_fixtures::data::change(DataChange::RemoveCopy(retired))).unwrap();
    assert!(hint(&site.roll_back(true, true).unwrap_err()).contains("jaco volume restore shop/db"));

    site.data = Ok(vec![(None, "", 13)]);
    let Command::Rollback(command) = site.roll_back(false, false).unwrap() else { unreachable!() };
    assert_eq!(command.restore_data, None);

    // 18 may have made data of its own beside the restored one, and that is left behind.
    site.data = Ok(vec![(None, "", 13), (None, "18/docker", 18)]);
    let decision = site.decide_rollback(&RollbackRequest::default()).unwrap();
    assert!(decision.objections.check().is_ok() && decision.command.restore_data.is_none());
    assert!(decision.warnings[0].message.starts_with("db starts without the data"));
}
