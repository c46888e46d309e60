//! The problem and the explanations for a broken path.

use crate::why;
use crate::world::World;
use jaco_model::entity::{NodePaths, PathTraffic};

#[test]
fn a_path_that_loses_large_packets_is_explained_by_its_mtu() {
    let mut world = World::new();
    world.run("sees n1 mesh n2 small_only");
    for question in ["node n1", "path shop-web-0 shop-db-0:5432"] {
        let answer = why(&world, question);
        assert!(answer.contains("mesh_small_only: small packets pass from n1 to n2"), "{answer}");
        assert!(answer.contains("fix: raise the MTU"), "{answer}");
    }
}

#[test]
fn a_broken_path_is_one_problem_and_both_ends_name_it() {
    let mut world = World::new();
    for (host, peer) in [("n1", "n2"), ("n2", "n1")] {
        let peer = world.state.nodes.values().find(|node| node.name.as_str() == peer);
        let peer = peer.unwrap().id.clone();
        world.change(host, |node| {
            node.paths.broken.insert((peer, PathTraffic::Mesh));
            node.paths.is_avoided = host == "n1";
        });
    }
    let mut open = Vec::new();
    let listed = world.problems(&mut open);
    let expected = "PathBroken n1: the path between n1 and n2 is broken for containers; traffic and \
                    replicas without data avoid n1\n";
    assert!(listed.starts_with(expected) && listed.contains("51820/udp"), "{listed}");
    assert_eq!(listed.matches("PathBroken").count(), 1, "{listed}");
    for (question, is_broken) in
        [("node n1", true), ("node n2", true), ("shop", true), ("node n3", false)]
    {
        let answer = why(&world, question);
        assert_eq!(answer.contains("- paths [state] path_broken"), is_broken, "{answer}");
    }

    for host in ["n1", "n2"] {
        world.change(host, |node| node.paths = NodePaths::default());
    }
    let listed = world.problems(&mut open);
    assert!(listed.contains("was PathBroken: n1 has no broken path any more"), "{listed}");
}
