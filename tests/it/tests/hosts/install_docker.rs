//! `--install-docker` and the offer on a terminal, on Debian 12 and 13 with their own apt, systemd
//! and sshd. The hosts are named after their suites, `bookworm` and `trixie`.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::install::site::Site;
use jaco_it::{IMAGE, Stack, jaco_binary, probe};
use jaco_lab::{Lab, LabOptions, Laptop, SUDO_USER, Tmux, output, probe_binary, until};
use serde_json::json;

const INIT: &str = "cluster init root@trixie --install-docker";

/// Lists everything that apt or an installation of JACO would change.
const INVENTORY: &str =
    "find /etc /usr/local /var/lib/apt /var/lib/dpkg -type f -printf '%p %T@\n'";

/// Holds the lock of apt's lists until jaco has met it and pauses.
const HOLD_LOCK: &str = r#"
mkfifo /run/locked
hook='echo >/run/locked; until grep -aqsx sleep.3. /proc/*/cmdline; do sleep 0.5; done; touch /run/met'
apt-get update -o "APT::Update::Pre-Invoke::=$hook" >/dev/null 2>&1 &
cat /run/locked"#;

const SET_UP_TIMEOUT: Duration = Duration::from_mins(10);

/// Runs a script as root, which must succeed.
fn shell(site: &Site<'_>, host: &str, script: &str) -> Result<String> {
    let mut ssh = site.laptop.command("ssh");
    output(ssh.args([host, "set -e;", script]))
}

fn fails(site: &Site<'_>, line: &str, code: &str, text: &str) -> Result<()> {
    let error = site.jaco(line)?.exits(1)?.error()?;
    ensure!(error["code"] == code && error.to_string().contains(text), "{line}: {error:#}");
    Ok(())
}

/// Like [`fails`], and requires that the host is left as it was.
fn refuses(site: &Site<'_>, host: &str, line: &str, code: &str, text: &str) -> Result<()> {
    let before = shell(site, host, INVENTORY)?;
    fails(site, line, code, text)?;
    ensure!(shell(site, host, INVENTORY)? == before, "{line} has changed {host}");
    Ok(())
}

fn nothing_is_installed_unasked_or_before_the_checks_pass(site: &Site<'_>) -> Result<()> {
    for (line, code, text) in [
        ("cluster init root@trixie --yes".to_owned(), "unsupported", "add --install-docker"),
        (format!("{INIT} --file /bin/true"), "unsupported", "is not jaco"),
        (format!("{INIT} --set listen_addr=0.0.0.0:22"), "port_conflict", "listen_addr"),
    ] {
        refuses(site, "trixie", &line, code, text)?;
    }
    Ok(())
}

fn an_unknown_system_and_other_forms_of_docker_are_refused(site: &Site<'_>) -> Result<()> {
    let podman = "echo 'exec podman' >/usr/bin/docker; chmod +x /usr/bin/docker";
    for (change, undo, text) in [
        ("echo ID=nixos >>/etc/os-release", "sed -i /nixos/d /etc/os-release", "on this system"),
        ("mkdir -p /snap/docker/current", "rm -r /snap", "snap start docker"),
        (podman, "rm /usr/bin/docker", "podman-docker"),
        ("mkdir -p /var/lib/docker/containers", "rm -r /var/lib/docker", "an earlier one"),
    ] {
        shell(site, "trixie", change)?;
        refuses(site, "trixie", INIT, "unsupported", text)?;
        shell(site, "trixie", undo)?;
    }
    Ok(())
}

/// Runs `cluster init` on a terminal up to the question, which must follow the commands.
fn offer(site: &Site<'_>) -> Result<Tmux> {
    let mut command = site.laptop.command(&site.jaco);
    command.args(["cluster", "init", "root@trixie"]);
    let terminal = Tmux::start(site.laptop.host(), &command, 140, 50)?;
    terminal.wait_for("docker.io\n  systemctl enable --now docker\nRun them on trixie? [y/N]")?;
    Ok(terminal)
}

fn the_offer_is_declined_by_default(site: &Site<'_>) -> Result<()> {
    let before = shell(site, "trixie", INVENTORY)?;
    let terminal = offer(site)?;
    terminal.press(&["Enter"])?;
    terminal.wait_for("Nothing was installed.")?;
    ensure!(terminal.exit_code()? == 1 && shell(site, "trixie", INVENTORY)? == before);
    Ok(())
}

fn the_accepted_offer_outlasts_another_apt(site: &Site<'_>) -> Result<()> {
    // The socket that a removed Docker leaves is no obstacle either.
    shell(
        site,
        "trixie",
        "perl -MIO::Socket -e 'IO::Socket::UNIX->new(Local => shift) or die' /run/docker.sock",
    )?;
    let terminal = offer(site)?;
    shell(site, "trixie", HOLD_LOCK)?;
    terminal.press(&["y", "Enter"])?;
    // An installation can take longer than the terminal waits.
    let code = until("the set-up to end", SET_UP_TIMEOUT, || Ok(terminal.exit_code().ok()))?;
    let screen = terminal.history()?;
    ensure!(code == 0, "{screen}");
    shell(site, "trixie", "test -e /run/met").map(drop)
}

fn a_user_with_sudo_completes_a_failed_installation(site: &Site<'_>) -> Result<()> {
    let add = format!("node add {SUDO_USER}@bookworm --install-docker");
    let same_name = format!("{add} --set node_name=trixie");
    refuses(site, "bookworm", &same_name, "node_already_member", "node_name")?;

    shell(site, "bookworm", "mv /srv/packages /srv/away")?;
    fails(site, &add, "docker_error", "`apt-get update` failed")?;
    // Without this program, the package's script fails after dockerd has been unpacked.
    shell(site, "bookworm", "mv /srv/away /srv/packages; mv /usr/sbin/addgroup /root")?;
    fails(site, &add, "docker_error", "docker.io` failed")?;
    shell(
        site,
        "bookworm",
        "command -v dockerd; test ! -e /etc/jaco; mv /root/addgroup /usr/sbin",
    )?;
    ensure!(site.ok(&add)?["added"] == true);
    Ok(())
}

fn both_engines_run_a_service(site: &Site<'_>) -> Result<()> {
    let import =
        format!(r#"tar -cC /root probe | docker import -c 'ENTRYPOINT ["/probe"]' - {IMAGE}"#);
    for server in site.servers {
        fs::copy(probe_binary()?, server.path("/root/probe"))?;
        shell(site, server.name(), &import)?;
    }
    let web = probe(json!({ "deploy": { "mode": "global" } }));
    let stack = Stack::new("shop", json!({ "services": { "web": web } }))?;
    site.ok(&format!("apply {}", stack.path()))?;
    for server in site.servers {
        shell(site, server.name(), "systemctl is-enabled docker; docker ps | grep shop")?;
    }
    Ok(())
}

fn a_running_or_stopped_engine_is_left_alone(site: &Site<'_>) -> Result<()> {
    let again = site.jaco(INIT)?.exits(0)?;
    ensure!(!again.stderr.contains("apt-get"), "{}", again.stderr);
    shell(site, "trixie", "systemctl stop docker.socket docker")?;
    refuses(site, "trixie", INIT, "docker_error", "systemctl status docker")?;
    shell(site, "trixie", "! systemctl is-active docker").map(drop)
}

#[test]
fn debian_without_docker_becomes_a_cluster() -> Result<()> {
    let lab = Lab::up(LabOptions::new("install-docker", 1))?;
    let servers = lab.add_debian_servers(&["trixie", "bookworm"])?;
    let laptop = Laptop::new(&lab.hosts()[0], &Vec::from_iter(&servers))?;
    let site = Site { jaco: jaco_binary()?, laptop, servers: &servers };
    nothing_is_installed_unasked_or_before_the_checks_pass(&site)?;
    an_unknown_system_and_other_forms_of_docker_are_refused(&site)?;
    the_offer_is_declined_by_default(&site)?;
    the_accepted_offer_outlasts_another_apt(&site)?;
    a_user_with_sudo_completes_a_failed_installation(&site)?;
    both_engines_run_a_service(&site)?;
    a_running_or_stopped_engine_is_left_alone(&site)?;
    lab.down()
}
