//! A laptop reaches servers over SSH, and their system directories are not the machine's.

use std::path::Path;

use jaco_lab::{Lab, LabOptions, Laptop, SUDO_USER};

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
