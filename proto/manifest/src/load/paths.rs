//! Rebases the relative paths of a file onto the project directory.
//!
//! Without this, paths merged in from another directory through `extends` or `include` would be
//! resolved against the wrong base.

use super::files::{relative, resolve};
use super::session::Session;
use crate::node::{Entry, Node, Value};
use jaco_model::spec::bound_device;
use std::path::Path;

/// Rebases the relative paths of a compose document from `from` to `to`, and expands `~`. Relative
/// paths are rejected in a document from standard input.
pub(crate) fn rewrite(session: &mut Session<'_>, root: &mut Node, from: &Path, to: &Path) {
    let mut rewriter = Rewriter { session, from, to };
    for_each_entry(root, "services", |service| rewriter.service(service));
    for_each_entry(root, "volumes", |volume| rewriter.volume(volume));
    for section in ["secrets", "configs"] {
        for_each_entry(root, section, |object| {
            let path = format!("{section}.{}.file", object.key);
            if let Some(file) = object.value.get_mut("file") {
                rewriter.file(file, &path);
            }
        });
    }
}

struct Rewriter<'r, 'a> {
    session: &'r mut Session<'a>,
    from: &'r Path,
    to: &'r Path,
}

impl Rewriter<'_, '_> {
    fn service(&mut self, service: &mut Entry) {
        let path = format!("services.{}", service.key);
        for field in ["env_file", "label_file"] {
            let path = format!("{path}.{field}");
            match service.value.get_mut(field) {
                Some(Node { value: Value::List(items), .. }) => {
                    for (index, item) in items.iter_mut().enumerate() {
                        self.file_item(item, &format!("{path}[{index}]"));
                    }
                }
                Some(node) => self.file_item(node, &path),
                None => {}
            }
        }
        if self.from != self.to
            && let Some(build) = service.value.get_mut("build")
        {
            self.build(build, &format!("{path}.build"));
        }
        if let Some(Node { value: Value::List(items), .. }) = service.value.get_mut("volumes") {
            for (index, item) in items.iter_mut().enumerate() {
                self.mount(item, &format!("{path}.volumes[{index}]"));
            }
        }
    }

    /// Rebases the `device` of a volume that binds a directory.
    fn volume(&mut self, volume: &mut Entry) {
        let is_local =
            volume.value.get("driver").and_then(Node::text).is_none_or(|driver| driver == "local");
        let Some(options) = volume.value.get_mut("driver_opts") else { return };
        let binds = bound_device(options.get("o").and_then(Node::text), Some("/")).is_some();
        if is_local
            && binds
            && let Some(device) = options.get_mut("device")
        {
            self.file(device, &format!("volumes.{}.driver_opts.device", volume.key));
        }
    }

    /// Rebases a build context, given directly or as `context`.
    fn build(&mut self, node: &mut Node, path: &str) {
        // Make the default context explicit, so that it is rebased too.
        if !node.entries().is_empty() && node.get("context").is_none() {
            node.set(&["context"], Value::Scalar { text: ".".to_owned(), plain: true });
        }
        let named = node.get_mut("additional_contexts").into_iter().flat_map(Node::entries_mut);
        named.for_each(|context| self.build(&mut context.value, path));
        if let Some(context) = node.get_mut("context") {
            self.build(context, path);
        } else if node.text().is_some_and(|context| !context.contains(':')) {
            // A context with a colon is a repository URL.
            self.file(node, path);
        }
    }

    /// Rebases a path, given directly or as `path`.
    fn file_item(&mut self, node: &mut Node, path: &str) {
        match node.get_mut("path") {
            Some(inner) => self.file(inner, &format!("{path}.path")),
            None => self.file(node, path),
        }
    }

    fn mount(&mut self, node: &mut Node, path: &str) {
        if let Value::Scalar { text, .. } = &mut node.value {
            let Some((source, rest)) = text.split_once(':') else {
                return;
            };
            if source.starts_with(['.', '~']) {
                let at = node.at;
                if let Some(source) = self.rewritten(source, at, path) {
                    *text = format!("{source}:{rest}");
                }
            }
            return;
        }
        let is_bind = node.get("type").and_then(Node::text) == Some("bind");
        if is_bind && let Some(source) = node.get_mut("source") {
            self.file(source, &format!("{path}.source"));
        }
    }

    /// Rebases a scalar that consists of a path.
    fn file(&mut self, node: &mut Node, path: &str) {
        let at = node.at;
        if let Value::Scalar { text, .. } = &mut node.value
            && let Some(rewritten) = self.rewritten(text, at, path)
        {
            *text = rewritten;
        }
    }

    fn rewritten(&mut self, text: &str, at: crate::node::Position, path: &str) -> Option<String> {
        let written = Path::new(text);
        if let Some((below, home)) = written.strip_prefix("~").ok().zip(self.session.home) {
            return Some(resolve(Path::new(home), below).display().to_string());
        }
        if written.is_absolute() || text.is_empty() || text.starts_with('~') {
            return None;
        }
        self.session.check_resolvable(text, at, path)?;
        (self.from != self.to).then(|| relative(&resolve(self.from, written), self.to))
    }
}

/// Calls `act` for every entry of the map at `key`.
pub(crate) fn for_each_entry(root: &mut Node, key: &str, act: impl FnMut(&mut Entry)) {
    root.get_mut(key).into_iter().flat_map(Node::entries_mut).for_each(act);
}

/// Removes `key` from a map and returns its entry.
pub(crate) fn take(node: &mut Node, key: &str) -> Option<Entry> {
    let Value::Map(entries) = &mut node.value else { return None };
    let index = entries.iter().position(|entry| entry.key == key)?;
    Some(entries.remove(index))
}
