//! Reads the counters of containers from their cgroups (v1 or v2).
//!
//! The engine has the same figures, but older ones need a second for each reading.

use crate::processes;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The counters of a container at one moment. A counter that the kernel lacks is 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub cpu_ns: u64,
    /// Bytes without the inactive file cache, as `docker stats` counts.
    pub memory: u64,
    /// The inactive file cache.
    pub memory_cache: u64,
    /// The most bytes since the container's start, with all the file cache of that moment.
    pub memory_peak: u64,
    /// The container's limit, or else the host's memory.
    pub memory_limit: u64,
    /// Bytes received and sent.
    pub network: (u64, u64),
    /// Bytes read and written.
    pub block: (u64, u64),
    pub pids: u64,
}

/// The files with the counters of one running container. Its methods block.
#[derive(Debug)]
pub struct Cgroup {
    /// The directory of each controller of v1, and that of v2 under the empty name.
    directories: BTreeMap<String, PathBuf>,
    /// The directory `/proc`, and that of one of the container's processes.
    proc: PathBuf,
    process: PathBuf,
}

impl Cgroup {
    /// Finds those of the containers that have a process, by their whole ids. Returns `None` if
    /// `/proc` hides the processes of other users.
    pub fn find(containers: &BTreeSet<String>) -> Option<BTreeMap<String, Cgroup>> {
        fs::read_to_string("/proc/1/cgroup").ok()?;
        let mut found = BTreeMap::new();
        for (pid, cgroups) in processes::all() {
            let mut words = cgroups.split(|letter: char| !letter.is_ascii_alphanumeric());
            if let Some(id) = words.find(|word| containers.contains(*word)) {
                let cgroup =
                    || Cgroup::new(Path::new("/"), pid.as_raw_nonzero().get(), &cgroups, id);
                found.entry(id.to_owned()).or_insert_with(cgroup);
            }
        }
        Some(found)
    }

    /// `cgroups` is the text of `/proc/PID/cgroup`.
    fn new(root: &Path, pid: i32, cgroups: &str, container: &str) -> Cgroup {
        let mut directories = BTreeMap::new();
        for (names, path) in
            cgroups.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"))
        {
            // An init system in the container moves its processes to groups further down.
            let Some(depth) = path.split('/').position(|part| part.contains(container)) else {
                continue;
            };
            let mut directory = root.join("sys/fs/cgroup").join(names);
            directory.extend(path.split('/').take(depth + 1));
            directories.extend(names.split(',').map(|name| (name.to_owned(), directory.clone())));
        }
        let proc = root.join("proc");
        Cgroup { directories, process: proc.join(pid.to_string()), proc }
    }

    /// Returns `None` if the group is gone, or not mounted where this process can see it.
    pub fn counters(&self) -> Option<Counters> {
        let counters = self.own_counters()?;
        let host = field(&read(&self.proc.join("meminfo")), "MemTotal:") * 1_024;
        let memory_limit = counters.memory_limit.min(host);
        Some(Counters { memory_limit, network: self.network(), ..counters })
    }

    /// Like [`Cgroup::counters`], but reads only the group's own files. So the result has no
    /// traffic, and a limit that may exceed the host's memory.
    pub fn own_counters(&self) -> Option<Counters> {
        let is_v1 = self.directories.contains_key("cpuacct");
        if is_v1 { self.v1() } else { self.v2() }
    }

    fn v1(&self) -> Option<Counters> {
        let cache = field(&self.text("memory", "memory.stat"), "total_inactive_file");
        let usage = self.number("memory", "memory.usage_in_bytes").unwrap_or(0);
        let io = self.text("blkio", "blkio.throttle.io_service_bytes_recursive");
        Some(Counters {
            memory: usage.saturating_sub(cache),
            memory_cache: cache,
            memory_peak: self.number("memory", "memory.max_usage_in_bytes").unwrap_or(0),
            memory_limit: self.number("memory", "memory.limit_in_bytes").unwrap_or(u64::MAX),
            block: (field(&io, "Read"), field(&io, "Write")),
            pids: self.number("pids", "pids.current").unwrap_or(0),
            // Read last, so that a group that is removed meanwhile has no reading.
            cpu_ns: self.number("cpuacct", "cpuacct.usage")?,
            ..Counters::default()
        })
    }

    fn v2(&self) -> Option<Counters> {
        let cache = field(&self.text("", "memory.stat"), "inactive_file");
        let io = self.text("", "io.stat");
        Some(Counters {
            memory: self.number("", "memory.current").unwrap_or(0).saturating_sub(cache),
            memory_cache: cache,
            memory_peak: self.number("", "memory.peak").unwrap_or(0),
            memory_limit: self.number("", "memory.max").unwrap_or(u64::MAX),
            block: (field(&io, "rbytes"), field(&io, "wbytes")),
            pids: self.number("", "pids.current").unwrap_or(0),
            cpu_ns: values(&self.text("", "cpu.stat"), "usage_usec").next()? * 1_000,
            ..Counters::default()
        })
    }

    /// A container in the host's network has no traffic of its own.
    fn network(&self) -> (u64, u64) {
        let [own, host] = [&self.process, &self.proc.join("self")]
            .map(|process| interfaces(&read(&process.join("net/dev"))));
        if own.keys().eq(host.keys()) {
            return (0, 0);
        }
        own.values().fold((0, 0), |sum, bytes| (sum.0 + bytes.0, sum.1 + bytes.1))
    }

    fn number(&self, controller: &str, file: &str) -> Option<u64> {
        self.text(controller, file).trim().parse().ok()
    }

    fn text(&self, controller: &str, file: &str) -> String {
        self.directories
            .get(controller)
            .map(|directory| read(&directory.join(file)))
            .unwrap_or_default()
    }
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Sums the values of `key`, which has one for each device in the files about I/O.
fn field(text: &str, key: &str) -> u64 {
    values(text, key).sum()
}

/// Returns the numbers of all `key number` and `key=number`.
fn values(text: &str, key: &str) -> impl Iterator<Item = u64> {
    let words = text.split([' ', '\n', '=']).filter(|word| !word.is_empty());
    let pairs = words.clone().zip(words.skip(1));
    pairs.filter(move |(word, _)| *word == key).filter_map(|(_, value)| value.parse().ok())
}

/// Parses `/proc/net/dev` into the bytes that each interface but the loopback received and sent.
fn interfaces(table: &str) -> BTreeMap<String, (u64, u64)> {
    let row = |line: &str| {
        let (name, numbers) = line.trim().split_once(':').filter(|(name, _)| *name != "lo")?;
        let column = |index| numbers.split_whitespace().nth(index)?.parse().ok();
        Some((name.to_owned(), (column(0)?, column(8)?)))
    };
    table.lines().filter_map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEVICES: &str = "Inter-|   Receive   |  Transmit\n face |bytes    packets\n\
        lo: 900 9 0 0 0 0 0 0 900 9 0 0 0 0 0 0\n  eth0: 10 1 0 0 0 0 0 0 20 1 0 0 0 0 0 0\n\
        eth1:1 1 0 0 0 0 0 0 2 1 0 0 0 0 0 0\n";

    fn counters(cgroups: &str, files: &[(&str, &str)]) -> Option<Counters> {
        let root = tempfile::tempdir().unwrap();
        let host = [("/proc/meminfo", "MemTotal:   8 kB\n"), ("/proc/7/net/dev", DEVICES)];
        for (name, text) in host.iter().chain(files) {
            let path = name.strip_prefix('/').map_or(format!("sys/fs/cgroup/{name}"), String::from);
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        Cgroup::new(root.path(), 7, cgroups, "abc").counters()
    }

    fn expected(memory_limit: u64, network: (u64, u64)) -> Counters {
        Counters {
            cpu_ns: 5_000,
            memory: 700,
            memory_cache: 300,
            memory_peak: 2_000,
            memory_limit,
            network,
            block: (4, 6),
            pids: 3,
        }
    }

    #[test]
    fn v2_is_read_at_the_top_of_the_container() {
        let cgroups = "0::/system.slice/docker-abc.scope/init.scope\n";
        let files = [
            ("system.slice/docker-abc.scope/cpu.stat", "usage_usec 5\nuser_usec 4\n"),
            ("system.slice/docker-abc.scope/memory.current", "1000\n"),
            ("system.slice/docker-abc.scope/memory.peak", "2000\n"),
            ("system.slice/docker-abc.scope/memory.stat", "active_file 9\ninactive_file 300\n"),
            ("system.slice/docker-abc.scope/memory.max", "max\n"),
            (
                "system.slice/docker-abc.scope/io.stat",
                "8:0 rbytes=1 wbytes=6\n8:1 rbytes=3 wios=1\n",
            ),
            ("system.slice/docker-abc.scope/pids.current", "3\n"),
        ];
        assert_eq!(counters(cgroups, &files), Some(expected(8_192, (11, 22))));
        assert_eq!(counters(cgroups, &[]), None);
    }

    #[test]
    fn v1_is_read_by_controller_and_the_hosts_traffic_does_not_count() {
        let cgroups =
            "4:pids:/d/abc\n3:blkio:/d/abc\n2:memory:/d/abc\n1:cpu,cpuacct:/d/abc\n0::/\n";
        let io = "8:0 Read 4\n8:0 Write 6\n8:0 Total 10\nTotal 10\n";
        let files = [
            ("cpu,cpuacct/d/abc/cpuacct.usage", "5000\n"),
            ("memory/d/abc/memory.usage_in_bytes", "1000\n"),
            ("memory/d/abc/memory.max_usage_in_bytes", "2000\n"),
            ("memory/d/abc/memory.stat", "inactive_file 1\ntotal_inactive_file 300\n"),
            ("memory/d/abc/memory.limit_in_bytes", "4096\n"),
            ("blkio/d/abc/blkio.throttle.io_service_bytes_recursive", io),
            ("pids/d/abc/pids.current", "3\n"),
            ("/proc/self/net/dev", DEVICES),
        ];
        assert_eq!(counters(cgroups, &files), Some(expected(4_096, (0, 0))));
    }
}
