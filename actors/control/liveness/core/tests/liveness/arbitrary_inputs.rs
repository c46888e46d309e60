//! Feeds arbitrary inputs in any order, and checks that nothing panics and no timer is in the past.

use crate::network::Rng;
use crate::single_core::{at, id, peers};
use jaco_kit_core::{Core, OpId};
use jaco_liveness_core::{Heartbeat, Input, LivenessCore, Settings};
use jaco_model::{ErrorCode, Fault};
use proptest::prelude::*;

fn any_heartbeat(rng: &mut Rng) -> Heartbeat {
    let suspects = 0..rng.below(4);
    Heartbeat {
        epoch: rng.below(3),
        impaired: rng.below(4) == 0,
        pausing: rng.below(8) == 0,
        suspects: suspects.map(|_| id(rng.index(12))).collect(),
        silent: [id(rng.index(12))].into(),
        applied_index: if rng.below(20) == 0 { u64::MAX } else { rng.below(9) },
        checkpoint: None,
        ..Heartbeat::default()
    }
}

fn any_input(rng: &mut Rng) -> Input {
    let op = OpId(rng.below(400));
    match rng.below(12) {
        0 => {
            let count = rng.index(10);
            let mut peers = peers(count, rng.index(8));
            for peer in &mut peers {
                peer.is_down = rng.below(3) == 0;
                peer.epoch = if rng.below(20) == 0 { u64::MAX } else { rng.below(5) };
            }
            if rng.below(4) == 0 {
                peers.reverse();
                peers.extend(peers.clone());
            }
            Input::Members(peers)
        }
        1 => Input::Leadership(rng.below(2) == 0),
        2 => Input::Applied(rng.below(u64::MAX)),
        3 if rng.below(5) == 0 => Input::Pausing,
        4 => Input::Proposed { op, result: Ok(()) },
        5 => Input::Proposed { op, result: Err(Fault::new(ErrorCode::NoLeader, "no")) },
        6 => Input::ProbeFailed { op },
        7 | 8 => {
            Input::ProbeSucceeded { op, from: id(rng.index(12)), heartbeat: any_heartbeat(rng) }
        }
        _ => Input::ProbeReceived { from: id(rng.index(12)), heartbeat: any_heartbeat(rng) },
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_input_breaks_the_core(seed in any::<u64>()) {
        let mut rng = Rng(seed);
        let mut core = LivenessCore::new(id(0), Settings::default(), seed);
        let mut now = rng.below(3) * 1_000_000;
        for _ in 0..400 {
            let input = any_input(&mut rng);
            core.step(at(now), input);
            core.check_invariants();
            now += [0, 1, rng.below(100), rng.below(4_000)][rng.index(4)];
            if core.deadline().is_some_and(|deadline| deadline.0 <= now) {
                core.wake(at(now));
                core.check_invariants();
            }
            let bounded = core.view().len() <= 9;
            prop_assert!(bounded);
        }
    }
}
