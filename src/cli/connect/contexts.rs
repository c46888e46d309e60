//! `contexts.yaml`: the user's named clusters, with their servers and credentials.

pub(crate) mod last_server;
mod removed_node;
mod syntax;

pub(crate) use removed_node::forget_node;

use crate::connect::server::is_name;
use crate::{Failure, output};
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use jaco_text::Form;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Selects this host's socket, unless a context has this name.
pub(crate) const DEFAULT: &str = "default";

const FILE_NAME: &str = "contexts.yaml";

/// The content of the file.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Contexts {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) current: Option<String>,
    pub(crate) contexts: Vec<Context>,
}

/// One cluster.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Context {
    pub(crate) name: String,
    /// Tried in this order.
    pub(crate) servers: Vec<String>,
    /// The server of each node that was set up over SSH, by the name of the node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) nodes: BTreeMap<String, String>,
    /// A server that belongs to another cluster is not used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ca_pem: Option<String>,
    /// `sha256:<hex>`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ca_digest: Option<String>,
    /// The name of the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) identity: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<SecretText>,
}

impl Contexts {
    /// Reads the user's file. Without one there are no contexts.
    pub(crate) fn load() -> Result<Contexts, Fault> {
        directory()
            .map_or_else(|| Ok(Contexts::default()), |directory| read(&directory.join(FILE_NAME)))
    }

    /// Changes the user's file, unless `change` fails. Other writers wait meanwhile.
    pub(crate) fn update<T>(
        change: impl FnOnce(&mut Contexts) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let directory = directory();
        update(&directory.ok_or_else(|| Failure::usage("set HOME or JACO_CONFIG_DIR"))?, change)
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Context> {
        self.contexts.iter().find(|context| context.name == name)
    }

    /// Like [`Contexts::get`], but returns `None` if the name stands for this host's socket.
    pub(crate) fn select(&self, name: &str) -> Result<Option<&Context>, Fault> {
        if name == DEFAULT { Ok(self.find(name)) } else { self.get(name).map(Some) }
    }

    /// Like [`Contexts::find`], but fails for an unknown name.
    pub(crate) fn get(&self, name: &str) -> Result<&Context, Fault> {
        self.find(name).ok_or_else(|| {
            Fault::new(ErrorCode::NotFound, format!("there is no context named {name:?}"))
                .suggesting(name, self.contexts.iter().map(|context| context.name.as_str()))
                .with("hint", "jaco context ls")
        })
    }
}

/// Checks the name of a new context.
pub(crate) fn check_name(name: &str) -> Result<(), Fault> {
    if name.len() <= 64 && is_name(name, "._-") {
        return Ok(());
    }
    let message = "the name of a context has 1 to 64 letters, digits, dots, dashes or underscores";
    Err(Fault::new(ErrorCode::Usage, message))
}

fn directory() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let base = || variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    variable("JACO_CONFIG_DIR").or_else(|| Some(base()?.join("jaco")))
}

fn read(path: &Path) -> Result<Contexts, Fault> {
    use ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    let mode = match fs::metadata(path) {
        Ok(metadata) => metadata.permissions().mode() & 0o777,
        // After `su` or `sudo -u`, HOME may be another user's directory.
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | PermissionDenied) => {
            return Ok(Contexts::default());
        }
        Err(error) => return Err(io_fault("read", path, &error)),
    };
    let shown = path.display();
    if mode & 0o077 != 0 {
        let message = format!("{shown} has mode {mode:04o}, which is open to other users");
        let hint = format!("chmod 600 {shown}");
        return Err(Fault::new(ErrorCode::PermissionDenied, message).with("hint", hint));
    }
    let text = File::open(path).and_then(|file| jaco_text::read(file, Form::Document));
    let text = text.map_err(|error| io_fault("read", path, &error))?;
    syntax::parse(&text).map_err(|reason| {
        Fault::new(ErrorCode::ParseFailed, format!("{shown}: {reason}"))
            .with("hint", "correct or remove the file; --server and --socket work without it")
    })
}

fn update<T>(
    directory: &Path,
    change: impl FnOnce(&mut Contexts) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let lock = || {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        // The file is replaced by each write, so the lock is on its directory.
        let lock = File::open(directory)?;
        lock.lock().map(|()| lock)
    };
    let _lock = lock().map_err(|error| io_fault("write to", directory, &error))?;
    let path = directory.join(FILE_NAME);
    // A symbolic link stays a link.
    let path = fs::canonicalize(&path).unwrap_or(path);
    let mut contexts = read(&path)?;
    let value = change(&mut contexts)?;
    let written = jaco_kit::write_atomic(&path, output::yaml(&contexts).as_bytes());
    written.map_err(|error| io_fault("write", &path, &error))?;
    Ok(value)
}

/// Returns the error for a local file that cannot be used.
pub fn io_fault(action: &str, path: &Path, error: &io::Error) -> Fault {
    let code = match error.kind() {
        ErrorKind::NotFound => ErrorCode::NotFound,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => ErrorCode::PermissionDenied,
        _ => ErrorCode::ValidationFailed,
    };
    Fault::new(code, format!("cannot {action} {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(directory: &Path, name: &str) {
        let ca_pem = Some("-----BEGIN\n$x: #\n".to_owned());
        let context = Context { name: name.to_owned(), ca_pem, ..Context::default() };
        let push = |all: &mut Contexts| {
            all.contexts.push(context);
            Ok(())
        };
        update(directory, push).unwrap();
    }

    #[test]
    fn concurrent_writers_lose_nothing() {
        let home = tempfile::tempdir().unwrap();
        let directory = &home.path().join("config/jaco");
        std::thread::scope(|scope| {
            (0..16).for_each(|n| _ = scope.spawn(move || add(directory, &n.to_string())));
        });
        let all = read(&directory.join(FILE_NAME)).unwrap();
        assert_eq!(all.contexts.len(), 16);
        assert_eq!(all.get("7").unwrap().ca_pem.as_deref(), Some("-----BEGIN\n$x: #\n"));
    }

    #[test]
    fn a_file_that_others_may_read_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE_NAME);
        add(directory.path(), "prod");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        let fault = read(&path).unwrap_err();
        assert!(fault.detail("hint").unwrap().starts_with("chmod 600 "), "{fault:?}");
    }

    #[test]
    fn a_parse_error_does_not_quote_the_file() {
        for text in ["contexts: hunter2", "contexts: [{token: *hunter2", "hunter2"] {
            assert!(!syntax::parse(text).unwrap_err().contains("hunter2"), "{text}");
        }
    }

    #[test]
    fn the_file_means_the_same_in_each_saved_form() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "current: 2026\ncontexts:\n- name: 2026\n  servers: [a, b]\n";
        for (form, bytes) in jaco_text::samples::commented(text) {
            fs::write(&file, bytes).unwrap();
            let all = read(file.path()).unwrap();
            assert_eq!(all.current.as_deref(), Some("2026"), "{form}");
            assert_eq!(all.get("2026").unwrap().servers, ["a", "b"], "{form}");
        }
    }
}
