//! `cargo xtask bench inside`: `exec`, `cp` and `port-forward`, compared with Docker and OpenSSH.

mod alarms;
mod testbed;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use argh::FromArgs;
use jaco_lab::ensure_ssh_tools;

use self::testbed::{CLIENT, JACO_PORT, SERVER, SSH_PORT, Testbed};
use crate::measure::{cost_of, median, ms, peak_rss_mb, reset_peak, rss_mb, timed};
use crate::{Figure, Goal, Reporter, on_lab};

const METHOD: &str = "Three nodes share one machine. The client runs on the first and uses its local \
    socket. The container runs on the second, next to Debian's sshd with its default ciphers. JACO and \
    its peer take turns, and figures are medians. Throughput includes the start of the command. Both \
    use the same file of random bytes in a directory that the container mounts, and each copy is \
    checked by its SHA-256. Forwards carry zeros from socat in the container. A stalled reader takes \
    1 MB of an endless stream and then nothing for 10 s; the figure is the largest growth of a \
    daemon's RSS. Meanwhile each node is asked for its view of the cluster five times a second. A \
    false alarm is a view with a suspect or down node, or without the first leader.";

const STARTS: usize = 21;
/// Reads a little to show that the stream flows, and stalls.
const STALL: &str = "{ head -c 1000000 | wc -c; sleep 10; }";

/// Work inside a container on another node, compared with docker exec, ssh, scp and ssh -L.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "inside")]
pub(crate) struct Inside {
    /// megabytes of each transfer (default 1000)
    #[argh(option, default = "1_000")]
    size: u64,
    /// repetitions of each transfer (default 3)
    #[argh(option, default = "3")]
    rounds: usize,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

/// Two scripts that move the same bytes.
struct Transfer<'a> {
    name: &'a str,
    own: &'a str,
    peer: (&'static str, &'a str),
    /// A script that prints the hash of the copy and removes it. Without one, the transfer prints its
    /// number of bytes.
    hash: Option<&'a str>,
}

impl Inside {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        ensure!(self.size > 0 && self.rounds > 0, "--size and --rounds must be at least 1");
        let mut reporter = Reporter::new("inside", self.json.clone(), write)?;
        ensure_ssh_tools()?;
        on_lab("bench-inside", self.jaco.clone(), 3, |binary, hosts| {
            let testbed = Testbed::new(binary, hosts, self.size * 1_000_000)?;
            let alarms = alarms::count_during(&testbed.cluster, || {
                starts(&testbed, &mut reporter)?;
                // Before the transfers, whose freed memory would hide a growth.
                stalls(&testbed, &mut reporter)?;
                self.transfers(&testbed, &mut reporter)
            })?;
            let name = "false alarms meanwhile";
            reporter.record(&Figure::new(name, alarms as f64, "views", Goal::AtMost(0.0)))
        })?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }

    fn transfers(&self, testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
        let read = |port| {
            let dd = "dd of=/dev/null bs=1M iflag=fullblock,count_bytes count=$BYTES";
            format!("LC_ALL=C {dd} </dev/tcp/127.0.0.1/{port} 2>&1 | tail -1 | cut -d' ' -f1")
        };
        let hash = Some("sha256sum <$DATA/copy && rm $DATA/copy");
        let (engine, container) = (testbed.server.docker_host(), &testbed.container);
        let through_docker =
            format!("ssh $SERVER docker -H {engine} exec {container} cat /data/source | wc -c");
        let transfers = [
            Transfer {
                name: "exec, output",
                own: "$JACO exec -T bench/app cat /data/source | wc -c",
                peer: ("ssh", "ssh $SERVER cat $DATA/source | wc -c"),
                hash: None,
            },
            Transfer {
                name: "exec, output, beside Docker over SSH",
                own: "$JACO exec -T bench/app cat /data/source | wc -c",
                peer: ("ssh docker exec", &through_docker),
                hash: None,
            },
            Transfer {
                name: "exec, input",
                own: "cat $DATA/source | $JACO exec -T bench/app wc -c",
                peer: ("ssh", "cat $DATA/source | ssh $SERVER wc -c"),
                hash: None,
            },
            Transfer {
                name: "cp out of the container",
                own: "$JACO cp bench/app:/data/source $DATA/copy",
                peer: ("scp", "scp -q $SERVER:$DATA/source $DATA/copy"),
                hash,
            },
            Transfer {
                name: "cp into the container",
                own: "$JACO cp $DATA/source bench/app:/data/copy",
                peer: ("scp", "scp -q $DATA/source $SERVER:$DATA/copy"),
                hash,
            },
            Transfer {
                name: "port-forward",
                own: &read(JACO_PORT),
                peer: ("ssh -L", &read(SSH_PORT)),
                hash: None,
            },
        ];
        let source_hash = testbed.shell("sha256sum <$DATA/source")?;
        transfers.iter().try_for_each(|transfer| {
            reporter.record(&self.compare(testbed, transfer, &source_hash)?)
        })
    }

    fn compare(
        &self,
        testbed: &Testbed,
        transfer: &Transfer<'_>,
        source_hash: &str,
    ) -> Result<Figure> {
        let rate = |script: &str| {
            testbed.shell("sync")?;
            let (time, printed) = timed(|| testbed.shell(script))?;
            let is_whole = match transfer.hash {
                Some(hash) => testbed.shell(hash)? == source_hash,
                None => printed == testbed.bytes.to_string(),
            };
            ensure!(is_whole, "other bytes have arrived: {script}");
            Ok(self.size as f64 / time.as_secs_f64())
        };
        let (mut own, mut peer) = (Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            own.push(rate(transfer.own)?);
            peer.push(rate(transfer.peer.1)?);
        }
        let name = format!("{}, {} MB", transfer.name, self.size);
        let figure = Figure::new(name, median(&mut own), "MB/s", Goal::RatioAtLeast(1.0));
        Ok(Figure { peer: Some((transfer.peer.0, median(&mut peer))), ..figure })
    }
}

fn starts(testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
    let (mut docker, mut near, mut far) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..STARTS {
        let mut command = testbed.server.docker(["exec", "-i", &testbed.container, "true"]);
        docker.push(ms(cost_of(&mut command)?.time));
        for (times, node) in [(&mut near, SERVER), (&mut far, CLIENT)] {
            let mut command =
                testbed.cluster.command(node, &["exec", "-T", "bench/app", "true"])?;
            times.push(ms(cost_of(&mut command)?.time));
        }
    }
    let peer = Some(("docker exec", median(&mut docker)));
    for (name, mut times) in [("start of exec", near), ("start of exec through another node", far)]
    {
        let figure = Figure::new(name, median(&mut times), "ms", Goal::RatioAtMost(1.2));
        reporter.record(&Figure { peer, ..figure })?;
    }
    Ok(())
}

fn stalls(testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
    let readers = [
        ("exec", format!("$JACO exec -T bench/app cat /dev/zero | {STALL}")),
        ("port-forward", format!("{STALL} </dev/tcp/127.0.0.1/{JACO_PORT}")),
    ];
    for (name, script) in readers {
        let daemons = testbed.cluster.pids();
        let before = daemons.iter().map(|&pid| reset_peak(pid).and_then(|()| rss_mb(pid)));
        let before = before.collect::<Result<Vec<_>>>()?;
        ensure!(testbed.shell(&script)? == "1000000", "nothing has arrived: {script}");
        let mut growth = 0_f64;
        for (pid, before) in daemons.into_iter().zip(before) {
            growth = growth.max(peak_rss_mb(pid)? - before);
        }
        let name = format!("{name} with a stalled reader, growth of daemon memory");
        reporter.record(&Figure::new(name, growth, "MB", Goal::AtMost(16.0)))?;
    }
    Ok(())
}
