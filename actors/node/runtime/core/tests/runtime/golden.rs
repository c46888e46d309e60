//! Golden scripts: `tests/testdata/*.txt` holds commands, `----`, and the core's effects.
//! `UPDATE_GOLDEN=1` rewrites the outputs. `script.rs` has the commands.

use crate::fixture;
use crate::script::{Script, instance};
use crate::world::World;
use jaco_fixtures::golden;
use jaco_model::NodeId;
use jaco_model::entity::{MeshFacts, MeshKind};
use jaco_runtime_core::Input;
use std::collections::BTreeSet;

#[test]
fn scripts_give_the_expected_effects() {
    golden::check_scripts("tests/testdata", Script::play);
}

#[test]
fn a_guest_is_probed_at_the_address_of_its_host() {
    let output = Script::play(
        "service app probe shares=side\nservice side shares=vpn\nservice vpn\napply\nengine up\n\
         place shop-vpn-0.g1 shop-side-0.g1 shop-app-0.g1\nrun 9\ndaemon restart\nrun 9",
    );
    let addresses = output.lines().filter_map(|line| Some(line.split_once("  probe ")?.1));
    assert_eq!(addresses.collect::<BTreeSet<_>>(), ["10.80.32.2"].into(), "{output}");
}

#[test]
fn a_container_without_a_network_is_not_probed_on_the_hosts_loopback() {
    let output =
        Script::play("service app probe offline\napply\nengine up\nplace shop-app-0.g1\nrun 9");
    assert!(output.contains("  probe") && !output.contains("127.0.0.1"), "{output}");
}

/// The driver deletes a container's files last, and its successor has files of the same names.
#[test]
fn a_container_is_recreated_only_after_its_removal_has_finished() {
    let output = Script::play(
        "service web\napply\nengine up\nplace shop-web-0.g1\nrun 9\n\
         squat 10.80.32.3\nfail late-remove 1\nplace shop-web-1.g1\nrun 9",
    );
    let last = |effect| {
        let line = output.lines().rev().find_map(|line| line.split_once(effect));
        line.unwrap().0.trim().parse::<f64>().unwrap()
    };
    assert!(last("  create ") > last("  remove ") + 1.0, "{output}");
}

#[test]
fn many_slow_replicas_do_not_hold_up_another_service() {
    let many: String = (0..20).map(|index| format!(" shop-big-{index}.g1")).collect();
    for (slow, creates) in [("slow-pull 20", 1), ("slow-create 16", 17)] {
        let output = Script::play(&format!(
            "service big\nservice small\napply\nengine up\nfail {slow}\nplace{many}\nrun 1\n\
             place shop-small-0.g1\nrun 9"
        ));
        assert_eq!(output.matches("  create ").count(), creates, "{output}");
        assert_eq!(output.matches("  start ").count(), 1, "{output}");
    }
}

#[test]
fn an_argument_that_the_engine_quotes_is_not_reported() {
    let mut script = Script::new();
    let mut web = fixture::service("web");
    // The fake engine fails a start with these words.
    let argument = "no such file";
    web.container.command = Some(vec![format!("serve {argument}")]);
    script.world.write(fixture::apply(&[web]));
    let text = "engine up\nfail start 9\nplace shop-web-0.g1\nrun 0.5";
    text.lines().for_each(|line| script.run_command(line));
    let status = &script.world.state.instances[&instance("shop-web-0.g1")].status;
    let reported = format!("{:?}", status.fault);
    assert!(reported.contains("***") && !reported.contains(argument), "{reported}");
}

#[test]
fn at_most_four_images_are_pulled_at_once() {
    let each =
        |text: &str| (0..6).map(|index| text.replace('N', &index.to_string())).collect::<String>();
    let services = each("service sN\n");
    let instances = each(" shop-sN-0.g1");
    let script = format!("{services}apply\nengine up\nfail slow-pull 6\nplace{instances}\nrun 9");
    let output = Script::play(&script);
    assert_eq!(output.matches("  pull ").count(), 4, "{output}");
}

#[test]
fn a_first_start_waits_until_its_data_is_recorded() {
    for data in ["volume=pg", "folder=/srv/pg", "anonymous"] {
        let cut_off = format!(
            "node joins\nservice db {data}\napply\nengine up\nrun 1\nfail propose 99\n\
             place shop-db-0.g1\nrun 20\ndaemon restart\nrun 20"
        );
        let output = Script::play(&cut_off);
        assert!(output.contains("  create ") && !output.contains("  start "), "{output}");
        let output = Script::play(&format!("{cut_off}\nfail propose 0\nrun 20"));
        assert!(output.contains("  start "), "{output}");
    }
}

#[test]
fn a_finished_job_on_a_retired_copy_reports_no_volume() {
    let mut script = Script::new();
    let text = "service job job volume=pg\napply\nengine up\n\
                copy jaco_shop_pg 1 primary\nplace shop-job-0.g1\nrun 2\nexit shop-job-0.g1 0\nrun 2";
    text.lines().for_each(|line| script.run_command(line));
    // A restore takes the volume to another node.
    assert_eq!(std::mem::take(&mut script.world.state.volumes).len(), 1);
    let text = "copy jaco_shop_pg 1 retired\ndaemon restart\nrun 9";
    text.lines().for_each(|line| script.run_command(line));
    assert!(script.world.state.volumes.is_empty(), "{:#?}", script.world.lines);
}

#[test]
fn nothing_starts_in_a_directory_that_is_about_to_be_renamed() {
    let waiting = "service web folder=/srv/pg\napply\nengine up\n\
                   copy /srv/pg 0 retired unmarked\nplace shop-web-0.g1\nrun 9";
    assert!(!Script::play(waiting).contains("  create "));
    assert!(
        Script::play(&format!("{waiting}\ncopy /srv/pg 0 retired\nrun 9")).contains("  start ")
    );
}

#[test]
fn a_job_with_one_attempt_starts_at_most_once_whenever_it_is_interrupted() {
    let interruptions = [
        "daemon restart",
        "engine dies\nengine up",
        "engine dies\ndaemon restart\nengine up",
        "engine down\nexit shop-job-0.g1 0\nrun 70\nengine up",
        "exit shop-job-0.g1 1\ndaemon restart",
        "engine dies\nprune\ndaemon restart\nengine up",
    ];
    for interruption in interruptions {
        for ms in (0..200).step_by(5) {
            let mut script = Script::new();
            let text = format!(
                "service job job restart=no\napply\nengine up\nplace shop-job-0.g1\n\
                 run 0.{ms:03}\n{interruption}\nrun 99\nexit shop-job-0.g1 0\nrun 99"
            );
            text.lines().for_each(|line| script.run_command(line));
            let World { engine, state, lines, .. } = &script.world;
            let status = &state.instances[&instance("shop-job-0.g1")].status;
            assert!(engine.starts <= 1 && status.state.has_ended(), "{text}\n{lines:#?}");
        }
    }
}

#[test]
fn a_run_that_ends_unobserved_has_its_own_end_and_an_honest_reason() {
    for (before, after, reason) in [
        ("engine down", "daemon restart", None),
        ("engine down", "daemon restart\ncut shop-db.run1.g1", Some("input may have been cut")),
        ("engine killed", "run 1", Some("not known whether it finished")),
    ] {
        let mut script = Script::new();
        let text = format!(
            "service db\napply\nengine up\nstart db command attached\n\
             client shop-db.run1.g1 waits\nrun 2\n{before}\nexit shop-db.run1.g1 0"
        );
        text.lines().for_each(|line| script.run_command(line));
        let end = fixture::START + script.world.now;
        for container in script.world.engine.containers.values_mut() {
            container.facts.finished_at_ms = Some(end);
        }
        format!("run 1\n{after}\nengine up\nrun 2")
            .lines()
            .for_each(|line| script.run_command(line));
        let run = script.world.state.runs.values().next().expect("a run");
        assert_eq!(run.finished_at.map(|at| at.0), Some(end), "{run:?}");
        match reason {
            Some(end) => {
                assert!(run.fault.as_ref().is_some_and(|fault| fault.message.ends_with(end)))
            }
            None => assert_eq!(run.fault, None),
        }
    }
}

#[test]
fn a_run_has_neither_the_name_nor_the_anonymous_volumes_of_its_service() {
    let mut script = Script::new();
    let text = "service web anonymous published=80\napply\nengine up\nstart web command\nrun 1";
    text.lines().for_each(|line| script.run_command(line));
    let plan = script.world.engine.last_plan.expect("a container");
    assert_eq!(plan.endpoints[0].aliases, ["shop-web.run1"]);
    assert_eq!(plan.labels["jaco.run"], "shop-web.run1");
    assert_eq!(plan.spec.services[&plan.service].container.command, Some(vec!["dump".to_owned()]));
    assert!(!plan.keeps_anonymous_volumes && plan.publish.is_empty());
}

#[test]
fn only_the_first_mesh_facts_are_reported_without_back_off() {
    let mut script = Script::new();
    script.run_command("engine up");
    let mut reported_mtu = |mtu| {
        let world = &mut script.world;
        let public_key = format!("{}=", "A".repeat(43));
        world.run(30);
        world.deliver(Input::Mesh(MeshFacts { public_key, port: 1, kind: MeshKind::Kernel, mtu }));
        world.run(30);
        world.state.nodes[&NodeId::from(fixture::NODE)].facts.mesh.as_ref().map(|mesh| mesh.mtu)
    };
    assert_eq!([reported_mtu(1_420), reported_mtu(1_400)], [Some(1_420); 2]);
}
