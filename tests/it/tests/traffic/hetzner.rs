//! The manual's `entry.command` for Hetzner, with Debian's `hcloud` against a mock of the API.

use anyhow::{Context, Result, ensure};
use jaco_lab::{Program, until};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

const PAGE: &str = include_str!("../../../../docs/reference/entry.md");
const TOKEN: &str = "0123456789012345678901234567890123456789012345678901234567890123";
const ADDRESS: &str = "203.0.113.10";

/// A project with one floating address, in which `node-2` has the id 2.
struct Project {
    holder: Option<u64>,
}

#[test]
fn the_script_for_hetzner_assigns_the_address_unless_the_node_has_it() -> Result<()> {
    for holder in [None, Some(1), Some(2)] {
        let mut project = Project { holder };
        ensure!(run_script(&mut project, TOKEN)?, "it fails with the holder {holder:?}");
        ensure!(project.holder == Some(2));
    }
    let wrong_token = TOKEN.replace('0', "1");
    ensure!(!run_script(&mut Project { holder: None }, &wrong_token)?, "a refusal is ignored");
    Ok(())
}

/// Returns true if the script succeeds. Only the directory of its token differs from the manual.
fn run_script(project: &mut Project, token: &str) -> Result<bool> {
    let block = PAGE.split("```").find(|block| block.contains("HCLOUD_TOKEN"));
    let script = block.and_then(|block| block.strip_prefix("sh\n")).context("no script")?;
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("hetzner.token"), format!("{token}\n"))?;
    let hcloud = Program::fetch("hcloud-cli", "hcloud")?;
    let programs = hcloud.path().parent().context("no directory")?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let mut child = Command::new("/bin/sh")
        .args(["-c", &script.replace("/etc/jaco/", "./"), "assign-entry", ADDRESS, "node-2"])
        .current_dir(&directory)
        .env_clear()
        .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
        .env("HCLOUD_CONFIG", "none.toml")
        .env("HCLOUD_ENDPOINT", format!("http://{}", listener.local_addr()?))
        .spawn()?;
    until("the script to end", Duration::from_secs(60), || {
        match listener.accept() {
            Ok((socket, _)) => project.serve(&socket)?,
            Err(error) => ensure!(error.kind() == ErrorKind::WouldBlock, "{error}"),
        }
        Ok(child.try_wait()?.map(|status| status.success()))
    })
}

impl Project {
    fn serve(&mut self, mut socket: &TcpStream) -> Result<()> {
        let mut reader = BufReader::new(socket);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(reader.read_line(&mut head)? > 0, "the request is cut short");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
        let mut body = vec![0; length.unwrap_or("0").parse::<usize>()?];
        reader.read_exact(&mut body)?;
        let (status, answer) = if head.contains(&format!("Bearer {TOKEN}\r\n")) {
            self.answer(head.split(' ').nth(1).context("no target")?, &body)?
        } else {
            (401, refusal("unauthorized"))
        };
        let response =
            format!("HTTP/1.0 {status} -\r\nContent-Type: application/json\r\n\r\n{answer}");
        Ok(socket.write_all(response.as_bytes())?)
    }

    fn answer(&mut self, target: &str, body: &[u8]) -> Result<(u16, Value)> {
        let action = json!({ "id": 9, "status": "success", "progress": 100 });
        let address = json!({ "id": 7, "type": "ipv4", "ip": ADDRESS, "server": self.holder });
        let answer = match target.split_once('=').unwrap_or((target, "")) {
            ("/servers?name", "node-2") => json!({ "servers": [{ "id": 2, "name": "node-2" }] }),
            ("/floating_ips?name", ADDRESS) => json!({ "floating_ips": [address] }),
            ("/floating_ips/7/actions/assign", _) => {
                let wanted = serde_json::from_slice::<Value>(body)?["server"].as_u64();
                if wanted == self.holder {
                    return Ok((422, refusal("floating_ip_assigned")));
                }
                self.holder = wanted;
                json!({ "action": action })
            }
            ("/actions?id", _) => json!({ "actions": [action] }),
            _ => return Ok((404, refusal("not_found"))),
        };
        Ok((200, answer))
    }
}

fn refusal(code: &str) -> Value {
    json!({ "error": { "code": code, "message": code } })
}
