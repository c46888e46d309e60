//! Generates projects from the forms of mounts that Compose allows, and edits them as their users do.

use std::fs;

use anyhow::{Context, Result};
use jaco_it::{Cluster, Node, Random, Run};
use serde_json::{Value, json};

use super::markers::Mount;
use super::{CLIENT, HEIR, HOME};

/// The same program with and without a `VOLUME`, each also under the name of a mirror.
const IMAGES: [&str; 2] = ["plain", "with-volume"];
const IMAGE_VOLUME: &str = "/image";
const MIRROR: &str = "mirror/";

/// Only [`Project::deploy_new_image`] uses the second.
const VERSIONS: [&str; 2] = ["1", "2"];

/// Names that look like a directory, like a file, and like either.
const NAMES: [&str; 6] = ["data", "example.com", "app.db", "Caddyfile", "conf.d", "v1.2"];

const SERVICES: [&str; 3] = ["db", "web", "worker"];

pub(crate) fn import_images(c: &Cluster) -> Result<()> {
    let files = [("probe".to_owned(), fs::read(c.probe())?)];
    for (image, volumes) in IMAGES.into_iter().zip([json!({}), json!({ IMAGE_VOLUME: {} })]) {
        for version in VERSIONS {
            // The label gives each version a digest of its own.
            let labels = json!({ "version": version });
            let config = json!({ "Entrypoint": ["/probe"], "Volumes": volumes, "Labels": labels });
            let tag = format!("{image}:{version}");
            c.lab().import_image_everywhere(&files, &config, &tag)?;
            for node in c.nodes() {
                node.host().run_docker(&["tag", &tag, &format!("{MIRROR}{tag}")])?;
            }
        }
    }
    Ok(())
}

/// The keys of a project, and the place of its compose file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setting {
    /// It has a standby and a target, and is applied from another host than that of its files.
    Protected,
    /// It has no key of JACO, and its directory has the files that it mounts.
    Plain,
    /// Like `Plain`, but those files are outside its directory.
    PlainWithOutsideFiles,
}

/// A deployed project.
pub(crate) struct Project {
    pub(crate) name: String,
    setting: Setting,
    compose: Value,
    /// The sources that its services mount, which a later mount may share or lie in.
    sources: Vec<Source>,
    history: Vec<String>,
}

/// The left side of a mount.
#[derive(Clone)]
enum Source {
    Volume(String),
    Directory(String),
    File(String),
}

impl Project {
    /// Applies a new project, and then up to three edits and rollbacks.
    pub(crate) fn deploy(
        c: &Cluster,
        seed: u64,
        setting: Setting,
        random: &mut Random,
    ) -> Result<Project> {
        let name = format!("p{seed:03}");
        let mut compose = json!({ "name": name, "services": {}, "volumes": {} });
        if setting == Setting::Protected {
            compose["x-jaco"] = json!({ "standby": "manual", "backup": { "to": "offsite" } });
        }
        let mut project =
            Project { name, setting, compose, sources: Vec::new(), history: Vec::new() };
        for service in &SERVICES[..2 + index(random, 2)] {
            project.compose["services"][service] = json!({
                "image": format!("{}:1", pick(random, &IMAGES)),
                "pull_policy": "never",
                "stop_grace_period": "1s",
                "deploy": { "update_config": jaco_it::quick_update() },
                "volumes": [],
            });
            for _ in 0..random.below(3) {
                project.add_mount(c, service, random)?;
            }
        }
        project.apply(c, &[])?.exits(0).with_context(|| project.describe())?;
        for _ in 0..random.below(4) {
            project.edit(c, random)?;
        }
        Ok(project)
    }

    pub(crate) fn describe(&self) -> String {
        format!("{}: {}", self.name, self.history.join("\n  then "))
    }

    /// Gives one service the next version of its image.
    pub(crate) fn deploy_new_image(&mut self, c: &Cluster, random: &mut Random) -> Result<Run> {
        let image = &mut self.compose["services"][pick(random, &SERVICES[..2])]["image"];
        let (name, _) = image.as_str().and_then(|tag| tag.split_once(':')).context("no tag")?;
        *image = json!(format!("{name}:{}", VERSIONS[1]));
        self.apply(c, &[])?.exits(0)
    }

    /// Returns true if the compose file or the image of its service has a mount at that target.
    pub(crate) fn declares(&self, mount: &Mount) -> bool {
        let service = &self.compose["services"][&mount.service];
        let has_volume = service["image"].as_str().is_some_and(|image| image.contains(IMAGES[1]));
        let mut mounts =
            service["volumes"].as_array().into_iter().flatten().filter_map(Value::as_str);
        (has_volume && mount.target == IMAGE_VOLUME)
            || mounts.any(|text| text.rsplit(':').next() == Some(mount.target.as_str()))
    }

    /// Gives the service of a mount an anonymous volume at its target, from the next apply on.
    pub(crate) fn declare_anonymous(&mut self, mount: &Mount) {
        self.push_mount(&mount.service, &mount.target);
    }

    /// Writes the compose file and applies it, without checking the exit code.
    pub(crate) fn apply(&mut self, c: &Cluster, flags: &[&str]) -> Result<Run> {
        let client = self.client(c);
        let directory = match self.setting {
            Setting::Plain => format!("/srv/{}", self.name),
            Setting::Protected | Setting::PlainWithOutsideFiles => {
                format!("/srv/checkouts/{}", self.name)
            }
        };
        let on_machine = client.host().path(&directory);
        fs::create_dir_all(&on_machine)?;
        fs::write(on_machine.join("compose.yaml"), format!("{:#}\n", self.compose))?;
        self.history.push(self.compose["services"].to_string());
        client.jaco(&[&["--yes", "apply", directory.as_str()], flags].concat())
    }

    fn client<'a>(&self, c: &'a Cluster) -> &'a Node {
        c.node(if self.setting == Setting::Protected { CLIENT } else { HOME })
    }

    fn edit(&mut self, c: &Cluster, random: &mut Random) -> Result<()> {
        let before = self.compose.clone();
        let service = pick(random, &SERVICES[..2]);
        let own = &mut self.compose["services"][service];
        match random.below(6) {
            0 | 1 => {
                let image = own["image"].as_str().unwrap_or_default().to_owned();
                let renamed = image.strip_prefix(MIRROR).map(str::to_owned);
                own["image"] = json!(renamed.unwrap_or(format!("{MIRROR}{image}")));
            }
            2 => own["image"] = json!(format!("{}:1", pick(random, &IMAGES))),
            3 => own["environment"] = json!({ "EDIT": self.history.len().to_string() }),
            4 => drop(own["volumes"].as_array_mut().and_then(Vec::pop)),
            _ => self.add_mount(c, service, random)?,
        }
        if self.apply(c, &[])?.code != Some(0) {
            self.history.push("a refusal".to_owned());
            self.compose = before;
        } else if random.below(3) == 0 && self.compose != before {
            let rolled_back = self.client(c).jaco(&["--yes", "rollback", &self.name])?.exits(0);
            self.history.push(format!("a rollback, with success: {}", rolled_back.is_ok()));
        }
        Ok(())
    }

    fn add_mount(&mut self, c: &Cluster, service: &str, random: &mut Random) -> Result<()> {
        let number = self.sources.len() + self.history.len() * 10 + index(random, 10) * 100;
        let own = format!("/srv/{}/{number}-{}", self.name, pick(random, &NAMES));
        let earlier = self.sources.get(index(random, self.sources.len() + 1)).cloned();
        let source = match (random.below(9), earlier) {
            (0, _) => None,
            (1, Some(shared)) => Some(shared),
            (2, Some(Source::Directory(outer))) => {
                Some(Source::Directory(format!("{outer}/in.{number}")))
            }
            (3 | 4, _) => Some(Source::Directory(own)),
            (5 | 6, _) => Some(Source::File(own)),
            _ => Some(Source::Volume(format!("v{number}"))),
        };
        let mut mount = format!("/mnt{number}/{}", pick(random, &NAMES));
        if let Some(source) = source {
            mount = format!("{}:{mount}", self.create(c, &source, random)?);
            self.sources.push(source);
        }
        self.push_mount(service, &mount);
        Ok(())
    }

    fn push_mount(&mut self, service: &str, mount: &str) {
        if let Some(mounts) = self.compose["services"][service]["volumes"].as_array_mut() {
            mounts.push(json!(mount));
        }
    }

    /// Prepares a source as its user would, and returns its text in the compose file.
    fn create(&mut self, c: &Cluster, source: &Source, random: &mut Random) -> Result<String> {
        let home = c.node(HOME).host();
        match source {
            Source::Volume(key) => {
                self.compose["volumes"][key] = json!({});
                Ok(key.clone())
            }
            Source::Directory(path) => {
                fs::create_dir_all(home.path(path))?;
                fs::write(home.path(path).join("index.html"), "hello")?;
                Ok(path.clone())
            }
            Source::File(path) => {
                // Some files are a configuration that was installed on two hosts.
                let is_on_both = random.below(3) == 0 && self.setting == Setting::Protected;
                let hosts: &[usize] = if is_on_both { &[HOME, HEIR] } else { &[HOME] };
                for node in hosts {
                    let host = c.node(*node).host();
                    fs::create_dir_all(host.path(format!("/srv/{}", self.name)))?;
                    fs::write(host.path(path), "installed")?;
                }
                Ok(path.clone())
            }
        }
    }
}

fn index(random: &mut Random, end: usize) -> usize {
    usize::try_from(random.below(end as u64)).unwrap_or_default()
}

fn pick<'a>(random: &mut Random, choices: &[&'a str]) -> &'a str {
    choices[index(random, choices.len())]
}
