//! Checks this host's Docker Engine: its version, live-restore and the back end of its firewall.

use super::Check;
use jaco_runtime::Engine;

/// Checks that this user can reach the engine, and that JACO supports it.
pub(super) fn checks(docker_host: &str) -> Vec<Check> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string());
    let checks = runtime.and_then(|runtime| runtime.block_on(query(docker_host)));
    let hint = "JACO needs Docker 20.10 or newer, and permission to use its socket";
    checks.unwrap_or_else(|message| vec![Check::fail("docker", message, hint)])
}

async fn query(docker_host: &str) -> Result<Vec<Check>, String> {
    let engine = Engine::connect(docker_host).await.map_err(|error| error.to_string())?;
    let facts = engine.facts().await.map_err(|fault| fault.reason)?;
    let version = format!("Engine {}, API {}", facts.version, facts.api);
    let can_enable_live_restore = engine.can_enable_live_restore().await.unwrap_or(false);
    let mut checks = vec![running_engine(version, can_enable_live_restore)];
    if engine.uses_nftables().await.map_err(|fault| fault.reason)? {
        checks.push(nftables_back_end());
    }
    Ok(checks)
}

/// Recommends live-restore. It is safe for singletons, because the lease watchdog needs no engine.
fn running_engine(version: String, can_enable_live_restore: bool) -> Check {
    let hint = "to keep containers running while Docker restarts, set \"live-restore\": true in \
                /etc/docker/daemon.json and reload Docker";
    Check { hint: can_enable_live_restore.then(|| hint.to_owned()), ..Check::ok("docker", version) }
}

/// Only warns, because the bridges that we create from Docker 28 on need no `DOCKER-USER` chain: in
/// their mode `nat-unprotected`, the engine drops nothing. The daemon enables forwarding, but at boot
/// it starts after the engine.
fn nftables_back_end() -> Check {
    let message = "Docker uses its nftables back end, with which JACO is not tested, and which \
                   does not start at boot unless IP forwarding is on";
    let hint = "keep net.ipv4.ip_forward=1 in /etc/sysctl.d; to end this warning, set \
                \"firewall-backend\": \"iptables\" in /etc/docker/daemon.json";
    Check::warn("docker_firewall", message, hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_cli::exports::check::Grade;
    use serde_json::{Value, json};
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::UnixListener;

    #[test]
    fn an_engine_that_is_not_there_fails() {
        assert_eq!(checks("unix:///nonexistent/docker.sock")[0].result, Grade::Fail);
    }

    #[test]
    fn live_restore_is_only_a_recommendation() {
        for is_off in [true, false] {
            let check = running_engine(String::new(), is_off);
            assert_eq!((check.result, check.hint.is_some()), (Grade::Ok, is_off));
        }
    }

    /// Answers `/version` and `/info` with one document.
    async fn serve_engine(listener: UnixListener, firewall: Value) -> std::io::Result<()> {
        let time = "2026-01-01T00:00:00Z";
        let body = json!({ "ApiVersion": "1.52", "SystemTime": time, "FirewallBackend": firewall });
        let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{body}");
        loop {
            let (mut stream, _) = listener.accept().await?;
            let mut request = BufReader::new(&mut stream).lines();
            while request.next_line().await?.is_some_and(|line| !line.is_empty()) {}
            stream.write_all(response.as_bytes()).await?;
        }
    }

    #[tokio::test]
    async fn only_the_nftables_back_end_gets_a_warning() {
        for (firewall, wanted) in [
            (Value::Null, vec![Grade::Ok]),
            (json!({ "Driver": "iptables+firewalld" }), vec![Grade::Ok]),
            (json!({ "Driver": "nftables" }), vec![Grade::Ok, Grade::Warn]),
            (json!({ "Driver": "nftables+firewalld" }), vec![Grade::Ok, Grade::Warn]),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let socket = directory.path().join("docker.sock");
            let listener = UnixListener::bind(&socket).unwrap();
            let docker_host = format!("unix://{}", socket.display());
            let checks = tokio::select! {
                checks = query(&docker_host) => checks.unwrap(),
                ended = serve_engine(listener, firewall) => panic!("{ended:?}"),
            };
            assert_eq!(Vec::from_iter(checks.iter().map(|check| check.result)), wanted);
        }
    }
}
