//! A lost leader and a lost follower, while the leader, the followers or all stall (invariant 370).

use jaco_sim::{Detail, STALL_SEEDS, replay, run};

#[test]
fn a_lost_host_is_replaced_although_the_others_keep_stalling() {
    let mut longest_ms = 0;
    for seed in STALL_SEEDS.take(18) {
        let outcome = run(seed, None, Detail::Hash);
        assert!(outcome.failure.is_none(), "{}", replay(seed, None));
        longest_ms = longest_ms.max(outcome.down_after_ms.unwrap());
    }
    assert!(longest_ms >= 10_000, "the stalls have delayed no declaration: {longest_ms} ms");
}
