//! A webhook that collects the alerts of a lab's cluster.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use anyhow::{Context, Result, ensure};
use jaco_lab::{Lab, until_every};
use serde_json::{Value, json};

use super::shop::{GROUP, POLL_INTERVAL, TIMEOUT};

/// The messages that have arrived, oldest first.
pub(super) struct Inbox {
    address: SocketAddr,
    messages: Arc<Mutex<Vec<Value>>>,
}

impl Inbox {
    /// Listens on the lab's bridge until this process ends.
    pub(super) fn open(lab: &Lab) -> Result<Inbox> {
        let listener = TcpListener::bind((lab.address(), 0))?;
        let inbox = Inbox { address: listener.local_addr()?, messages: Arc::default() };
        let messages = Arc::clone(&inbox.messages);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // A daemon repeats a message that was not confirmed.
                let message = receive(stream).ok();
                messages.lock().unwrap_or_else(PoisonError::into_inner).extend(message);
            }
        });
        Ok(inbox)
    }

    /// Returns the channel for `notify`.
    pub(super) fn channel(&self) -> Value {
        json!({ "type": "webhook", "url": format!("http://{}/", self.address) })
    }

    /// Waits until the incidents that have not ended are of exactly these kinds.
    pub(super) fn await_open(&self, kinds: &[&str]) -> Result<()> {
        // The time until an incident ends doubles with each return.
        until_every(&format!("only the alerts {kinds:?}"), TIMEOUT * 2, POLL_INTERVAL, || {
            let messages = self.messages();
            let by_incident =
                messages.iter().map(|message| (message["incident"].as_str(), message));
            let latest = BTreeMap::from_iter(by_incident).into_values();
            let open = latest.filter(|message| message["status"] == "firing");
            let open = Vec::from_iter(open.filter_map(|message| message["kind"].as_str()));
            Ok((open == kinds).then_some(()))
        })
        .with_context(|| self.story())
    }

    /// Prints all messages, and checks that they tell of the lost host, the wait and the promotion.
    pub(super) fn tells_of_lost_database(&self, host: &str) -> Result<()> {
        print!("the alerts of round 1:\n{}", self.story());
        let mut alerts = self.messages();
        alerts.retain(|message| message["status"] == "firing");
        let expected = [
            ("node_lost", host, [host, "down"]),
            ("service_down", GROUP, [host, "standby"]),
            ("data_diverged", GROUP, [host, "only in that copy"]),
        ];
        for (kind, subject, words) in expected {
            let is_told = alerts.iter().any(|alert| {
                let text = format!("{} {}", alert["summary"], alert["hint"]);
                alert["kind"] == kind
                    && alert["subject"] == subject
                    && words.iter().all(|word| text.contains(word))
            });
            ensure!(is_told, "no alert {kind} for {subject} has {words:?}");
        }
        ensure!(alerts.len() == expected.len(), "there are further alerts");
        Ok(())
    }

    fn messages(&self) -> Vec<Value> {
        self.messages.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn story(&self) -> String {
        let line = |message: &Value| {
            let parts = ["title", "summary", "hint"].map(|key| message[key].as_str());
            format!("  {}\n", Vec::from_iter(parts.into_iter().flatten()).join(" | "))
        };
        self.messages().iter().map(line).collect()
    }
}

fn receive(mut stream: TcpStream) -> Result<Value> {
    // The sender may lose its power.
    stream.set_read_timeout(Some(POLL_INTERVAL * 10))?;
    let mut reader = BufReader::new(&stream);
    let mut length = 0;
    for line in reader.by_ref().lines() {
        let line = line?.to_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
    }
    let message = serde_json::from_reader(reader.take(length))?;
    stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")?;
    Ok(message)
}
