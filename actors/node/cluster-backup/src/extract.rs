//! `jaco restore --extract`: writes the deployments of a backup as projects for `jaco apply`.
//!
//! ```text
//! <deployment>/           compose.yaml, jaco.yaml and the mounted files
//! _values/<deployment>/   its secrets, configs and registry passwords; _all for the shared ones
//! _settings/<key>/        a secret setting of the cluster, for `jaco cluster set -f`
//! _images/                the images that no registry serves
//! ```

use crate::encryption::Identities;
use crate::report::Report;
use crate::unpack::{Opened, Staging, Unpacked};
use crate::{failed_at, internal, invalid};
use jaco_content::Local;
use jaco_kit::Entropy;
use jaco_manifest::node::{Node, Value};
use jaco_model::entity::{ImagePin, RevisionRecord, SettingText};
use jaco_model::name::is_deployment_name;
use jaco_model::spec::{DeploymentSpec, FileSource, ObjectKind};
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault, NodeId};
use jaco_state::State;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};

/// Extracts a backup into `target`, which must be absent or empty.
pub fn extract(input: impl Read, identities: &Identities, target: &Path) -> Result<Report, Fault> {
    let target = &std::path::absolute(target).map_err(failed_at(target))?;
    if is_occupied(target) {
        let message = format!("{} exists and is no empty directory", target.display());
        return Err(Fault::new(ErrorCode::AlreadyExists, message));
    }
    let opened = Opened::new(input, identities)?;
    jaco_content::check_space(target, opened.head.meta.content_bytes.saturating_mul(2))?;
    let partial = format!("{:x}.partial", Entropy.seed().map_err(internal)?);
    let staging = Staging::new(target.with_added_extension(partial))?;
    let ids = (&opened.head.cluster.cluster_id, &NodeId::new(""));
    let (store, _) = Local::create(&staging.path, ids, &opened.keys, 0)?;
    let (head, unpacked) = opened.unpack(Some(&store))?;
    let root = staging.path.join("projects");
    let state = &head.state;
    create_directory(&root).map_err(failed_at(&root))?;
    let mut output = Output { root, target, state, store, unpacked, steps: Vec::new() };
    output.write_external_values()?;
    output.write_secret_settings()?;
    for deployment in state.deployments.values().filter(|deployment| deployment.deleting.is_none())
    {
        if let Some(record) = state.current(&deployment.name) {
            output.write_project(record)?;
        }
        for (service, scale) in &deployment.scale {
            output.step(&[
                "jaco",
                "scale",
                &format!("{}/{service}={}", deployment.name, scale.replicas),
            ]);
        }
    }
    fs::rename(&output.root, target).map_err(failed_at(target))?;
    Ok(Report { steps: output.steps, ..Report::of(&head) })
}

struct Output<'a> {
    /// The directory that becomes `target`.
    root: PathBuf,
    target: &'a Path,
    state: &'a State,
    store: Local,
    unpacked: Unpacked,
    steps: Vec<String>,
}

impl Output<'_> {
    fn write_external_values(&mut self) -> Result<(), Fault> {
        let state = self.state;
        for (number, object) in state.objects.values().enumerate() {
            let key = &object.key;
            let kind = object.key.kind.as_str();
            let path = value_path(
                key.deployment.as_ref(),
                &format!("external-{kind}-{number}"),
                &key.name,
            );
            let Some(file) = self.copy(&object.content, &path)? else { continue };
            let mut words = vec!["jaco", kind, "create", &key.name, &file];
            words.extend(key.deployment.iter().flat_map(|name| ["--deployment", name.as_str()]));
            self.step(&words);
        }
        // The login of one deployment came with its apply, and comes with the next one.
        let shared = state.credentials.values().filter(|login| login.key.deployment.is_none());
        for (number, login) in shared.enumerate() {
            let path = value_path(None, &format!("password-{number}"), &login.key.registry);
            let Some(file) = self.copy(&login.content, &path)? else { continue };
            let words = ["jaco", "registry", "login", &login.key.registry, "-u", &login.username];
            self.steps.push(format!(
                "{} --password-stdin < {}",
                shell_line(&words),
                shell_line(&[&file])
            ));
        }
        Ok(())
    }

    fn write_secret_settings(&mut self) -> Result<(), Fault> {
        let state = self.state;
        for (key, setting) in &state.secret_settings {
            if !self.unpacked.content.contains(&setting.content) {
                continue;
            }
            let bytes = jaco_text::read_bytes(self.store.reader(&setting.content)?);
            let text = SettingText::decode(&bytes.map_err(internal)?);
            let text = text.ok_or_else(|| invalid("damaged", format!("{key} is unreadable")))?;
            // This also checks the key and the names of the files, which become paths.
            let SettingText { value, files } = jaco_config::unpack_setting(key, &text)?;
            let directory = Path::new("_settings").join(key);
            for (name, content) in files {
                self.write(&directory.join(name), content.reveal().as_bytes())?;
            }
            let path = directory.join("setting.yaml");
            self.write(&path, value.reveal().as_bytes())?;
            self.step(&["jaco", "cluster", "set", "-f", &self.shown(&path)]);
        }
        Ok(())
    }

    fn write_project(&mut self, record: &RevisionRecord) -> Result<(), Fault> {
        let spec = &*record.spec;
        let paths = project_paths(spec)?;
        // A project that mounts `../x` lies deep enough for that to stay in its own directory.
        let climbs = |path: &Path| {
            path.components().filter(|component| *component == Component::ParentDir).count()
        };
        let depth = paths.keys().map(|path| climbs(path)).max().unwrap_or_default();
        let project = Path::new(spec.name.as_str()).join("project/".repeat(depth));
        self.unpack_paths(&project, &paths)?;
        let mut compose = parse(&record.documents.compose, spec)?;
        compose.set(&["name"], text(spec.name.as_str()));
        for (name, service) in &spec.services {
            compose.set(&["services", name.as_str(), "image"], text(&service.container.image));
            remove(&mut compose, &["services", name.as_str()], &["build", "profiles"]);
        }
        for kind in [ObjectKind::Secret, ObjectKind::Config] {
            self.write_values(spec, kind, &mut compose, &"../".repeat(depth + 1))?;
        }
        self.write_document(&project.join("compose.yaml"), compose)?;
        if !record.documents.jaco.is_empty() {
            let mut overlay = parse(&record.documents.jaco, spec)?;
            remove(&mut overlay, &[], &["compose", "environment"]);
            self.write_document(&project.join("jaco.yaml"), overlay)?;
        }
        record.images.values().filter(|pin| pin.local).try_for_each(|pin| self.write_image(pin))?;
        self.write_earlier_values(spec)?;
        for (path, at) in spec.bound_paths() {
            self.note(
                spec,
                &format!("./{path} is data in {}:{}, which no backup has", at.node, at.directory),
            );
        }
        self.step(&["jaco", "apply", self.shown(&project).trim_end_matches('/')]);
        Ok(())
    }

    /// Unpacks the mounted paths, outer ones first, which usually contain the inner ones.
    fn unpack_paths(
        &self,
        project: &Path,
        paths: &BTreeMap<PathBuf, &ContentId>,
    ) -> Result<(), Fault> {
        let place = |path: &Path| {
            let joined = project.join(path).to_string_lossy().into_owned();
            self.root.join(&jaco_model::name::normalise_path(&joined)[1..])
        };
        let places: BTreeMap<_, _> = paths.iter().map(|(path, id)| (place(path), *id)).collect();
        for (place, id) in places.iter().filter(|(_, id)| self.unpacked.content.contains(**id)) {
            if !place.try_exists().map_err(failed_at(place))? {
                self.create_unlinked(place.parent().unwrap_or(place))?;
                let unpacked = jaco_content::unpack_as_caller(self.store.reader(id)?, place);
                unpacked.map_err(failed_at(place))?;
            }
        }
        self.create_unlinked(&self.root.join(project))
    }

    /// Creates a directory, unless a link from an archive is on the way to it.
    fn create_unlinked(&self, path: &Path) -> Result<(), Fault> {
        if path.ancestors().take_while(|ancestor| *ancestor != self.root).any(Path::is_symlink) {
            let path = path.strip_prefix(&self.root).unwrap_or(path).display();
            return Err(invalid("path", format!("{path} leads through a link in the backup")));
        }
        create_directory(path).map_err(failed_at(path))
    }

    /// Writes the secrets or configs that came with the apply, and points `compose` to them.
    fn write_values(
        &mut self,
        spec: &DeploymentSpec,
        kind: ObjectKind,
        compose: &mut Node,
        to_root: &str,
    ) -> Result<(), Fault> {
        let section = format!("{kind}s");
        let declared = compose.get(&section).map(Node::entries).unwrap_or_default().to_vec();
        let from_client =
            |definition: &Node| definition.get("file").or(definition.get("environment")).is_some();
        for (number, entry) in declared.iter().filter(|entry| from_client(&entry.value)).enumerate()
        {
            let path = value_path(Some(&spec.name), &format!("{kind}-{number}"), &entry.key);
            if !self.write_value(spec, kind, &entry.key, &path)? {
                self.note(spec, &format!("the backup has no file for the {kind} {}", entry.key));
                continue;
            }
            remove(compose, &[&section, &entry.key], &["environment"]);
            compose.set(
                &[&section, &entry.key, "file"],
                text(&format!("{to_root}{}", path.display())),
            );
        }
        Ok(())
    }

    /// Writes the secret or config `name`. Returns false if the backup lacks it.
    fn write_value(
        &self,
        spec: &DeploymentSpec,
        kind: ObjectKind,
        name: &str,
        path: &Path,
    ) -> Result<bool, Fault> {
        if kind == ObjectKind::Secret
            && let Some(of_route) = spec.secrets.get(name)
        {
            self.write(path, of_route.reveal().as_bytes())?;
            return Ok(true);
        }
        let mounted = spec.files().find(|file| match &file.source {
            FileSource::Object(object) => {
                object.kind == kind && object.name == name && !object.external
            }
            FileSource::Project(_) => false,
        });
        let Some(mounted) = mounted else { return Ok(false) };
        Ok(self.copy(&mounted.content, path)?.is_some())
    }

    /// Writes the versions of the cluster's secrets and configs that a rollback has brought back.
    fn write_earlier_values(&mut self, spec: &DeploymentSpec) -> Result<(), Fault> {
        let mounted =
            spec.files().filter_map(|file| Some((&file.content, file.source.external()?)));
        for (number, (content, wanted)) in BTreeMap::from_iter(mounted).into_iter().enumerate() {
            let kind = wanted.kind;
            let name = &wanted.name;
            let newest =
                self.state.resolve_object(&spec.name, wanted).map(|object| &object.content);
            let path = value_path(Some(&spec.name), &format!("earlier-{kind}-{number}"), name);
            if newest != Some(content)
                && let Some(file) = self.copy(content, &path)?
            {
                self.note(
                    spec,
                    &format!("it ran with an earlier {kind} {name}, which is in {file}"),
                );
            }
        }
        Ok(())
    }

    fn write_image(&mut self, pin: &ImagePin) -> Result<(), Fault> {
        let exported = self.unpacked.images.iter().find(|image| image.digest == pin.digest);
        let image = exported.or(self.state.images.get(&pin.digest).map(AsRef::as_ref));
        let path = Path::new("_images").join(format!("{}.tar", file_name(&pin.digest)));
        if !self.root.join(&path).is_file() {
            let Some(image) = image else { return Ok(()) };
            let Some(file) = self.copy(&image.content, &path)? else { return Ok(()) };
            self.step(&["docker", "load", "-i", &file]);
        }
        self.step(&["docker", "tag", &pin.digest, &pin.reference]);
        Ok(())
    }

    /// Writes some content, if the backup has it, and returns its final path.
    fn copy(&self, id: &ContentId, path: &Path) -> Result<Option<String>, Fault> {
        let Unpacked { content, images } = &self.unpacked;
        if !content.contains(id) && images.iter().all(|image| image.content != *id) {
            return Ok(None);
        }
        self.write(path, self.store.reader(id)?).map(|()| Some(self.shown(path)))
    }

    fn write(&self, path: &Path, mut content: impl Read) -> Result<(), Fault> {
        let path = &self.root.join(path);
        let mut write = || {
            create_directory(path.parent().unwrap_or(path))?;
            let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
            io::copy(&mut content, &mut file).map(drop)
        };
        write().map_err(failed_at(path))
    }

    fn write_document(&self, path: &Path, mut document: Node) -> Result<(), Fault> {
        escape_variables(&mut document);
        // A project that mounts `.` brings its original files.
        let _ = fs::remove_file(self.root.join(path));
        self.write(path, jaco_manifest::emit(&document).as_bytes())
    }

    fn shown(&self, path: &Path) -> String {
        self.target.join(path).display().to_string()
    }

    fn step(&mut self, words: &[&str]) {
        let line = shell_line(words);
        if !self.steps.contains(&line) {
            self.steps.push(line);
        }
    }

    fn note(&mut self, spec: &DeploymentSpec, text: &str) {
        self.steps.push(format!("# {}: {}", spec.name, text.replace(char::is_control, " ")));
    }
}

/// Returns true unless the path is absent or an empty directory.
fn is_occupied(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_some(),
        Err(_) => path.symlink_metadata().is_ok(),
    }
}

/// Returns the mounted project paths, after checking that none leaves the deployment's directory.
fn project_paths(spec: &DeploymentSpec) -> Result<BTreeMap<PathBuf, &ContentId>, Fault> {
    let paths = spec
        .files()
        .filter_map(|file| Some((PathBuf::from(file.source.project_path()?), &file.content)));
    let paths: BTreeMap<_, _> = paths.collect();
    if let Some(absolute) = paths.keys().find(|path| path.is_absolute()) {
        return Err(leaves_directory(absolute));
    }
    if !is_deployment_name(spec.name.as_str()) {
        return Err(leaves_directory(Path::new(spec.name.as_str())));
    }
    Ok(paths)
}

fn leaves_directory(path: &Path) -> Fault {
    invalid("path", format!("the backup has the path {path:?}, which leaves its directory"))
}

/// Returns the path of a value. `prefix` has a number, because two names may become the same.
fn value_path(deployment: Option<&DeploymentName>, prefix: &str, name: &str) -> PathBuf {
    let owner = deployment.map_or("_all".to_owned(), |name| file_name(name.as_str()));
    Path::new("_values").join(owner).join(format!("{prefix}-{}", file_name(name)))
}

fn file_name(text: &str) -> String {
    text.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_', "-")
}

fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn parse(document: &str, spec: &DeploymentSpec) -> Result<Node, Fault> {
    let unreadable =
        |_| invalid("damaged", format!("the documents of {} are unreadable", spec.name));
    jaco_manifest::parse_document(document, "compose.yaml").map_err(unreadable)
}

fn text(text: &str) -> Value {
    Value::Scalar { text: text.to_owned(), plain: false }
}

/// Removes keys from the map at `path`.
fn remove(node: &mut Node, path: &[&str], keys: &[&str]) {
    let Value::Map(entries) = &mut node.value else { return };
    match path.split_first() {
        None => entries.retain(|entry| !keys.contains(&entry.key.as_str())),
        Some((key, rest)) => {
            for entry in entries.iter_mut().filter(|entry| entry.key == *key) {
                remove(&mut entry.value, rest, keys);
            }
        }
    }
}

/// Keeps the values, which are already interpolated, from being interpolated again.
fn escape_variables(node: &mut Node) {
    match &mut node.value {
        Value::Scalar { text, .. } => *text = text.replace('$', "$$"),
        Value::List(items) => items.iter_mut().for_each(escape_variables),
        Value::Map(entries) => {
            entries.iter_mut().for_each(|entry| escape_variables(&mut entry.value))
        }
        Value::Null => {}
    }
}

fn shell_line(words: &[&str]) -> String {
    Vec::from_iter(words.iter().map(|word| jaco_kit::shell_quote(word))).join(" ")
}
