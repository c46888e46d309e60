//! Points of SQLite and of a writer through mmap, with SIGSTOP as the pause.

use super::{Site, settle};
use crate::trees::{Mount, run};
use crate::writer::{Writer, python};
use jaco_wire::agent::Request;
use rustix::fs::inotify;
use rustix::io::Errno;
use std::process::Command;

/// Makes a backup, and returns true if it has succeeded and its files pass their check.
fn is_sound(site: &Site, writer: &Writer, is_paused: bool) -> bool {
    let backup = site.run_with(site.task(), |request, _| {
        match request {
            Request::Opened => writer.resume(),
            Request::Pause if is_paused => writer.stop(),
            // After the point the writer would only take the test's time.
            Request::Resume if !is_paused => writer.stop(),
            _ => {}
        }
        None
    });
    let Ok((backup, _)) = backup else { return false };
    python("check", &site.restore(&backup)).status().expect("Python starts").success()
}

#[test]
fn points_of_busy_writers_are_sound_only_with_the_pause() {
    let site = Site::new();
    let writer = Writer::start("busy", &site.data);
    assert!((0..4).all(|_| is_sound(&site, &writer, true)));
    assert!(!(0..200).all(|_| is_sound(&site, &writer, false)));
}

/// `others` files are read first.
fn a_write_to_a_dirty_page_is_in_the_next_backup(others: usize) {
    let site = Site::new();
    (0..others).for_each(|index| site.write(index.to_string(), ""));
    let mut writer = Writer::start("quiet", &site.data);
    assert!((0..10).any(|_| !writer.write("old")), "without a flush the stamp stays");
    settle();
    site.back_up();
    writer.write("new");
    assert!(site.restored(&site.back_up(), "mapped").starts_with("new"));
}

#[test]
fn the_flush_of_a_file_reveals_writes_through_mmap() {
    a_write_to_a_dirty_page_is_in_the_next_backup(0);
}

#[test]
fn the_flush_of_the_file_system_reveals_writes_through_mmap() {
    a_write_to_a_dirty_page_is_in_the_next_backup(70);
}

#[test]
fn a_disk_below_a_volume_is_read_only_where_it_has_changed() {
    let site = Site::new();
    let image = site.volumes.path().join("disk.img");
    run(Command::new("mkfs.ext4").arg("-q").arg(&image).arg("16M"));
    let disk = site.data.join("disk");
    let _mount = Mount::at(&disk, &["-o", "loop", image.to_str().unwrap()]);
    site.write("disk/resting", "x");
    let mut writer = Writer::start("quiet", &disk);
    assert!((0..10).any(|_| !writer.write("old")), "without a flush the stamp stays");
    settle();
    site.back_up();

    let opens = inotify::init(inotify::CreateFlags::NONBLOCK).unwrap();
    inotify::add_watch(&opens, disk.join("resting"), inotify::WatchFlags::OPEN).unwrap();
    writer.write("new");
    assert!(site.restored(&site.back_up(), "disk/mapped").starts_with("new"));
    assert_eq!(rustix::io::read(&opens, &mut [0_u8; 256][..]), Err(Errno::AGAIN));
}
