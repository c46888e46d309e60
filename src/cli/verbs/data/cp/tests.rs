//! Tests of packing, relaying and unpacking.

use super::archive::relay;
use super::download::to_stream;
use super::pack::pack;
use super::unpack::unpack;
use crate::output::Destination;
use jaco_endpoints::{CopySource, CopyTarget};
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use tar::{Builder, EntryType, Header};
use tempfile::{TempDir, tempdir};

fn tree() -> TempDir {
    let root = tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    fs::create_dir_all(path("sub/empty")).unwrap();
    for (name, size) in [("none", 0), ("sub/block", 512), (&"long".repeat(40), 700)] {
        let mut file = File::create(path(name)).unwrap();
        file.write_all(&vec![7; size]).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(1_000_000)).unwrap();
    }
    fs::hard_link(path("sub/block"), path("twin")).unwrap();
    symlink("..//out/./side", path("link")).unwrap();
    symlink("far/".repeat(40), path("long link")).unwrap();
    fs::set_permissions(path("sub"), Permissions::from_mode(0o750)).unwrap();
    root
}

fn packed(source: &Path, staging: Option<&str>) -> Vec<u8> {
    let (name, staging) = (Some("top".to_owned()), staging.map(str::to_owned));
    let mut bytes = Vec::new();
    pack(source, &CopyTarget { name, staging, ..CopyTarget::default() }, false, &mut bytes)
        .unwrap();
    bytes
}

fn unpack_as(mut archive: &[u8], target: &Path) -> io::Result<()> {
    unpack(&mut archive, &CopySource::new("top", true), target, false).map(drop)
}

fn names(directory: &Path) -> Vec<String> {
    let names = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names = Vec::from_iter(names.map(|name| name.into_string().unwrap()));
    names.sort();
    names
}

/// Builds an archive of `top` and empty entries with any names and link targets.
fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for (kind, name, link) in [(EntryType::Directory, "top", "")].iter().chain(entries) {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_link_name_literal(link).unwrap();
        header.set_entry_type(*kind);
        header.set_mode(0o4755);
        header.set_size(0);
        header.set_uid(0);
        header.set_gid(0);
        header.set_cksum();
        builder.append(&header, io::empty()).unwrap();
    }
    builder.into_inner().unwrap()
}

#[test]
fn a_tree_comes_back_with_modes_times_and_links() {
    let (source, destination) = (tree(), tempdir().unwrap());
    let (archive, copy) = (packed(source.path(), None), destination.path().join("copy"));
    unpack_as(&archive, &copy).unwrap();
    assert!(packed(&copy, None) == archive);
    assert_eq!(copy.join("link").read_link().unwrap().as_os_str(), "..//out/./side");
    let [twin, sub] = ["twin", "sub"].map(|name| copy.join(name).metadata().unwrap());
    assert_eq!((twin.nlink(), twin.mtime(), sub.mode() & 0o777), (2, 1_000_000, 0o750));
    assert_eq!(names(destination.path()), ["copy"]);
}

#[test]
fn a_staged_file_gets_its_name_after_its_last_byte() {
    let source = tree();
    let bytes = packed(&source.path().join("twin"), Some("staged"));
    let mut archive = tar::Archive::new(bytes.as_slice());
    let entries = archive.entries().unwrap().map(Result::unwrap);
    let entries = entries
        .map(|entry| format!("{:?} {:?}", entry.path().unwrap(), entry.link_name().unwrap()));
    assert_eq!(Vec::from_iter(entries), [r#""staged" None"#, r#""top" Some("staged")"#]);
}

#[test]
fn an_archive_that_is_cut_anywhere_is_an_error_and_changes_nothing() {
    let (archive, destination) = (packed(tree().path(), None), tempdir().unwrap());
    fs::write(destination.path().join("none"), "old").unwrap();
    for length in (0..archive.len() - 512).step_by(256) {
        let cut = &archive[..length];
        let errors = [unpack_as(cut, destination.path()), relay(cut, &mut io::sink(), |_| Ok(()))];
        for error in errors.map(|result| result.unwrap_err().to_string()) {
            assert!(error.starts_with("the tar archive ends too early"), "{length}: {error}");
        }
        assert_eq!(names(destination.path()), ["none"]);
        assert_eq!(fs::read(destination.path().join("none")).unwrap(), b"old");
    }
}

#[test]
fn archives_are_relayed_unchanged_and_other_input_is_refused() {
    for input in [packed(tree().path(), None), b"\x1f\x8b\x08 and so on".to_vec()] {
        let mut output = Vec::new();
        relay(input.as_slice(), &mut output, |_| Ok(())).unwrap();
        assert!(output == input);
    }
    let error = relay(&[b'x'; 2_000][..], &mut io::sink(), |_| Ok(())).unwrap_err();
    assert_eq!(error.to_string(), "this is not a valid tar archive");
}

#[test]
fn a_file_that_shrinks_leaves_the_archive_without_its_end() {
    struct Truncating(File, Vec<u8>);
    impl Write for Truncating {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.set_len(90).and_then(|()| self.1.write(bytes))
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(100).unwrap();
    let mut output = Truncating(file.reopen().unwrap(), Vec::new());
    let target = CopyTarget { name: Some("top".to_owned()), ..CopyTarget::default() };
    let error = pack(file.path(), &target, false, &mut output).unwrap_err();
    assert!(error.to_string().contains("has shrunk"), "{error}");
    assert_eq!(output.1.len(), 512 + 90);
}

#[test]
fn nothing_is_written_outside_the_destination() {
    use EntryType::{Directory, Link, Regular, Symlink};
    let root = tempdir().unwrap();
    let (outside, destination) = (root.path().join("outside"), root.path().join("to"));
    fs::create_dir(&outside).and(fs::create_dir(&destination)).unwrap();
    fs::write(outside.join("file"), "old").unwrap();
    symlink(&outside, destination.join("old link")).unwrap();
    let (directory, file) = ("../../../outside", "../../../outside/file");
    let cases: [&[_]; 7] = [
        &[(Regular, "top/../../../outside/file", "")],
        &[(Symlink, "top/link", directory), (Regular, "top/link/new", "")],
        &[(Symlink, "top/link", directory), (Directory, "top/link", "")],
        &[(Symlink, "top/link", file), (Regular, "top/link", "")],
        &[(Symlink, "top/link", directory), (Link, "top/twin", "top/link/file")],
        &[(Link, "top/twin", "top/../../../outside/file")],
        &[(Regular, "top/a", ""), (Directory, "top/old link", ""), (Regular, "top/old link/b", "")],
    ];
    for entries in cases {
        assert!(unpack_as(&archive(entries), &destination).is_err(), "{entries:?}");
        assert_eq!([names(&outside), names(&destination)], [["file"], ["old link"]]);
        assert_eq!(fs::read(outside.join("file")).unwrap(), b"old");
    }
}

#[test]
fn a_merge_keeps_other_files_and_grants_no_rights() {
    use EntryType::{Directory, Fifo, Regular};
    let root = tempdir().unwrap();
    let sub = root.path().join("sub");
    fs::create_dir(&sub).and_then(|()| fs::write(sub.join("kept"), "old")).unwrap();
    symlink("kept", sub.join("new")).unwrap();
    let entries =
        [(Directory, "top/sub", ""), (Regular, "top/sub/new", ""), (Fifo, "top/pipe", "")];
    let (archive, source) = (archive(&entries), CopySource::new("top", true));
    let skipped = unpack(&mut archive.as_slice(), &source, root.path(), false).unwrap();
    assert_eq!(skipped, [Path::new("pipe")]);
    assert_eq!(names(root.path()), ["sub"]);
    assert_eq!(fs::read(sub.join("kept")).unwrap(), b"old");
    assert_eq!(sub.join("new").symlink_metadata().unwrap().mode(), 0o100_755);
}

#[test]
fn only_a_link_that_the_user_names_is_followed() {
    let root = tempdir().unwrap();
    let root = root.path().canonicalize().unwrap();
    fs::create_dir(root.join("real")).and_then(|()| symlink("real", root.join("link"))).unwrap();
    let target = |name: &str, destination: &str| {
        let source = CopySource::File { name: name.to_owned() };
        super::download::target(&source, &format!("{}/{destination}", root.display())).ok()
    };
    assert_eq!(target("file", "link"), Some(root.join("real/file")));
    assert_eq!(target("link", "."), Some(root.join("link")));
    assert_eq!(target("file", "none/new"), None);
    assert_eq!(target("../file", "real"), None);
}

#[test]
fn a_colon_marks_a_target_unless_the_path_is_clearly_local() {
    let arguments = ["shop/web:/a:b", "web:a", "./a:b", "/a:b", "file", "-"];
    let expected = [Some(("shop/web", "/a:b")), Some(("web", "a")), None, None, None, None];
    assert_eq!(arguments.map(super::remote), expected);
}

#[test]
fn a_file_is_appended_to_a_descriptor_and_a_directory_is_refused() {
    let root = tempdir().unwrap();
    let (source, log) = (root.path().join("f"), root.path().join("log"));
    fs::write(&source, "new").unwrap();
    fs::write(&log, "old ").unwrap();
    let appending = File::options().append(true).open(&log).unwrap();
    let path = format!("/dev/fd/{}", appending.as_raw_fd());
    let Ok(Destination::Stream(stream)) = Destination::of(path.as_ref()) else { panic!("{path}") };

    let file = CopySource::new("top", false);
    to_stream(&mut &*packed(&source, None), &file, &stream).unwrap();
    let link = root.path().join("link");
    symlink("f", &link).unwrap();
    to_stream(&mut &*packed(&link, None), &file, &stream).unwrap_err();
    to_stream(&mut &*archive(&[]), &CopySource::new("top", true), &stream).unwrap_err();
    assert_eq!(fs::read_to_string(&log).unwrap(), "old new");
}

#[test]
fn a_socket_in_the_destination_is_not_replaced() {
    let destination = tempdir().unwrap();
    let socket = destination.path().join("control");
    let _listener = UnixListener::bind(&socket).unwrap();
    let files = archive(&[(EntryType::Regular, "top/control", "")]);
    let error = unpack_as(&files, destination.path()).unwrap_err();
    assert!(error.to_string().ends_with("cannot replace this pipe, socket or device"), "{error}");
    assert!(!socket.is_file());
}
