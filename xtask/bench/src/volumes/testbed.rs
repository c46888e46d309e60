//! One node with a directory target, and a service with a full volume.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::{Host, ImageFiles, Program, output};
use serde_json::json;

use super::agents::{self, Measured};
use super::files;
use crate::measure::sleep;
use crate::raft::jaco::Jaco;

const IMAGE: &str = "writer:dev";

const TARGET: &str = "/srv/backups";

/// Changes a few bytes of each file in `$2` while the file `$1` exists. It runs in the service, so
/// that it is paused.
const WRITER: &str = r#"trap exit TERM
while sleep 0.2; do
    n=$((n + 1))
    if [ -e "$1" ]; then for file in "$2"/*; do echo $n 1<>"$file"; done; fi
done
"#;

const BUSY: &str = "busy";

/// A backup reads a younger file again under the pause.
pub(super) const SETTLED: Duration = Duration::from_secs(2);

pub(super) struct Testbed {
    pub(super) host: Host,
    jaco: Jaco,
}

impl Testbed {
    pub(super) fn start(binary: &Path, host: &Host, gigabytes: u64) -> Result<Testbed> {
        import_writer(host)?;
        let jaco = Jaco::start(binary, std::slice::from_ref(host))?;
        let testbed = Testbed { host: host.clone(), jaco };
        fs::create_dir(testbed.target())?;
        let url = format!("dir://{}{TARGET}", host.name());
        output(&mut testbed.jaco.node(0).command(&["volume", "target", "add", "local", &url]))?;
        let (busy, touched) = (format!("/data/{BUSY}"), format!("/data/{}", files::TOUCHED));
        let service = json!({
            "image": IMAGE,
            "pull_policy": "never",
            "entrypoint": ["/bin/sh", "/writer", busy, touched],
            "environment": { "PATH": "/usr/bin:/bin" },
            "volumes": ["data:/data"],
            "deploy": { "update_config": { "monitor": "500ms" } },
            "x-jaco": { "max_pause": "1m", "backup": { "to": "local", "schedule": "0 0 29 2 *" } },
        });
        let mut compose = json!({ "services": { "db": service }, "volumes": { "data": {} } });
        // A local backup would share the disk with a measured command, or with restic.
        compose["x-jaco"] = json!({ "backup": false });
        testbed.jaco.apply_compose("shop", compose, true)?;
        files::generate(&testbed.volume()?, gigabytes)?;
        sleep(SETTLED);
        Ok(testbed)
    }

    pub(super) fn target(&self) -> PathBuf {
        self.host.path(TARGET)
    }

    /// Returns the directory of the copy that the service mounts.
    pub(super) fn volume(&self) -> Result<PathBuf> {
        let running = self.host.engine().get("/containers/json")?;
        let mut running = running.as_array().into_iter().flatten();
        let service = running
            .find(|container| container["Labels"]["jaco.service"] == "db")
            .context("no db")?;
        let mut mounts = service["Mounts"].as_array().into_iter().flatten();
        let mount = mounts.find(|mount| mount["Destination"] == "/data").context("no mount")?;
        let name = mount["Name"].as_str().context("no volume")?;
        let path = self.host.volume_files(name);
        // A file system that the host has mounted is visible only through its processes.
        let inside = format!("/proc/{}/root{}", self.host.engine_pid()?, path.display());
        Ok(if path.is_dir() { path } else { inside.into() })
    }

    pub(super) fn back_up(&self) -> Result<Measured> {
        self.measure(&["volume", "backup", "shop/db"])
    }

    /// Backs up while the service changes the touched files.
    pub(super) fn back_up_busy(&self) -> Result<Measured> {
        let busy = self.volume()?.join(BUSY);
        fs::write(&busy, "")?;
        sleep(Duration::from_millis(500));
        let measured = self.back_up();
        fs::remove_file(busy)?;
        measured
    }

    pub(super) fn restore(&self) -> Result<Measured> {
        self.measure(&["volume", "restore", "shop/db", "--yes"])
    }

    fn measure(&self, args: &[&str]) -> Result<Measured> {
        let command = self.jaco.node(0).command(&[args, &["-o", "json"]].concat());
        for directory in [self.volume()?, self.target()] {
            rustix::fs::syncfs(File::open(directory)?)?;
        }
        agents::watch(command).with_context(|| format!("jaco {}", args.join(" ")))
    }
}

fn import_writer(host: &Host) -> Result<()> {
    let mut image = ImageFiles::program("coreutils", "sleep")?;
    image.add(Path::new("bin/sh"), Path::new("/bin/dash"))?;
    let files = image.with_texts(&[("writer", WRITER)]);
    let files = Vec::from_iter(files.iter().map(|(path, bytes)| (path.as_str(), bytes.as_slice())));
    host.import_files(&files, IMAGE)
}

/// Puts the host's future volumes on XFS. Returns false if the kernel lacks it.
pub(super) fn mount_xfs(host: &Host, gigabytes: u64) -> Result<bool> {
    let image = host.data_dir().join("xfs.img");
    File::create_new(&image)?.set_len(gigabytes << 30)?;
    let mkfs = Program::fetch("xfsprogs", "mkfs.xfs")?;
    output(mkfs.command().args(["-q", "-m", "reflink=1"]).arg(&image))?;
    let mut mount = host.command("mount");
    let mounted =
        output(mount.args(["-t", "xfs", "-o", "loop"]).arg(&image).arg(host.volumes_dir()));
    // Only the attempt loads the module.
    let is_known = fs::read_to_string("/proc/filesystems")?.contains("\txfs\n");
    if is_known { mounted.map(|_| true) } else { Ok(false) }
}
