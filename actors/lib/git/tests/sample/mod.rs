//! A repository with every kind of entry, and the comparison of a checkout with git's.

use jaco_git::{Checkout, Head, Limits, Remote, unpack};
use jaco_lab::{GitRepository, GitServer};
use jaco_model::spec::SecretText;
use jaco_model::view::GitLogin;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const POINTER: &str = "version https://git-lfs.github.com/spec/v1\n\
    oid sha256:0000000000000000000000000000000000000000000000000000000000000000\nsize 5\n";

/// Enough for the newest commit of the sample, but not for its history.
pub(crate) const LIMITS: Limits =
    Limits { fetched_bytes: 1 << 20, unpacked_bytes: 2 << 20, files: 100 };

/// Makes two commits, of which the first exceeds [`LIMITS`].
pub(crate) fn fill(repository: &GitRepository) {
    repository.write("noise", noise(8 << 20)).unwrap();
    repository.commit("A large past").unwrap();
    repository.write("noise", noise(300_000)).unwrap();
    // Similar files become chains of deltas.
    let mut content = noise(8000);
    for number in 0..20 {
        content.splice(number * 400..(number + 1) * 400, noise(400 + number));
        repository.write(format!("similar/{number}/page"), &content).unwrap();
    }
    for name in [&b"run.sh"[..], b"a b/\xc3\xa4\n", b"latin-\xe4", b"README", b"readme", b".env"] {
        repository.write(OsStr::from_bytes(name), "the same\r\ntext\n").unwrap();
    }
    fs::set_permissions(repository.path().join("run.sh"), Permissions::from_mode(0o700)).unwrap();
    repository.write("empty", "").unwrap();
    repository.write("two-pieces", vec![0; 128 << 10]).unwrap();
    repository.write("media/film", POINTER).unwrap();
    for (name, target) in [("to/file", "../.env"), ("to/tree", ".."), ("to/nothing", "/absent")] {
        repository.link(name, target).unwrap();
    }
    GitRepository::init(&repository.path().join("vendor/theme")).unwrap().commit("Theme").unwrap();
    repository.commit("Open the shop").unwrap();
}

fn noise(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    File::open("/dev/urandom").unwrap().read_exact(&mut noise).unwrap();
    noise
}

/// Asks for the head, fetches it, and compares it with the work tree's commit.
pub(crate) async fn assert_serves(remote: &Remote, repository: &GitRepository) -> Head {
    let head = remote.head("main").await.unwrap();
    assert_eq!(head.commit, repository.git(&["rev-parse", "HEAD"]).unwrap());
    let scratch = tempfile::tempdir().unwrap();
    let pack = scratch.path().join("pack");
    assert_eq!(remote.fetch("main", &pack, &LIMITS).await.unwrap(), head);
    assert_unpacks_like_git(&pack, repository);
    head
}

pub(crate) fn assert_unpacks_like_git(pack: &Path, repository: &GitRepository) {
    let commit = repository.git(&["rev-parse", "HEAD"]).unwrap();
    let ours = tempfile::tempdir().unwrap();
    let expected =
        Checkout { submodules: vec!["vendor/theme".into()], lfs_files: vec!["media/film".into()] };
    assert_eq!(unpack(pack, &commit, ours.path(), &LIMITS).unwrap(), expected);
    let theirs = tempfile::tempdir().unwrap();
    let alias = "alias.copy=!umask 022 && git clone .";
    repository.git(&["-c", alias, "copy", theirs.path().to_str().unwrap()]).unwrap();
    fs::remove_dir_all(theirs.path().join(".git")).unwrap();
    let ours = entries(ours.path());
    let theirs = entries(theirs.path());
    assert_eq!(Vec::from_iter(ours.keys()), Vec::from_iter(theirs.keys()));
    for (path, entry) in &theirs {
        assert!(ours[path] == *entry, "{path:?} differs");
    }
}

/// Returns the type and mode of each entry, and its content or target.
fn entries(root: &Path) -> BTreeMap<PathBuf, (u32, Vec<u8>)> {
    let mut entries = BTreeMap::new();
    let mut pending = vec![root.to_owned()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let content = if path.is_symlink() {
                path.read_link().unwrap().as_os_str().as_bytes().to_vec()
            } else if path.is_dir() {
                pending.push(path.clone());
                Vec::new()
            } else {
                fs::read(&path).unwrap()
            };
            let mode = path.symlink_metadata().unwrap().permissions().mode();
            entries.insert(path.strip_prefix(root).unwrap().to_owned(), (mode, content));
        }
    }
    entries
}

pub(crate) fn over_http(url: &str, password: Option<&str>, certificate: &Path) -> Remote {
    let login = password.map_or(GitLogin::None, |password| GitLogin::Password {
        user: GitServer::USER.to_owned(),
        password: SecretText::new(password),
    });
    Remote::new(&url.parse().unwrap(), &login, None).unwrap().trusting(certificate)
}

pub(crate) fn over_ssh(url: &str, identity: &Path, host_key: Option<&str>) -> Remote {
    let login = GitLogin::SshKey(SecretText::new(fs::read_to_string(identity).unwrap()));
    Remote::new(&url.parse().unwrap(), &login, host_key).unwrap()
}

/// Checks the reason of a failed fetch, or its code if it has none, and that no file is left.
pub(crate) async fn assert_fails(remote: &Remote, branch: &str, reason: &str, text: &str) {
    let scratch = tempfile::tempdir().unwrap();
    let pack = scratch.path().join("pack");
    let fault = remote.fetch(branch, &pack, &LIMITS).await.unwrap_err();
    println!("{}", fault.message);
    assert_eq!(fault.detail("reason").unwrap_or(&fault.code.to_string()), reason);
    assert!(fault.message.contains(text) && fault.detail("hint").is_some(), "{fault:?}");
    assert!(!format!("{fault:?} {remote:?}").contains("hush"));
    assert!(!pack.try_exists().unwrap());
}
