//! Pipes the script into dash, BusyBox and bash, which is the `sh` of macOS.
//!
//! The binaries in the archives are small scripts. Shell functions stand in for another machine.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;
use std::thread;

use anyhow::{Result, ensure};
use jaco_it::Run;
use jaco_lab::{Program, output};
use tempfile::TempDir;

use super::{VERSION, write};

/// The only programs in the script's PATH, apart from curl.
const UTILITIES: &str = "cat chmod gzip mkdir mktemp mv rm sed sha256sum tar";

const TARGET: &str = "home/.local/bin/jaco";

/// Makes a release whose binaries print their platform.
const PACK: &str = r#"
mkdir bin release; cd release
for platform in linux-amd64 linux-arm64 darwin-amd64 darwin-arm64; do
    name=jaco-$VERSION-$platform
    mkdir $name
    printf '#!/bin/sh\ncase $1 in --version) echo %s ;; *) echo %s ;; esac\n' $VERSION $platform \
        >$name/jaco
    tar -czf $name.tar.gz $name
done"#;

/// A user other than root, on the machine that SYSTEM and MACHINE describe.
const STAND_INS: &str = r#"
id() { echo 1000; }
uname() { case $1 in -s) echo "${SYSTEM:-Linux}" ;; -m) echo "${MACHINE:-x86_64}" ;; esac; }
sysctl() { return 1; }"#;

#[test]
fn each_machine_gets_its_own_archive() -> Result<()> {
    in_each_shell(|machine| {
        for (setting, platform) in [
            ("", "linux-amd64"),
            ("MACHINE=aarch64", "linux-arm64"),
            ("SYSTEM=Darwin MACHINE=arm64", "darwin-arm64"),
            ("SYSTEM=Darwin", "darwin-amd64"),
            // Rosetta.
            ("SYSTEM=Darwin; sysctl() { echo 1; }", "darwin-arm64"),
        ] {
            machine.install(setting)?.exits(0)?;
            ensure!(machine.shell(TARGET)? == platform, "{setting}");
        }
        ensure!(machine.shell("find home -mindepth 3")? == TARGET);
        Ok(())
    })
}

#[test]
fn the_old_binary_is_replaced_and_not_written_to() -> Result<()> {
    in_each_shell(|machine| {
        machine.shell(&format!("ln {TARGET} running"))?;
        machine.install("umask 077; export TMPDIR=/missing")?.exits(0)?;
        ensure!(machine.shell(&format!("./running; stat -c %a {TARGET}"))? == "old\n755");
        Ok(())
    })
}

#[test]
fn an_unfit_machine_or_setting_changes_nothing() -> Result<()> {
    in_each_shell(|machine| {
        machine.shell("mkdir -p taken/jaco")?;
        for (setting, error) in [
            ("SYSTEM=MINGW64_NT-10.0", "does not run on MINGW64_NT-10.0"),
            ("MACHINE=armv7l", "no archive for linux on armv7l"),
            ("set -- --no-start", "takes no arguments"),
            ("unset HOME", "HOME is not set"),
            ("JACO_INSTALL_DIR=release/install.sh/bin", "cannot write to"),
            ("JACO_INSTALL_DIR=taken", "is a directory"),
            ("JACO_RELEASE_URL=taken", "cannot fetch jaco-v"),
            ("JACO_RELEASE_URL=mirror.test/v1", "neither a URL nor a directory"),
            // A full disk, a mount with noexec, and a job that is cancelled.
            ("tar() { echo half; return 2; }", "cannot unpack"),
            ("chmod() { :; }", "does not run in"),
            ("tar() { kill $$; }", ""),
        ] {
            machine.refuses(setting, error)?;
        }
        Ok(())
    })
}

#[test]
fn a_mirror_is_followed_but_not_trusted() -> Result<()> {
    in_each_shell(|machine| {
        let whole = machine.archive("linux-amd64")?;
        let half = &whole[..whole.len() / 2];
        let announced = format!("200 OK\r\nContent-Length: {}", whole.len());
        let mirror = |url: String| format!("JACO_RELEASE_URL={url}/");
        for (url, error) in [
            (serve_once("404 Not Found", b"")?, "cannot fetch"),
            (serve_once(&announced, half)?, "cannot fetch"),
            (serve_once("200 OK", half)?, "wrong checksum"),
            (serve_once("200 OK", b"<h1>Log in</h1>")?, "wrong checksum"),
            (serve_once("200 OK", &machine.archive("linux-arm64")?)?, "wrong checksum"),
        ] {
            let run = machine.refuses(&mirror(url.replace("//", "//ann:secret@")), error)?;
            ensure!(run.stderr.contains(&url), "{run:?}");
            ensure!(!(run.stdout + &run.stderr).contains("secret"));
        }
        let redirect = format!("302 Found\r\nLocation: {}", serve_once(&announced, &whole)?);
        machine.install(&mirror(serve_once(&redirect, b"")?))?.exits(0)?;
        ensure!(machine.shell(TARGET)? == "linux-amd64");
        Ok(())
    })
}

#[test]
fn a_script_without_an_address_asks_for_one() -> Result<()> {
    in_each_shell(|machine| {
        write(&machine.path("release"), None)?;
        machine.refuses("", "made without an address")?;
        machine.install("JACO_RELEASE_URL=release")?.exits(0).map(drop)
    })
}

#[test]
fn a_cut_script_runs_nothing() -> Result<()> {
    in_each_shell(|machine| {
        let path = machine.path("release/install.sh");
        let script = fs::read(&path)?;
        // Without the braces, most of the last cuts would leave a valid call of `main`.
        for missing in (2..14).chain([script.len() / 2]) {
            fs::write(&path, &script[..script.len() - missing])?;
            let run = machine.install("")?;
            ensure!(run.code != Some(0) && run.stdout.is_empty(), "{missing}: {run:?}");
        }
        ensure!(machine.shell(TARGET)? == "old");
        Ok(())
    })
}

#[test]
fn the_binary_of_a_node_or_a_package_stays() -> Result<()> {
    in_each_shell(|machine| {
        machine.shell(&format!("ln -s jaco {TARGET}d; ln -s ../{TARGET} home/jaco"))?;
        machine.refuses("", "jaco self-upgrade")?;
        machine.refuses("JACO_INSTALL_DIR=home", "is a link")?;
        machine.shell(&format!("sed -i s/old/$VERSION/ {TARGET}"))?;
        ensure!(machine.install("")?.exits(0)?.stdout.contains("is already"));
        ensure!(machine.shell(TARGET)? == format!("v{VERSION}"));
        Ok(())
    })
}

#[test]
fn the_advice_puts_the_new_binary_first_in_the_path() -> Result<()> {
    in_each_shell(|machine| {
        let printed = |setting: &str| anyhow::Ok(machine.install(setting)?.exits(0)?.stdout);
        let advice = printed("PATH=$HOME/.local/bin:$PATH JACO_INSTALL_DIR=new/bin/")?;
        ensure!(advice.contains(&format!("{TARGET} instead")), "{advice}");
        let line = advice.lines().last().unwrap_or_default();
        ensure!(machine.shell(&format!("cd /; {line}; jaco"))? == "linux-amd64");
        ensure!(printed("SHELL=/bin/fish")?.contains("fish_add_path"));
        ensure!(!printed("PATH=$PATH:$HOME/.local/bin")?.contains("PATH"));
        printed("GITHUB_PATH=paths")?;
        ensure!(machine.shell("PATH=$(cat paths); jaco")? == "linux-amd64");
        Ok(())
    })
}

/// The shell of BusyBox may have its utilities built in, so none can be taken from it.
#[test]
fn a_missing_program_is_named_and_shasum_serves_a_mac() -> Result<()> {
    let machine = Machine::new("dash")?;
    machine.shell("rm bin/sha256sum bin/curl")?;
    machine.refuses("", "without sha256sum or shasum")?;
    machine.refuses("JACO_RELEASE_URL=file:///missing", "curl is missing")?;
    symlink(Program::fetch("perl", "shasum")?.path(), machine.path("bin/shasum"))?;
    machine.install("")?.exits(0)?;
    machine.shell("rm bin/tar")?;
    machine.refuses("", "tar is missing").map(drop)
}

fn in_each_shell(test: impl Fn(&Machine) -> Result<()>) -> Result<()> {
    for shell in ["dash", "busybox", "bash"] {
        test(&Machine::new(shell)?).map_err(|error| error.context(shell))?;
    }
    Ok(())
}

/// A directory with `bin`, a `release`, and a `home` in which an older binary is installed.
struct Machine(TempDir);

impl Machine {
    fn new(shell_name: &str) -> Result<Machine> {
        let machine = Machine(TempDir::with_prefix("Ann's $laptop ")?);
        machine.shell(PACK)?;
        machine.shell(&format!(
            "printf '#!/bin/sh\necho old\n' | install -D /dev/stdin {TARGET}
            for name in curl {UTILITIES}; do ln -s $(command -v $name) bin; done"
        ))?;
        symlink(Program::fetch(shell_name, shell_name)?.path(), machine.path("bin/sh"))?;
        if shell_name == "busybox" {
            machine.shell(&format!("for name in {UTILITIES}; do ln -sf sh bin/$name; done"))?;
        }
        let release = machine.path("release");
        write(&release, release.to_str())?;
        Ok(machine)
    }

    /// Pipes the script into the shell, after the commands in `setting`.
    fn install(&self, setting: &str) -> Result<Run> {
        let line = r#"printf '%s\n' "$@" | cat - release/install.sh | sh"#;
        let mut pipe = Command::new("/bin/sh");
        pipe.current_dir(&self.0).args(["-c", line, "sh", STAND_INS, setting]);
        Run::of(pipe.env_clear().env("PATH", self.path("bin")).env("HOME", self.path("home")))
    }

    /// Requires a failure with this text, which leaves every file as it was.
    fn refuses(&self, setting: &str, error: &str) -> Result<Run> {
        let inventory = || self.shell(r"find . -type d -print -o -printf '%p %i %s\n' | sort");
        let before = inventory()?;
        let run = self.install(setting)?.exits(1)?;
        ensure!(run.stderr.contains(error), "{setting}: {}", run.stderr);
        ensure!(inventory()? == before, "{setting} has changed a file");
        Ok(run)
    }

    /// Runs commands of the test itself, and returns their output.
    fn shell(&self, script: &str) -> Result<String> {
        let mut shell = Command::new("sh");
        shell.current_dir(&self.0).env("VERSION", format!("v{VERSION}")).args(["-ec", script]);
        Ok(output(&mut shell)?.trim().to_owned())
    }

    fn archive(&self, platform: &str) -> Result<Vec<u8>> {
        Ok(fs::read(self.path(&format!("release/jaco-v{VERSION}-{platform}.tar.gz")))?)
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.0.path().join(relative)
    }
}

/// Returns the URL of a server that answers one request. `head` is the status and any headers.
fn serve_once(head: &str, body: &[u8]) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}", listener.local_addr()?);
    let answer = [format!("HTTP/1.0 {head}\r\n\r\n").as_bytes(), body].concat();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept()?;
        for line in BufReader::new(&stream).lines() {
            if line?.is_empty() {
                break;
            }
        }
        stream.write_all(&answer)
    });
    Ok(url)
}
