//! Tests of installation, repair and removal in a staging directory.

use super::files::Action;
use super::undo::Undo;
use super::*;
use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn target(root: &Path) -> Target {
    Target { root: root.to_owned(), prefix: PathBuf::from(PREFIX), systemd: true }
}

fn install_with(target: &Target, binary: &Path, settings: &[String]) -> Result<Installed, Error> {
    let mut globals = Globals::default();
    globals.quiet = true;
    install(&globals, target, binary, settings, true)
}

/// Installs `binary` and returns the action for each path.
fn run(target: &Target, binary: &Path) -> BTreeMap<String, Action> {
    let done = install_with(target, binary, &[]).unwrap();
    assert!(!done.started, "a packager's root starts nothing");
    done.installed.into_iter().map(|placed| (placed.path, placed.action)).collect()
}

/// Lists the files below `root` with their modes. Symlinks have mode 0.
fn files(root: &Path) -> BTreeMap<String, u32> {
    let mut found = BTreeMap::new();
    let mut dirs = vec![root.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let meta = fs::symlink_metadata(&path).unwrap();
            if meta.is_dir() {
                dirs.push(path);
                continue;
            }
            let mode = if meta.is_symlink() { 0 } else { meta.permissions().mode() & 0o7777 };
            let below = path.strip_prefix(root).unwrap().display().to_string();
            found.insert(format!("/{below}"), mode);
        }
    }
    found
}

#[test]
fn an_installation_is_these_files_and_the_second_one_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let binary = dir.path().join("built");
    fs::write(&binary, "binary").unwrap();
    let root = dir.path().join("root");
    let target = target(&root);
    let first = run(&target, &binary);
    assert!(first.values().all(|action| *action == Action::Created), "{first:?}");
    let expected = BTreeMap::from([
        ("/etc/jaco/jacod.yaml".to_owned(), 0o640),
        ("/etc/systemd/system/jaco.service".to_owned(), 0o644),
        ("/etc/systemd/system/jaco.socket".to_owned(), 0o644),
        ("/usr/local/bin/jaco".to_owned(), 0o755),
        ("/usr/local/bin/jacod".to_owned(), 0),
    ]);
    assert_eq!(files(&root), expected);
    assert_eq!(fs::read_link(root.join("usr/local/bin/jacod")).unwrap(), Path::new("jaco"));
    let second = run(&target, &binary);
    assert!(second.values().all(|action| *action == Action::Kept), "{second:?}");
    assert_eq!(files(&root), expected);
}

#[test]
fn settings_are_written_once_and_only_if_all_are_valid() {
    let dir = tempfile::tempdir().unwrap();
    let (binary, root) = (dir.path().join("built"), dir.path().join("root"));
    fs::write(&binary, "binary").unwrap();
    let set = |last: &str| {
        let settings = ["node_name=a".to_owned(), last.to_owned()];
        install_with(&target(&root), &binary, &settings)
    };
    for bad in ["wg_port=0", "wg_prot=1", "wg_port", "wg_port=1\ndata_dir: /", "#=1"] {
        assert!(matches!(set(bad), Err(Error::Config(_))), "{bad}");
        assert!(!root.try_exists().unwrap(), "{bad}");
    }
    set("wg_port=7").unwrap();
    assert!(set("wg_port=7").unwrap().installed.iter().all(|placed| placed.action == Action::Kept));
    assert!(run(&target(&root), &binary).values().all(|action| *action == Action::Kept));
    let text = fs::read_to_string(root.join("etc/jaco/jacod.yaml")).unwrap();
    assert_eq!(text, format!("{}node_name: a\nwg_port: 7\n", dist::CONFIG));
}

#[test]
fn a_version_that_cannot_read_the_data_is_not_installed() {
    let dir = tempfile::tempdir().unwrap();
    let binary = dir.path().join("built");
    fs::write(&binary, "binary").unwrap();
    let root = dir.path().join("root");
    let data = root.join("var/lib/jaco");
    fs::create_dir_all(data.join("raft")).unwrap();
    fs::create_dir(data.join("node")).unwrap();
    fs::write(data.join("node/id"), r#"{ "format": 9 }"#).unwrap();
    let error = install_with(&target(&root), &binary, &[]).unwrap_err();
    assert_matches!(&error, Error::Data(why) if why.contains("format 9"));
    assert_eq!(files(&root).into_keys().collect::<Vec<_>>(), ["/var/lib/jaco/node/id"]);
    // Corrupt data must not block the installation, because a newer version may repair it.
    fs::write(data.join("node/id"), "damaged").unwrap();
    assert!(install_with(&target(&root), &binary, &[]).is_ok());
    // A configured directory is checked too, even if this version rejects other keys.
    fs::write(data.join("node/id"), r#"{ "format": 9 }"#).unwrap();
    fs::rename(&data, root.join("moved")).unwrap();
    fs::write(target(&root).at(CONFIG_FILE), "data_dir: /moved\nnewer_key: 1\n").unwrap();
    assert_matches!(install_with(&target(&root), &binary, &[]), Err(Error::Data(_)));
}

#[test]
fn an_edited_configuration_stays_and_a_broken_rest_is_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let binary = dir.path().join("built");
    fs::write(&binary, "binary").unwrap();
    let root = dir.path().join("root");
    let target = target(&root);
    run(&target, &binary);
    fs::write(root.join("etc/jaco/jacod.yaml"), "node_name: a\n").unwrap();
    fs::write(root.join("etc/systemd/system/jaco.service"), "broken").unwrap();
    fs::remove_file(root.join("usr/local/bin/jacod")).unwrap();
    fs::write(root.join("usr/local/bin/jacod"), "a file in the link's place").unwrap();
    let again = run(&target, &binary);
    assert_eq!(again["/etc/jaco/jacod.yaml"], Action::Kept);
    assert_eq!(again["/etc/jaco/jacod.yaml.new"], Action::Created);
    assert_eq!(again["/etc/systemd/system/jaco.service"], Action::Updated);
    assert_eq!(again["/usr/local/bin/jacod"], Action::Updated);
    let edited = fs::read_to_string(root.join("etc/jaco/jacod.yaml")).unwrap();
    assert_eq!(edited, "node_name: a\n");
    assert_eq!(fs::read_to_string(root.join("etc/jaco/jacod.yaml.new")).unwrap(), dist::CONFIG);
}

#[test]
fn a_prefix_reaches_the_unit_and_the_removal() {
    let dir = tempfile::tempdir().unwrap();
    let binary = dir.path().join("built");
    fs::write(&binary, "binary").unwrap();
    let root = dir.path().join("root");
    let target = Target { prefix: PathBuf::from("/opt/bin"), ..target(&root) };
    run(&target, &binary);
    let unit = fs::read_to_string(root.join("etc/systemd/system/jaco.service")).unwrap();
    assert!(unit.contains("\nExecStart=/opt/bin/jacod\n"), "{unit}");
    remove(&target, Path::new("/var/lib/jaco"), Path::new("/run/jaco"), None, &mut |_| {}).unwrap();
    assert_eq!(files(&root).into_keys().collect::<Vec<_>>(), ["/etc/jaco/jacod.yaml"]);
    let purge = Purge { docker_host: "unix:///nonexistent".to_owned(), volumes: false };
    remove(&target, Path::new("/var/lib/jaco"), Path::new("/run/jaco"), Some(&purge), &mut |_| {})
        .unwrap();
    assert!(files(&root).is_empty());
}

#[test]
fn the_default_configuration_holds_with_and_without_its_comments() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jacod.yaml");
    let defaults = jaco_daemon::config::load(Some(Path::new("/dev/null")), &BTreeMap::new());
    let defaults = defaults.unwrap();
    let text = dist::CONFIG.lines().map(|line| match line.strip_prefix('#') {
        Some(rest) if !rest.starts_with(' ') || rest.starts_with("  ") => rest,
        _ => line,
    });
    fs::write(&file, text.collect::<Vec<_>>().join("\n")).unwrap();
    let loaded = jaco_daemon::config::load(Some(&file), &BTreeMap::new()).unwrap();
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
    for (shown, default) in loaded.effective.iter().zip(&defaults.effective) {
        let sample = matches!(shown.key, "node_name" | "node_labels");
        assert!(sample || shown.value == default.value, "{shown:?} {default:?}");
    }
}

#[test]
fn the_binary_is_linked_where_sudo_would_not_find_it() {
    let dir = tempfile::tempdir().unwrap();
    let (target, binary) = (target(dir.path()), dir.path().join("built"));
    fs::write(&binary, "binary").unwrap();
    for directory in ["/etc", "/usr/bin"] {
        fs::create_dir_all(target.at(directory)).unwrap();
    }
    for (line, is_linked) in [
        ("Defaults\tsecure_path=\"/usr/local/bin:/usr/bin\"", false),
        ("Defaults    secure_path = /sbin:/bin:/usr/sbin:/usr/bin", true),
    ] {
        fs::write(target.at("/etc/sudoers"), line).unwrap();
        assert_eq!(run(&target, &binary).contains_key(SUDO_LINK), is_linked);
    }
    remove(&target, Path::new(STATE_DIR), Path::new("/run/jaco"), None, &mut |_| {}).unwrap();
    assert!(!target.at(SUDO_LINK).is_symlink());
}

#[test]
fn replaced_files_come_back_or_leave_only_the_previous_binary() {
    let dir = tempfile::tempdir().unwrap();
    let (binary, root) = (dir.path().join("built"), dir.path().join("root"));
    let target = target(&root);
    let install = |text: &str| {
        fs::write(&binary, text).unwrap();
        install_with(&target, &binary, &[format!("node_name={text}")]).unwrap();
    };
    let read = |path: &str| fs::read_to_string(target.at(path)).unwrap();
    install("old");
    let (undo, before, config) = (Undo::of(&target), files(&root), read(CONFIG_FILE));

    undo.save(None).unwrap();
    install("new");
    assert!(undo.is_pending());
    undo.restore().unwrap();
    assert_eq!((files(&root), read(CONFIG_FILE)), (before.clone(), config));
    assert_eq!(read("/usr/local/bin/jaco"), "old");

    undo.save(None).unwrap();
    undo.finish(true).unwrap();
    assert_eq!(files(&root), before, "an unchanged binary is no previous one");

    fs::write(&binary, "running").unwrap();
    undo.save(Some(&binary)).unwrap();
    install("new");
    undo.finish(true).unwrap();
    let mut after = files(&root);
    assert_eq!(after.remove("/usr/local/bin/jaco.prev"), Some(0o755));
    assert_eq!((after, read("/usr/local/bin/jaco.prev")), (before, "running".to_owned()));

    undo.save(None).unwrap();
    install("repair");
    undo.finish(false).unwrap();
    assert_eq!(read("/usr/local/bin/jaco.prev"), "running", "a broken binary is no way back");
}

#[test]
fn the_files_of_a_package_are_left_to_its_manager() {
    let dir = tempfile::tempdir().unwrap();
    let (other, root) = (dir.path().join("other"), dir.path().join("root"));
    let (target, settings) = (target(&root), ["node_name=a".to_owned()]);
    for (path, text) in [
        (target.binary(), "packaged"),
        (target.at(jaco_cli::exports::release::PACKAGE_MARKER), "dnf\n"),
        (other.clone(), "other"),
    ] {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let packaged = files(&root);
    for (binary, settings) in [(&other, &settings[..]), (&other, &[]), (&target.binary(), &[])] {
        let error = install_with(&target, binary, settings).unwrap_err();
        assert!(error.to_string().contains("by dnf"), "{error}");
    }
    assert_eq!(files(&root), packaged);
    let done = install_with(&target, &target.binary(), &settings).unwrap();
    assert_eq!(done.installed.iter().map(|placed| &placed.path).collect::<Vec<_>>(), [CONFIG_FILE]);
    let purge = Purge { docker_host: String::new(), volumes: false };
    remove(&target, Path::new(STATE_DIR), Path::new("/run/jaco"), Some(&purge), &mut |_| {})
        .unwrap();
    assert_eq!(files(&root), packaged);
}
