//! For generated pairs of files and images: if the decision lists nothing, each path has its data
//! afterwards, with at least its backup and standby.
//!
//! The model here mounts as Docker does, and shares no code with the decision.

use crate::images;
use crate::world::World;
use jaco_api_core::Options;
use jaco_kit_core::hash::splitmix64;
use std::collections::BTreeMap;

const SEEDS: u64 = 60;
const EDITS_PER_SEED: usize = 15;
const NAMES: [&str; 3] = ["api", "db", "web"];
const IMAGES: [&str; 5] = ["app", "redis:7", "redis:8", "nested", "moved"];
const TARGETS: [&str; 3] = ["/data", "/data/db", "/srv"];
/// The empty one is an anonymous volume.
const SOURCES: [&str; 5] = ["data", "other", "/mnt/app", "/mnt/app/db", ""];

#[test]
fn an_empty_list_means_that_all_data_is_kept() {
    let mut n_silent = 0;
    let mut n_listed = 0;
    for seed in 1..=SEEDS {
        let mut dice = Dice(seed);
        let before = Project::default().edited(&mut dice, 14);
        let world = World::running(&before.yaml());
        for _ in 0..EDITS_PER_SEED {
            let n_edits = dice.pick([1, 1, 2, 3]);
            let after = before.edited(&mut dice, n_edits);
            // Files that join the data of two nodes are refused.
            let decision = world.try_decide(&world.compile(&after.yaml()), Options::default());
            if decision.is_ok_and(|decision| decision.data_changes().next().is_none()) {
                assert_eq!(
                    first_loss(&before, &after),
                    None,
                    "\n{}\n{}",
                    before.yaml(),
                    after.yaml()
                );
                n_silent += usize::from(after != before);
            } else {
                n_listed += 1;
            }
        }
    }
    assert!(n_silent > 100 && n_listed > 100, "{n_silent} silent, {n_listed} listed");
}

fn first_loss(before: &Project, after: &Project) -> Option<String> {
    for name in before.services.keys() {
        for path in TARGETS {
            let Some(files) = before.files_at(name, path) else { continue };
            let is_kept = if after.services.contains_key(name) {
                after.files_at(name, path).as_ref() == Some(&files)
            } else {
                after.services.keys().any(|other| after.mounts(other, &files))
            };
            let [old, new] = [before, after].map(|project| project.protection_of(&files));
            if !is_kept || new.backups < old.backups || (old.has_standby && !new.has_standby) {
                return Some(format!("{path} of {name}"));
            }
        }
    }
    None
}

#[derive(Clone, Default, PartialEq)]
struct Project {
    services: BTreeMap<&'static str, Service>,
    /// The one service with `x-jaco`.
    protected: &'static str,
    protection: Protection,
}

#[derive(Clone, PartialEq)]
struct Service {
    image: &'static str,
    /// The source of each target.
    mounts: BTreeMap<&'static str, &'static str>,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct Protection {
    backups: u32,
    has_standby: bool,
}

impl Project {
    fn edited(&self, dice: &mut Dice, n_edits: usize) -> Project {
        let mut project = self.clone();
        (0..n_edits).for_each(|_| project.edit(dice));
        project
    }

    fn edit(&mut self, dice: &mut Dice) {
        let mut name = dice.pick(NAMES);
        let new = Service { image: "app", mounts: BTreeMap::new() };
        let mut service = self.services.remove(name).unwrap_or(new);
        match dice.pick(["image", "mount", "mount", "unmount", "rename", "protect"]) {
            "image" => service.image = dice.pick(IMAGES),
            "mount" => _ = service.mounts.insert(dice.pick(TARGETS), dice.pick(SOURCES)),
            "unmount" => _ = service.mounts.remove(dice.pick(TARGETS)),
            "rename" => name = dice.pick(NAMES),
            _ => {
                self.protected = name;
                self.protection = Protection {
                    backups: dice.pick([0, 1, 20]),
                    has_standby: dice.pick([false, true]),
                };
            }
        }
        // A backup needs a mount.
        if name == self.protected && service.mounts.is_empty() {
            self.protection = Protection::default();
        }
        self.services.insert(name, service);
    }

    fn yaml(&self) -> String {
        let mut services = Vec::new();
        for (name, Service { image, mounts }) in &self.services {
            let mount =
                |(target, source)| format!("{source}:{target}").trim_start_matches(':').to_owned();
            let volumes = Vec::from_iter(mounts.iter().map(mount));
            let mut keys = Vec::new();
            if *name == self.protected && self.protection.backups > 0 {
                keys.push(format!(
                    "backup: {{to: offsite, keep: {{last: {}}}}}",
                    self.protection.backups
                ));
            }
            if *name == self.protected && self.protection.has_standby {
                keys.push("standby: manual".to_owned());
            }
            let keys = keys.join(", ");
            services.push(format!(
                "{name}: {{image: '{image}', volumes: {volumes:?}, x-jaco: {{{keys}}}}}"
            ));
        }
        services.join(", ")
    }

    /// Returns the directory of the host behind each target of a container, with a final slash.
    fn directories(&self, name: &str) -> BTreeMap<String, String> {
        let service = &self.services[name];
        let of_image = images::layout(service.image).unwrap().volumes;
        let anonymous = of_image.iter().map(|target| (target.trim_end_matches('/'), ""));
        let declared = service.mounts.iter().map(|(target, source)| (*target, *source));
        let directory = |(target, source): (&str, &str)| match source {
            "" => (format!("{target}/"), format!("({name} {target})/")),
            _ => (format!("{target}/"), format!("{source}/")),
        };
        anonymous.chain(declared).map(directory).collect()
    }

    fn files_at(&self, name: &str, path: &str) -> Option<String> {
        let path = format!("{path}/");
        let mut innermost_first = self.directories(name).into_iter().rev();
        innermost_first
            .find_map(|(target, directory)| Some(directory + path.strip_prefix(&target)?))
    }

    fn mounts(&self, name: &str, files: &str) -> bool {
        self.directories(name).values().any(|directory| files.starts_with(directory))
    }

    /// The protection covers all services that share data with the protected one, also indirectly.
    fn protection_of(&self, files: &str) -> Protection {
        let reaches =
            |one, other| self.directories(other).values().any(|own| self.mounts(one, own));
        let names = || self.services.keys().copied();
        let mut group = Vec::from_iter(names().filter(|name| *name == self.protected));
        for _ in NAMES {
            let is_linked = |name: &&'static str| {
                group.iter().any(|member| reaches(*member, *name) || reaches(*name, *member))
            };
            group = names().filter(is_linked).collect();
        }
        if group.iter().any(|name| self.mounts(name, files)) {
            self.protection
        } else {
            Protection::default()
        }
    }
}

struct Dice(u64);

impl Dice {
    fn pick<T: Copy, const N: usize>(&mut self, choices: [T; N]) -> T {
        choices[usize::from(splitmix64(&mut self.0).to_le_bytes()[0]) % N]
    }
}
