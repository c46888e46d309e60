//! A laptop reaches servers over SSH, and their system directories are not the machine's.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use jaco_lab::{Lab, LabOptions, Laptop, SUDO_USER, output};

#[test]
fn servers_have_their_own_system_and_accept_the_laptop() {
    let lab = Lab::up(LabOptions::new("ssh", 3)).unwrap();
    let [server, bare, laptop] = lab.hosts() else { panic!("three hosts") };
    server.serve_ssh(Path::new("/bin/echo")).unwrap();
    bare.make_bare().unwrap();
    let laptop = Laptop::new(laptop, &[server, bare]).unwrap();
    let ssh = |to: &str, line: &str| laptop.command("ssh").args([to, line]).output().unwrap();
    let printed = |to: &str, line: &str| {
        let output = ssh(to, line);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };

    assert_eq!(printed("node-1", "jaco $(docker info --format '{{.Name}}')"), "node-1");
    assert_eq!(server.ssh_logins().unwrap(), 1);
    server.stop_sshd().unwrap();
    assert!(!ssh("node-1", "true").status.success());
    server.start_sshd().unwrap();
    assert_eq!(printed(&server.address().to_string(), "hostname"), "node-1");

    let files =
        ["/etc", "/run", "/usr/local", "/var/lib"].map(|directory| format!("{directory}/of-a-lab"));
    printed(&format!("{SUDO_USER}@node-2"), &format!("sudo touch {}", files.join(" ")));
    for file in &files {
        assert!(bare.path(file).is_file() && !server.path(file).is_file(), "{file}");
        assert!(!Path::new(file).is_file(), "{file} is on the machine");
    }
    assert_eq!(printed("node-2", "docker info --format '{{.Name}}'"), "node-2");
    lab.down().unwrap();
}

#[test]
fn a_bare_host_boots_with_a_new_id_an_empty_run_and_sshd() {
    const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
    let lab = Lab::up(LabOptions::new("boot", 1)).unwrap();
    let bare = &lab.hosts()[0];
    bare.make_bare().unwrap();
    let laptop = Laptop::new(&lab.add_outsider().unwrap(), &[bare]).unwrap();
    let ssh = |line: &str| output(laptop.command("ssh").args(["node-1", line]));
    let of_machine = fs::read_to_string(BOOT_ID).unwrap();

    let mut boot_ids = BTreeSet::from([ssh(&format!("cat {BOOT_ID}")).unwrap()]);
    for _ in 0..2 {
        ssh("touch /run/volatile /var/lib/lasting").unwrap();
        bare.power_off().unwrap();
        assert!(ssh("true").is_err());
        bare.power_on().unwrap();
        assert!(boot_ids.insert(ssh(&format!("cat {BOOT_ID}")).unwrap()), "{boot_ids:?}");
        ssh("test ! -e /run/volatile && test -e /var/lib/lasting").unwrap();
        ssh("test -d /run/systemd/system && docker info").unwrap();
    }
    assert!(bare.power_on().unwrap_err().to_string().contains("already running"));
    assert_eq!(fs::read_to_string(BOOT_ID).unwrap(), of_machine);
    lab.down().unwrap();
}
