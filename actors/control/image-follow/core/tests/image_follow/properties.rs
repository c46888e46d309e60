//! The rules that hold for any order of pushes, commands and failures.

use crate::script::run;
use crate::world::World;
use jaco_state::State;
use proptest::prelude::*;
use std::collections::BTreeSet;

const SET_UP: [&str; 4] = [
    "service shop db r.test/db backup",
    "service shop web r.test/app every=1m needs=db",
    "apply shop",
    "wait 30 s",
];

const COMMANDS: [&str; 20] = [
    "push r.test/app v2",
    "push r.test/app v3",
    "push r.test/app bad",
    "fail r.test/app network",
    "delay r.test/app",
    "release r.test/app",
    "backup succeeds",
    "backup succeeds",
    "backup fails",
    "apply shop",
    "rollback shop",
    "stop shop web",
    "start shop",
    "pause shop",
    "resume shop",
    "elect",
    "lose 2",
    "wait 2 s",
    "wait 1 m",
    "wait 6 m",
];

const HEALING: [&str; 9] = [
    "push r.test/app last",
    "release r.test/app",
    "backup succeeds",
    "wait 5 m",
    "resume shop",
    "wait 1 m",
    "backup succeeds",
    "wait 1 m",
    "backup succeeds",
];

/// The facts that allow an update, as the commands and the output give them.
#[derive(Default)]
struct Observer {
    is_paused: bool,
    has_backup: bool,
    running: String,
    rolled_back: BTreeSet<String>,
}

impl Observer {
    fn see(&mut self, command: &str, lines: &[String]) {
        self.is_paused |= command == "pause shop";
        if command == "resume shop" {
            self.is_paused = false;
        }
        for line in lines {
            self.has_backup |= line.ends_with("is backed up");
            let Some((deed, digest)) = line.split_once(" web=") else { continue };
            if deed.contains("follow:shop") {
                assert!(self.has_backup && !self.is_paused, "{line}");
                assert!(!self.rolled_back.contains(digest), "{line}");
            } else if deed.contains("system") || command == "rollback shop" {
                self.rolled_back.insert(self.running.clone());
            }
            self.rolled_back.remove(digest);
            self.running = digest.to_owned();
            self.has_backup = false;
        }
    }
}

proptest! {
    #[test]
    fn each_update_has_its_backup_and_undoes_no_rollback_and_the_last_push_runs(
        commands in prop::collection::vec(prop::sample::select(&COMMANDS[..]), 0..50),
    ) {
        let mut world = World::new();
        let mut observer = Observer::default();
        for command in SET_UP.into_iter().chain(commands).chain(HEALING) {
            run(&mut world, command);
            observer.see(command, &std::mem::take(&mut world.lines));
        }
        prop_assert_eq!(observer.running, "last");
        world.state.check().unwrap();
        let restored = State::from_sections(&world.state.to_sections()).unwrap();
        prop_assert_eq!(restored.image_follows, world.state.image_follows);
    }
}
