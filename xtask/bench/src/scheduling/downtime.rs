//! Downtime of a single replica that is updated or killed, compared with plain Docker.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::IMAGE;
use jaco_lab::{Host, output};
use serde_json::json;

use crate::measure::{sleep, stopwatch};
use crate::raft::jaco::Jaco;
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "One replica with a volume and a published port is updated and \
    killed five times while a client sends a request every 10 ms. The figure is the median of \
    the longest gaps. Docker uses `docker stop`, `docker run` and `--restart always`.";

const PORT: u16 = 8000;

/// Number of updates and kills; their median is reported.
const ROUNDS: usize = 5;

/// Together with `WATCH`, exceeds the ten seconds after which both reset their restart back-off.
const STEADY: Duration = Duration::from_secs(8);

/// The polling duration, the delay between requests, and the timeout of each.
const WATCH: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_millis(30);

pub(super) fn measure(jaco: &Path, hosts: &[Host], reporter: &mut Reporter) -> Result<()> {
    let host = hosts.first().context("a lab without hosts")?;
    let ports = format!("{PORT}:8080");
    let docker = |line: String| output(&mut host.docker(line.split(' '))).map(drop);
    docker("network create plain".to_owned())?;
    let theirs = medians(host, |version| {
        if version > 0 {
            docker(format!("stop v{}", version - 1))?;
        }
        let options = format!("--restart always --network plain -v data:/data -p {ports}");
        docker(format!("run -d --name v{version} {options} {IMAGE}"))
    })?;
    docker(format!("stop v{ROUNDS}"))?;
    let jaco = Jaco::start(jaco, hosts)?;
    let ours = medians(host, |version| {
        let db = json!({
            "image": IMAGE,
            "pull_policy": "never",
            "environment": { "VERSION": version },
            "volumes": ["data:/data"],
            "ports": [ports],
        });
        jaco.apply_compose(
            "single",
            json!({ "services": { "db": db }, "volumes": { "data": {} } }),
            false,
        )
    })?;
    for (index, name) in
        ["downtime of a change", "downtime of a killed process"].into_iter().enumerate()
    {
        let (value, peer) = (ours[index], Some(("Docker", theirs[index])));
        reporter.record(&Figure {
            name: name.into(),
            value,
            unit: "s",
            peer,
            goal: Goal::RatioAtMost(1.2),
        })?;
    }
    Ok(())
}

/// Returns the median downtime in seconds of an update and of a kill.
fn medians(host: &Host, deploy: impl Fn(usize) -> Result<()>) -> Result<[f64; 2]> {
    deploy(0)?;
    sleep(STEADY);
    let (mut changed, mut killed) = (Vec::new(), Vec::new());
    for version in 1..=ROUNDS {
        changed.push(longest_outage(host, || deploy(version))?);
        sleep(STEADY);
        killed.push(longest_outage(host, || kill(host))?);
    }
    Ok([changed, killed].map(|mut all| all.select_nth_unstable(ROUNDS / 2).1.as_secs_f64()))
}

/// Kills the process itself: Docker does not restart a container after `docker kill`.
fn kill(host: &Host) -> Result<()> {
    let running = host.engine().get("/containers/json")?;
    let seen = host.engine().inspect(running[0]["Id"].as_str().context("nothing runs")?)?;
    let pid = seen["State"]["Pid"]
        .as_u64()
        .filter(|pid| *pid > 0)
        .context("the container has no process")?;
    output(Command::new("kill").args(["-KILL", &pid.to_string()])).map(drop)
}

fn longest_outage(host: &Host, act: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let address = SocketAddr::from((host.address(), PORT));
    let watch = std::thread::spawn(move || {
        let (since, mut answered) = (stopwatch(), vec![Duration::ZERO]);
        while since() < WATCH {
            answered.extend(request_health(address).ok().map(|()| since()));
            sleep(PAUSE);
        }
        answered.push(since());
        answered.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max()
    });
    act()?;
    let outage = watch.join().ok().flatten().context("the client panicked")?;
    request_health(address).context("the port did not recover")?;
    Ok(outage)
}

fn request_health(address: SocketAddr) -> std::io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /health HTTP/1.1\r\nHost: db\r\n\r\n")?;
    stream.read_exact(&mut [0])
}
