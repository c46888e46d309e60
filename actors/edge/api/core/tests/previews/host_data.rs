//! A host path that is mounted under the name of a file is what the nodes say it is.

use crate::actions;
use crate::world::{NODES, World, shop};
use jaco_api_core::{Compiled, Inventory, Need, Scenario, Undecided, host_data};
use jaco_model::access::Rights;
use jaco_model::command::DataReport;
use jaco_model::data::PathType::{self, Directory, File, Missing, Special};
use jaco_model::entity::{NodeStatus, Volatility};
use jaco_model::spec::BindContent::{self, CommonFile, Data};

const LINE: &str = "standby: manual, backup: {to: offsite}";
const PATH: &str = "/srv/site";

/// Returns a database, and a service that mounts [`PATH`], each with these keys.
fn site(db: &str, web: &str) -> String {
    format!(
        "db: {{image: app, volumes: ['data:/data'], x-jaco: {{{db}}}}}, \
         web: {{image: app, volumes: ['{PATH}:/var/www/example.com'], x-jaco: {{{web}}}}}"
    )
}

/// Compiles as an apply does, on nodes that have these `types` at [`PATH`].
fn compile(world: &World, keys: &str, services: &str, types: [PathType; 3]) -> Compiled {
    compile_as(&Rights::local(), world, keys, services, types)
}

fn compile_as(
    rights: &Rights,
    world: &World,
    keys: &str,
    services: &str,
    types: [PathType; 3],
) -> Compiled {
    let first = world.compile_for(keys, services, host_data::deployed(&world.state, &shop()));
    let mut facts = world.facts();
    loop {
        let need = match host_data::observed(&facts, rights, &first) {
            Ok(observed) => return world.compile_for(keys, services, observed.unwrap()),
            Err(Undecided::Needs(need)) => *need,
            Err(Undecided::Refused(fault)) => panic!("{fault}"),
        };
        let Need::Inventories(query) = need else { panic!("{need:?}") };
        let answers = query.nodes.iter().map(|node| {
            let position = NODES.iter().position(|name| *name == node.as_str()).unwrap();
            let path_types = [(PATH.to_owned(), types[position])].into();
            (node.clone(), Ok(Inventory { path_types, ..Inventory::default() }))
        });
        let answers = answers.collect();
        facts.inventories.insert(*query, answers);
    }
}

fn finding(world: &World, keys: &str, types: [PathType; 3]) -> Option<BindContent> {
    compile(world, keys, &site("", ""), types).spec.observed_binds().get(PATH).copied()
}

fn warnings(compiled: &Compiled) -> String {
    Vec::from_iter(compiled.warnings.iter().map(|warning| warning.message.as_str())).join("\n")
}

/// Returns a world whose `db` runs on `a`, and whose `web` runs on `host` and counts as stateless.
fn with_web_on(host: &str) -> World {
    let on = |host: &str| format!("constraints: ['node.hostname == {host}']");
    let mut world = World::running(&site(&on("a"), &on(host)));
    world.apply(&world.compile_with(LINE, &site("", "")));
    world
}

#[test]
fn the_nodes_decide_and_a_file_is_data_only_where_protection_is_asked_for() {
    let mut world = World::running("db: {image: app}");
    for (types, with_line, without) in [
        ([Missing, Directory, Missing], Some(Data), Some(Data)),
        ([Missing; 3], Some(Data), Some(Data)),
        ([File, Missing, Missing], Some(Data), None),
        ([File, Directory, Missing], Some(Data), None),
        ([File, File, Missing], Some(CommonFile), None),
        ([Special, Missing, Missing], Some(CommonFile), None),
    ] {
        assert_eq!(finding(&world, LINE, types), with_line, "{types:?}");
        assert_eq!(finding(&world, "", types), without, "{types:?}");
    }
    world.set_status("c", NodeStatus::Down);
    assert_eq!(finding(&world, LINE, [Missing; 3]), None);
    assert_eq!(finding(&world, LINE, [File, Missing, Missing]), Some(CommonFile));
}

#[test]
fn only_a_common_file_draws_a_warning_and_only_after_the_nodes_have_answered() {
    let world = World::running("db: {image: app}");
    let services = site("", "");
    let unasked = host_data::deployed(&world.state, &shop());
    assert_eq!(warnings(&world.compile_for(LINE, &services, unasked)), "");
    assert_eq!(warnings(&compile(&world, LINE, &services, [Directory; 3])), "");
    assert_eq!(warnings(&compile(&world, LINE, &services, [File, Missing, Missing])), "");
    let said = warnings(&compile(&world, LINE, &services, [File; 3]));
    assert!(said.contains("omits /var/www/example.com: each node may have its own"), "{said}");
}

#[test]
fn a_common_file_keeps_no_volume_out_of_the_standby() {
    let mut world = World::running("other: {image: app}");
    let services = format!("db: {{image: app, volumes: ['data:/data', '{PATH}:/etc/db.conf']}}");
    world.apply(&compile(&world, LINE, &services, [File; 3]).spec);
    let group = world.state.project_group(&shop()).unwrap();
    assert_eq!(Vec::from_iter(group.parts.iter().map(|(part, _)| &part.target)), ["/data"]);
    assert!(group.standby.is_some());
}

#[test]
fn the_own_keys_of_a_service_work_with_such_a_directory() {
    let world = World::running("db: {image: app}");
    assert_eq!(warnings(&compile(&world, "", &site("", LINE), [Directory; 3])), "");
}

#[test]
fn a_directory_beside_the_data_joins_it_without_a_new_container_and_stays() {
    let mut world = with_web_on("a");
    let spec = compile(&world, LINE, &site("", ""), [Directory, Missing, Missing]).spec;
    assert_eq!(actions(&world, &spec, &Scenario::default()), ["keep"; 2]);
    world.apply(&spec);
    assert!(world.state.is_project_member(&shop(), &"web".into()));

    world.set_status("a", NodeStatus::Down);
    assert_eq!(finding(&world, LINE, [Directory, File, Missing]), Some(Data));
}

#[test]
fn a_directory_on_another_node_stays_there_and_is_named() {
    let mut world = with_web_on("b");
    for _ in 0..2 {
        let compiled = compile(&world, LINE, &site("", ""), [Missing, Directory, Missing]);
        let said = warnings(&compiled);
        assert!(said.contains("no standby and is backed up alone"), "{said}");
        assert!(said.contains("/var/www/example.com of web is on b"), "{said}");
        assert_eq!(actions(&world, &compiled.spec, &Scenario::default()), ["keep"; 2]);
        world.apply(&compiled.spec);
        assert!(!world.state.is_project_member(&shop(), &"web".into()));
    }
}

#[test]
fn an_unchanged_apply_without_the_privileged_right_changes_nothing() {
    let mut world = with_web_on("a");
    let rights = Rights { privileged: false, ..Rights::local() };
    for _ in 0..2 {
        let spec = compile_as(&rights, &world, LINE, &site("", ""), [Directory; 3]).spec;
        assert_eq!(Some(&spec), world.state.live_spec(&shop()));
        world.apply(&compile(&world, LINE, &site("", ""), [Directory; 3]).spec);
    }
}

#[test]
fn a_file_that_becomes_read_only_is_still_there() {
    let web = |mode| format!("web: {{image: app, volumes: ['/srv/app.ini:/etc/app.ini{mode}']}}");
    assert_eq!(World::running(&web("")).data_changes(&web(":ro")), [""; 0]);
}

#[test]
fn a_redis_that_would_start_on_no_append_only_file_is_a_change_to_data() {
    let cache = |options| {
        format!("cache: {{image: app, volumes: ['data:/data'], command: redis-server {options}}}")
    };
    let mut world = World::running(&cache(""));
    assert_eq!(world.data_changes(&cache("--appendonly yes")), [""; 0]);

    let instance = world.state.instances.values().next().unwrap().clone();
    let report = DataReport::Examined {
        instance: instance.id.clone(),
        volatility: vec![Volatility::NoAppendOnlyFile],
        replaced_mounts: Vec::new(),
    };
    world.send(jaco_fixtures::data::report(&instance.node, report)).unwrap();
    assert_eq!(world.data_changes(&cache("--port 1")), [""; 0]);
    let changes = world.data_changes(&cache("--appendonly yes"));
    assert!(changes.concat().contains("cache starts empty"), "{changes:?}");
}
