//! Container DNS: node loss and partitions, different C libraries, and RFC 8906 conformance.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::dns_watch::DnsWatch;
use jaco_it::traffic::network_matrix::echo;
use jaco_it::traffic::topology::{Endpoint, Topology};
use jaco_it::{ALL, Cluster, Run, pause, unix_ms, with_cluster};
use jaco_lab::until;
use serde_json::json;

const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);

/// Time for which a node stays dead, long enough for its replicas to move.
const DEAD: Duration = Duration::from_secs(15);

/// Duration of the partition.
const CUT: Duration = Duration::from_secs(30);

/// The image with clients of several C libraries.
const CLIENTS: &str = "jaco-clients:dev";

#[test]
fn names_are_right_through_deaths_and_partitions() -> Result<()> {
    with_cluster("names", 3, 3, |c| {
        let files = client_files(c)?;
        c.lab().import_files_everywhere(&files, CLIENTS)?;
        for (name, image) in [("alpha", CLIENTS), ("beta", jaco_it::IMAGE)] {
            let web = echo(&json!({ "image": image, "deploy": { "replicas": 3 } }));
            c.node(0).deploy(name, json!({ "services": { "web": web } }))?;
        }
        let topology = Topology::discover(c, &ALL, &["alpha", "beta"])?;
        ensure!(topology.endpoints.len() == 6, "{topology:#?}");
        every_resolver_finds_the_same(&topology)?;
        answers_conform_to_rfc_8906(&topology)?;
        eprintln!("{}", a_dead_node_is_removed_from_answers(c, &topology)?);
        let topology = Topology::discover(c, &ALL, &["alpha", "beta"])?;
        eprintln!("{}", a_partition_heals(c, &topology)?);
        Ok(())
    })
}

/// Returns the service and replica names of a deployment.
fn names_of(topology: &Topology, deployment: &str) -> Vec<String> {
    let own = topology.endpoints.iter().filter(|endpoint| endpoint.deployment == deployment);
    let services = ["web", "tasks.web"]
        .into_iter()
        .flat_map(|name| [name.to_owned(), format!("{name}.{deployment}.jaco.internal")]);
    services.chain(own.map(|endpoint| endpoint.replica.clone())).collect()
}

fn addresses<'s>(endpoints: impl Iterator<Item = &'s Endpoint>) -> BTreeSet<Ipv4Addr> {
    endpoints.map(Endpoint::address).collect()
}

fn watch_from(c: &Cluster, topology: &Topology, nodes: &[usize]) -> Result<Vec<DnsWatch>> {
    let from = topology.endpoints.iter().filter(|endpoint| nodes.contains(&endpoint.node));
    let watches = from.map(|endpoint| {
        let names = names_of(topology, &endpoint.deployment);
        DnsWatch::start(c, topology, endpoint, &names)
    });
    watches.collect()
}

/// Waits until every name resolves to exactly its current replicas.
fn wait_until_names_resolve(c: &Cluster, watches: &[DnsWatch]) -> Result<()> {
    let mut last = String::new();
    until("all names to be right", RECOVERY_TIMEOUT, || {
        let Ok(topology) = Topology::discover(c, &ALL, &["alpha", "beta"]) else { return Ok(None) };
        let wrong = watches.iter().flat_map(|one| {
            let answers = one.last().unwrap_or_default();
            let own = one.replica.split('-').next().unwrap_or_default().to_owned();
            names_of(&topology, &own).into_iter().filter_map({
                let endpoints = &topology.endpoints;
                move |name| {
                    let named = endpoints.iter().filter(|endpoint| endpoint.deployment == own);
                    let named = addresses(named.filter(|endpoint| {
                        name.contains("web.") || name.ends_with("web") || endpoint.replica == name
                    }));
                    let is = answers.get(&name).map(|answer| answer.addresses.clone());
                    (is.as_ref() != Some(&named))
                        .then(|| format!("{}: {name} is {is:?}, not {named:?}", one.replica))
                }
            })
        });
        let wrong: Vec<String> = wrong.collect();
        last = wrong.join("\n");
        Ok((wrong.is_empty() && topology.endpoints.len() == 6).then_some(()))
    })
    .with_context(|| last.clone())
}

fn a_dead_node_is_removed_from_answers(c: &mut Cluster, topology: &Topology) -> Result<String> {
    let watches = watch_from(c, topology, &[0, 1])?;
    wait_until_names_resolve(c, &watches)?;
    let dead = addresses(topology.endpoints.iter().filter(|endpoint| endpoint.node == 2));
    let host = c.node(2).host().clone();
    let since = unix_ms();
    c.node_mut(2).daemon().kill()?;
    host.power_off()?;
    pause(DEAD);
    let line = wait_until_unnamed(&watches, &dead, since, "a node was killed")?;
    host.power_on()?;
    c.node_mut(2).daemon().start_again()?;
    c.healthy(&ALL)?;
    wait_until_names_resolve(c, &watches)?;
    Ok(line)
}

fn a_partition_heals(c: &Cluster, topology: &Topology) -> Result<String> {
    let watches = watch_from(c, topology, &ALL)?;
    wait_until_names_resolve(c, &watches)?;
    let is_isolated = |endpoint: &&Endpoint| endpoint.node == 2;
    let isolated = addresses(topology.endpoints.iter().filter(is_isolated));
    let rest = addresses(topology.endpoints.iter().filter(|endpoint| !is_isolated(endpoint)));
    let since = unix_ms();
    c.lab().isolate(c.node(2).name())?;
    pause(CUT);
    let (inside, outside): (Vec<DnsWatch>, Vec<DnsWatch>) = watches.into_iter().partition(|one| {
        topology
            .endpoints
            .iter()
            .any(|endpoint| endpoint.node == 2 && endpoint.replica == one.replica)
    });
    let first = wait_until_unnamed(&outside, &isolated, since, "a node was cut off")?;
    let second = wait_until_unnamed(&inside, &rest, since, "a node is alone")?;
    c.lab().heal()?;
    c.healthy(&ALL)?;
    wait_until_names_resolve(c, &[outside, inside].into_iter().flatten().collect::<Vec<_>>())?;
    Ok(format!("{first}\n{second}"))
}

/// Waits until no answer names an address of `gone`, and describes how long they were named.
fn wait_until_unnamed(
    watches: &[DnsWatch],
    gone: &BTreeSet<Ipv4Addr>,
    since: u64,
    fault: &str,
) -> Result<String> {
    let mut longest = Duration::ZERO;
    for one in watches {
        let last = until("no stale answer", RECOVERY_TIMEOUT, || {
            let now = unix_ms();
            let last = one.last_returned(gone, since, now)?.context("they were never named")?;
            Ok((last < now).then_some(last))
        });
        let last =
            last.with_context(|| format!("{fault}: {}: {:#?}", one.replica, one.answers()))?;
        longest = longest.max(Duration::from_millis(last.saturating_sub(since)));
    }
    Ok(format!("{fault}: {} containers got stale answers for {longest:?}", watches.len()))
}

/// Returns the probe (static glibc), getent (dynamic glibc) and a musl program.
fn client_files(c: &Cluster) -> Result<Vec<(String, Vec<u8>)>> {
    let mut files = vec![("probe".to_owned(), fs::read(c.probe())?)];
    files.extend(jaco_it::with_libraries(
        &jaco_lab::Program::fetch("libc-bin", "getent")?,
        "usr/bin/getent",
    )?);
    let directory = tempfile::tempdir()?;
    let (source, program) = (directory.path().join("resolve.c"), directory.path().join("resolve"));
    fs::write(&source, RESOLVE)?;
    let compile = |source: &Path, program: &Path| {
        let mut command = Command::new("musl-gcc");
        command.args(["-static", "-o"]).arg(program).arg(source);
        Run::of(&mut command)?.exits(0)
    };
    compile(&source, &program)?;
    files.push(("musl".to_owned(), fs::read(&program)?));
    Ok(files)
}

/// Prints the IPv4 addresses of a name.
const RESOLVE: &str = r#"
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

int main(int count, char **words) {
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *found, *one;
    char text[INET6_ADDRSTRLEN];
    if (count != 2 || getaddrinfo(words[1], NULL, &hints, &found) != 0)
        return 2;
    for (one = found; one; one = one->ai_next) {
        if (one->ai_family != AF_INET)
            return 3;
        struct sockaddr_in *address = (struct sockaddr_in *)one->ai_addr;
        puts(inet_ntop(AF_INET, &address->sin_addr, text, sizeof text));
    }
    return 0;
}
"#;

/// glibc and musl both query A and AAAA concurrently, but in different ways.
fn every_resolver_finds_the_same(topology: &Topology) -> Result<()> {
    let alpha: Vec<&Endpoint> =
        topology.endpoints.iter().filter(|s| s.deployment == "alpha").collect();
    let all = addresses(alpha.iter().copied());
    for from in &alpha {
        let run = |words: &[&str]| {
            let mut command = Command::new("nsenter");
            command.arg(format!("--target={}", from.pid)).args(["--net", "--mount", "--"]);
            Run::of(command.args(words))
        };
        let mut names: Vec<(String, BTreeSet<Ipv4Addr>)> = [
            "web",
            "WEB",
            "web.alpha",
            "web.jaco.internal",
            "web.alpha.jaco.internal",
            "tasks.web",
        ]
        .into_iter()
        .map(|name| (name.to_owned(), all.clone()))
        .collect();
        names.extend(alpha.iter().map(|s| (s.replica.clone(), [s.address()].into())));
        let unknown = ["nobody", "web.beta", "web.beta.jaco.internal", "beta-web-0"];
        names.extend(unknown.map(|name| (name.to_owned(), BTreeSet::new())));
        for (name, wanted) in names {
            for client in [
                &["/usr/bin/getent", "ahostsv4", &name][..],
                &["/usr/bin/getent", "ahosts", &name],
                &["/musl", &name],
                &["/probe", "client", "resolve", &name],
            ] {
                let found = run(client)?;
                let words = found.stdout.lines().filter_map(|line| line.split_whitespace().next());
                let answers: BTreeSet<Ipv4Addr> =
                    words.filter_map(|word| word.parse().ok()).collect();
                ensure!(answers == wanted, "{}: {name} is {answers:?}: {found:?}", from.replica);
                ensure!((found.code == Some(0)) != wanted.is_empty(), "{found:?}");
            }
        }
    }
    Ok(())
}

/// RFC 8906, section 8, as its `dig` commands: what the answer must and must not contain.
const RFC_8906_CASES: [(&str, &[&str], &[&str]); 19] = [
    ("+noedns +noad +norec", &["NOERROR", "ANSWER: 3"], &["OPT PSEUDO", " ad"]),
    ("+noedns +noad +norec -t TYPE1000", &["NOERROR", "ANSWER: 0", "SOA"], &[]),
    ("+noedns +noad +norec -t AAAA", &["NOERROR", "ANSWER: 0", "SOA"], &[]),
    ("+noedns +noad +norec +cd", &["NOERROR"], &[" ad", "FORMERR"]),
    ("+noedns +ad +norec", &["NOERROR"], &["FORMERR"]),
    ("+noedns +noad +norec +zflag", &["NOERROR"], &["MBZ"]),
    ("+noedns +noad +rec", &["NOERROR", " rd"], &[]),
    ("+noedns +noad +opcode=15 +norec +header-only", &["NOTIMP"], &["ANSWER: 3"]),
    ("+noedns +noad +norec +tcp", &["NOERROR", "(TCP)"], &[]),
    ("+edns=0 +nocookie +noad +norec", &["NOERROR", "EDNS: version: 0"], &["COOKIE"]),
    ("+edns=1 +noednsneg +nocookie +noad +norec", &["BADVERS", "EDNS: version: 0"], &["ANSWER: 3"]),
    ("+edns=0 +nocookie +noad +norec +ednsopt=100", &["NOERROR", "version: 0"], &["OPT=100"]),
    ("+edns=0 +nocookie +noad +norec +ednsflags=0x40", &["NOERROR", "version: 0"], &["MBZ"]),
    ("+edns=1 +noednsneg +nocookie +noad +norec +ednsflags=0x40", &["BADVERS"], &["MBZ"]),
    ("+edns=1 +noednsneg +nocookie +noad +norec +ednsopt=100", &["BADVERS"], &["OPT=100"]),
    ("+edns=0 +nocookie +noad +norec +dnssec", &["NOERROR", "flags: do"], &[]),
    ("+edns=1 +noednsneg +nocookie +noad +norec +dnssec", &["BADVERS"], &[]),
    ("+norec +noad +cookie +nsid +expire +subnet=0.0.0.0/0", &["NOERROR", "ANSWER: 3"], &["NSID"]),
    (
        "+edns=0 +nocookie +noad +norec +bufsize=512 +dnssec +ignore",
        &["NOERROR"],
        &["MSG SIZE  rcvd: 5"],
    ),
];

fn answers_conform_to_rfc_8906(topology: &Topology) -> Result<()> {
    let from = &topology.endpoints[0];
    let gateway =
        topology.bridges.iter().find(|bridge| bridge.has_endpoint(from)).context("no gateway")?;
    let dig = |more: &str| {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/proc/{}/ns/net", from.pid)).args(["--", "dig", "+tries=1"]);
        command.arg(format!("@{}", gateway.gateway)).arg("web.alpha.jaco.internal");
        Run::of(command.args(more.split_whitespace()))?.exits(0)
    };
    for (question, must, must_not) in RFC_8906_CASES {
        let answer = dig(question)?.stdout;
        let lacks: Vec<_> = must.iter().filter(|part| !answer.contains(*part)).collect();
        let has: Vec<_> = must_not.iter().filter(|part| answer.contains(*part)).collect();
        ensure!(lacks.is_empty() && has.is_empty(), "{question}: {lacks:?} {has:?}\n{answer}");
    }
    // Queries that are rejected, each with its own kind of answer.
    for (question, must) in [
        ("-t AXFR +noedns", "Transfer failed"),
        ("-c CH +noedns +norec", "REFUSED"),
        ("-t ANY +notcp +noedns +norec", "HINFO"),
    ] {
        let answer = dig(question)?.stdout;
        ensure!(answer.contains(must), "{question}: no {must}\n{answer}");
    }
    Ok(())
}
