//! Finds the name that loading would give a project, whatever is wrong elsewhere in its files.

use super::files::{FileKind, Files};
use super::locate::locate;
use super::merge::{drop_resets, merge};
use super::name::{self, NameChoice};
use super::session::Session;
use super::{LoadOptions, variables};
use crate::node::{FileId, Node};
use crate::problem::Problems;
use crate::yaml;
use std::io;
use std::path::{Path, PathBuf};

/// The identity of a project.
#[derive(Clone, Debug)]
pub struct Identity {
    pub name: NameChoice,
    /// Absolute directory of the first compose file.
    pub directory: PathBuf,
    /// The services that the compose files define themselves, without those of `include`.
    pub services: Vec<String>,
}

/// Identifies the project that [`super::load()`] would load. It fails only if there is none, or if
/// an error concerns the name: a guessed name could be that of another deployment.
pub fn identify(options: &LoadOptions, files: &dyn Files) -> Result<Identity, Problems> {
    let files = Salvaged(files);
    let mut session = Session::new(&files, options);
    identify_in(&mut session, options).ok_or_else(|| {
        session.decryption.values.hide_in_problems(&mut session.problems);
        session.problems.finish();
        session.problems
    })
}

fn identify_in(session: &mut Session<'_>, options: &LoadOptions) -> Option<Identity> {
    let located = locate(session, options, "")?;
    let directory = located.directory(options)?;
    let mut roots = Vec::new();
    for (path, at) in &located.compose {
        roots.push(session.document(path, *at, "")?);
    }
    let mut compose = roots.into_iter().reduce(|base, root| {
        if root.is_null() { base } else { merge(base, root, &mut Vec::new(), &session.merge_tags) }
    })?;
    drop_resets(&mut compose, &session.merge_tags);
    let project = variables::read(session, options, &located, &directory);
    let mut overlay = located.overlay.map(|overlay| overlay.root);
    let mut expand = |node: Option<&mut Node>| {
        let Some(node) = node.filter(|node| node.text().is_some_and(|text| text.contains('$')))
        else {
            return Some(());
        };
        let errors = session.problems.errors.len();
        session.interpolate(node, &project.as_ref()?.variables, "environment");
        (session.problems.errors.len() == errors).then_some(())
    };
    expand(overlay.as_mut().and_then(|root| root.get_mut("deployment")))?;
    expand(compose.get_mut("x-jaco").and_then(|extension| extension.get_mut("deployment")))?;
    expand(compose.get_mut("name"))?;
    let name = name::choose(session, options, overlay.as_ref(), &mut compose, &directory)?;
    let services = compose.get("services").into_iter().flat_map(Node::entries);
    Some(Identity {
        name,
        directory,
        services: services.map(|service| service.key.clone()).collect(),
    })
}

/// Reads a YAML file that has a syntax error without the sections that do not affect the name.
struct Salvaged<'a>(&'a dyn Files);

impl Files for Salvaged<'_> {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let bytes = self.0.read(path)?;
        let is_yaml =
            path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml");
        if !is_yaml || yaml::parse(&bytes, FileId(0)).is_ok() {
            return Ok(bytes);
        }
        let text = jaco_text::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes));
        Ok(naming_sections(&text).into_bytes())
    }

    fn kind(&self, path: &Path) -> io::Result<FileKind> {
        self.0.kind(path)
    }

    fn is_dir_empty(&self, path: &Path) -> io::Result<bool> {
        self.0.is_dir_empty(path)
    }
}

/// Blanks each top-level section whose key clearly has no part in the name.
fn naming_sections(text: &str) -> String {
    const NAMING: [&str; 6] = ["name", "x-jaco", "deployment", "compose", "environment", "decrypt"];
    let is_plain = |key: &str| key.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let mut is_kept = true;
    let lines = text.lines().map(|line| {
        if line.starts_with(|c: char| !c.is_whitespace() && !"#-".contains(c)) {
            let key = line.split_once(':').map(|(key, _)| key);
            is_kept = key.is_none_or(|key| !is_plain(key) || NAMING.contains(&key));
        }
        if is_kept { line } else { "" }
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::{MemFiles, load};

    const WEB: &str = "services: {web: {image: a}}\n";

    fn project(texts: &[(&str, &str)]) -> (LoadOptions, MemFiles) {
        let mut files = MemFiles::default();
        files.add_directory("/My Shop/src");
        texts.iter().for_each(|(name, text)| files.add(format!("/My Shop/{name}"), *text));
        let current_dir = "/My Shop/src".into();
        (LoadOptions { current_dir, path: ".".into(), ..LoadOptions::default() }, files)
    }

    fn name(texts: &[(&str, &str)]) -> Option<String> {
        let (options, files) = project(texts);
        identify(&options, &files).ok().map(|identity| identity.name.name.to_string())
    }

    #[test]
    fn the_name_is_the_one_that_loading_chooses() {
        let named = |line: &str| format!("{line}\n{WEB}");
        for texts in [
            &[("compose.yaml", WEB)][..],
            &[("compose.yaml", &named("name: Blog"))],
            &[("compose.yaml", &named("name: ${UNSET}"))],
            &[("compose.yaml", &named("name: a-${STAGE}")), (".env", "STAGE=test")],
            &[("compose.yaml", &named("name: a\nx-jaco: {deployment: b}"))],
            &[("compose.yaml", &named("name: a")), ("jaco.yaml", "deployment: ${D:-c}")],
            &[("jaco.yaml", "compose: [a.yml, b.yml]"), ("a.yml", WEB), ("b.yml", "name: b")],
        ] {
            let (options, files) = project(texts);
            let (found, loaded) = (identify(&options, &files), load(&options, &files));
            let (found, loaded) = (found.unwrap(), loaded.unwrap());
            assert_eq!((found.name, found.directory), (loaded.name, loaded.compose_dir));
            assert_eq!(found.services, ["web"]);
        }
    }

    #[test]
    fn errors_elsewhere_do_not_hide_the_name() {
        for rest in [
            "services: {web: {image: '${TAG:?}', env_file: absent.env}}",
            "services:\n  web:\n    image: \"open\n   ports: [",
            "include: [absent.yaml]",
            "x-jaco: {environment: absent.env}",
        ] {
            for text in [format!("name: blog\n{rest}"), format!("{rest}\nname: blog")] {
                assert_eq!(name(&[("compose.yaml", &text)]).as_deref(), Some("blog"), "{text}");
            }
        }
    }

    #[test]
    fn a_name_is_never_guessed() {
        assert_eq!(name(&[]), None);
        for text in [
            "name: ${STAGE:?}",
            "name: \"blog",
            "{\"name\": \"blog\", \"services\": {",
            "name: ${STAGE:-a}\nx-jaco: {environment: absent.env}",
        ] {
            assert_eq!(name(&[("compose.yaml", text)]), None, "{text}");
        }
    }
}
