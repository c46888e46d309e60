//! Data directories at several depths, and links into other parts.

use crate::{Layout, Mount, Obstacle};
use jaco_refresh::memory::Disk;
use jaco_refresh::{Change, EntryPath, Kind};

const SERVER: [&str; 3] =
    ["0 18/docker/global/pg_control", "0 18/docker/postmaster.pid", "0 18/docker/pg_tblspc/"];

/// Each entry is a part and a path. A directory ends with `/`, a link is followed by its target, and a
/// pid file may be followed by the data directory that it names.
fn find(entries: &[&str], second_target: &str) -> Result<Layout, Obstacle> {
    let mut disk = Disk::new(1, &["data", "other"]);
    for entry in entries {
        let words = Vec::from_iter(entry.split(' '));
        let part: u16 = words[0].parse().expect("a number");
        let path = |name: &str| EntryPath::new(part, name.as_bytes()).expect("the path is plain");
        for (end, _) in words[1].match_indices('/') {
            disk.change(&path(&words[1][..end]), &Change::Create(Kind::Directory))?;
        }
        if let [_, name, directory] = words[..]
            && name.ends_with(".pid")
        {
            let bytes = format!("1\n{directory}\n").into_bytes();
            disk.change(&path(name), &Change::Create(Kind::File))?;
            disk.change(&path(name), &Change::Resize(bytes.len() as u64))?;
            disk.change(&path(name), &Change::Write { offset: 0, bytes: &bytes })?;
        } else if !words[1].ends_with('/') {
            let kind =
                words.get(2).map_or(Kind::File, |target| Kind::Symlink(target.as_bytes().into()));
            disk.change(&path(words[1]), &Change::Create(kind))?;
        }
    }
    let mount = |part, service: &str, target: &str| Mount {
        directory: EntryPath::root(part),
        target: target.to_owned(),
        service: service.into(),
    };
    Layout::find(&disk, &[mount(0, "db", "/var/lib/postgresql"), mount(1, "app", second_target)])
}

fn directories(entries: &[&str], second_target: &str) -> Result<String, Obstacle> {
    let layout = find(&[&SERVER[..], entries].concat(), second_target)?;
    Ok(format!("{:?}", Vec::from_iter(layout.directories())))
}

#[test]
fn links_and_mounts_lead_into_other_parts() {
    let plain = directories(&["0 18/docker/pg_wal/"], "/fast").unwrap();
    assert_eq!(plain, "[0:/18/docker, 0:/18/docker/pg_wal]");
    let linked =
        ["0 18/docker/pg_wal /fast/wal/", "1 wal/", "0 18/docker/pg_tblspc/1 ../../t", "0 18/t/"];
    assert_eq!(directories(&linked, "/fast").unwrap(), "[0:/18/docker, 1:/wal, 0:/18/t]");
    let mounted = directories(&["0 18/docker/pg_wal/"], "/var/lib/postgresql/18/docker/pg_wal");
    assert_eq!(mounted.unwrap(), "[0:/18/docker, 1:/]");
}

#[test]
fn a_link_that_leaves_the_group_is_an_obstacle() {
    let outside = |name: &str| Err(Obstacle::Outside(format!("18/docker/{name}")));
    assert_eq!(directories(&["0 18/docker/pg_wal /faster"], "/fast"), outside("pg_wal"));
    let tablespace = ["0 18/docker/pg_wal/", "0 18/docker/pg_tblspc/1 /tmp"];
    assert_eq!(directories(&tablespace, "/fast"), outside("pg_tblspc/1"));
}

#[test]
fn only_the_one_running_server_is_shipped() {
    assert_eq!(find(&["0 app.db"], "/fast"), Err(Obstacle::NoDatabase));
    assert_eq!(find(&["0 global/pg_control"], "/fast"), Err(Obstacle::NotRunning));
    let upgraded = ["0 18/docker/pg_wal/", "0 17/global/pg_control"];
    assert_eq!(directories(&upgraded, "/fast").unwrap(), "[0:/18/docker, 0:/18/docker/pg_wal]");
    let second = ["0 17/global/pg_control", "0 17/postmaster.pid"];
    assert_eq!(directories(&second, "/fast"), Err(Obstacle::SeveralServers));
}

#[test]
fn a_part_of_another_service_at_the_same_path_hides_nothing() {
    for target in ["/var/lib/postgresql", "/var/lib/postgresql/18"] {
        let found = directories(&["0 18/docker/pg_wal/"], target).unwrap();
        assert_eq!(found, "[0:/18/docker, 0:/18/docker/pg_wal]");
    }
}

#[test]
fn a_copy_of_a_running_server_is_no_second_server() {
    let with_pid_file = |of_copy| {
        let own = "0 18/docker/postmaster.pid /var/lib/postgresql/18/docker";
        directories(&["0 18/docker/pg_wal/", own, "1 old/global/pg_control", of_copy], "/backups")
    };
    let copied = with_pid_file("1 old/postmaster.pid /var/lib/postgresql/18/docker");
    assert_eq!(copied.unwrap(), "[0:/18/docker, 0:/18/docker/pg_wal]");
    assert_eq!(with_pid_file("1 old/postmaster.pid /backups/old"), Err(Obstacle::SeveralServers));
}
