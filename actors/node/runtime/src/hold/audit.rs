//! Finds out from the engine whether anything could write to the data of a hold, or to that of
//! a move whose services have stopped.
//!
//! The engine's events are watched during the hold. At its end they are read again up to the time
//! of the release, because the last ones may still be on their way.

use crate::engine::Engine;
use crate::error::error_message;
use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptionsBuilder;
use futures_util::{Stream, StreamExt as _};
use jaco_kit::Clock;
use jaco_model::data::{DataSource, Relation};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime_core::{DataMount, EngineFault, HoldKind, Writer};
use std::collections::{BTreeMap, HashMap};
use std::pin::pin;
use std::time::Duration;

const EVENTS: [&str; 6] = ["start", "unpause", "kill", "die", "extract-to-dir", "mount"];
const READ_WITHIN: Duration = Duration::from_secs(10);

/// The watch over some data, from its creation on.
#[derive(Debug)]
pub struct Audit {
    engine: Engine,
    cluster_id: String,
    held: Held,
    since_ns: u64,
}

/// The reason why the data may have changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Breach {
    /// Another container may write to this volume or host path.
    Writer { container: String, source: String },
    /// A held container has run, or the engine cannot tell.
    Other(String),
}

/// The containers and the data of a hold.
#[derive(Debug)]
struct Held {
    kind: HoldKind,
    /// The engine's ids.
    members: Vec<String>,
    /// The real path of each volume name and host path.
    sources: BTreeMap<String, String>,
}

impl Audit {
    /// Fails if a container other than the members may write to one of `sources`.
    pub(super) async fn begin(
        engine: &Engine,
        cluster_id: String,
        kind: HoldKind,
        members: &[String],
        sources: &[String],
    ) -> Result<Audit, Breach> {
        let audit = Audit::new(engine, cluster_id, kind, members, sources).await?;
        audit.check_writers().await?;
        Ok(audit)
    }

    /// Begins to watch data that no container uses. `sources` are engine names of volumes, or host
    /// paths.
    ///
    /// # Errors
    /// Fails if a running container of any owner may write to one of them.
    pub async fn begin_unused(
        engine: &Engine,
        cluster_id: String,
        sources: &[String],
    ) -> Result<Audit, Breach> {
        Audit::begin(engine, cluster_id, HoldKind::Stop, &[], sources).await
    }

    /// Fails if [`Audit::begin_unused`] would, once the containers that `will_stop` have stopped.
    pub async fn forecast(
        engine: &Engine,
        cluster_id: String,
        sources: &[String],
        will_stop: impl Fn(&Writer) -> bool + Send,
    ) -> Result<(), Breach> {
        let audit = Audit::new(engine, cluster_id, HoldKind::Stop, &[], sources).await?;
        audit.check_writers_except(will_stop).await
    }

    async fn new(
        engine: &Engine,
        cluster_id: String,
        kind: HoldKind,
        members: &[String],
        sources: &[String],
    ) -> Result<Audit, Breach> {
        let since_ns = Clock::wall_nanos();
        let sources =
            engine.real_paths(sources.iter().cloned().collect()).await.map_err(unknown)?;
        let held = Held { kind, members: members.to_vec(), sources };
        Ok(Audit { engine: engine.clone(), cluster_id, held, since_ns })
    }

    /// Completes when something could have written.
    pub async fn watch(&self) -> Breach {
        let mut events = pin!(self.events(None));
        while let Some(event) = events.next().await {
            if let Err(breach) = self.check_event(event).await {
                return breach;
            }
        }
        broken("the Docker Engine has stopped")
    }

    /// Fails if something could have written before this time, in nanoseconds of the wall clock.
    pub async fn finish(&self, until_ns: u64) -> Result<(), Breach> {
        let read = async {
            let mut events = pin!(self.events(Some(until_ns)));
            while let Some(event) = events.next().await {
                self.held.judge(&event?)?;
            }
            Ok(())
        };
        let read = tokio::time::timeout(READ_WITHIN, read).await;
        read.unwrap_or_else(|_| Err(broken("the Docker Engine does not answer")))?;
        self.check_writers().await
    }

    async fn check_event(&self, event: Result<EventMessage, Breach>) -> Result<(), Breach> {
        let event = event?;
        self.held.judge(&event)?;
        // No event tells that a host path was mounted.
        if event.action.as_deref() == Some("start") {
            self.check_writers().await?;
        }
        Ok(())
    }

    async fn check_writers(&self) -> Result<(), Breach> {
        self.check_writers_except(|writer| self.held.members.contains(&writer.id)).await
    }

    async fn check_writers_except(
        &self,
        is_exempt: impl Fn(&Writer) -> bool + Send,
    ) -> Result<(), Breach> {
        let writers = self.engine.writers(&self.cluster_id, None).await.map_err(unknown)?;
        for writer in &writers {
            if is_exempt(writer) {
                continue;
            }
            let source = writer.mounts.iter().find_map(|mount| self.held.source_behind(mount));
            let Some(source) = source else { continue };
            // The list has this cluster's containers in any state.
            let found = self.engine.inspect(&writer.id).await.map_err(unknown)?;
            if found.is_some_and(|facts| facts.running) {
                return Err(foreign_writer(&writer.name, source));
            }
        }
        Ok(())
    }

    fn events(&self, until_ns: Option<u64>) -> impl Stream<Item = Result<EventMessage, Breach>> {
        let time = |ns: u64| format!("{}.{:09}", ns / 1_000_000_000, ns % 1_000_000_000);
        let filters =
            HashMap::from([("type", vec!["container", "volume"]), ("event", EVENTS.to_vec())]);
        let mut options = EventsOptionsBuilder::new().since(&time(self.since_ns)).filters(&filters);
        if let Some(until_ns) = until_ns {
            options = options.until(&time(until_ns));
        }
        // No timeout: some engine versions send the response headers only with the first event.
        let docker = self.engine.client(Duration::from_secs(u64::from(u32::MAX)));
        docker
            .events(Some(options.build()))
            .map(|event| event.map_err(|error| events_broke(&error)))
    }
}

impl Held {
    fn judge(&self, event: &EventMessage) -> Result<(), Breach> {
        let Some(actor) = &event.actor else { return Ok(()) };
        let id = actor.id.clone().unwrap_or_default();
        let attribute = |key| actor.attributes.as_ref().and_then(|all| all.get(key));
        let text = |key| attribute(key).map_or("", String::as_str);
        let what = match (event.action.as_deref().unwrap_or_default(), self.kind) {
            // This also finds a container that has come and gone.
            ("mount", _) if self.sources.contains_key(&id) && text("read/write") == "true" => {
                let container = text("container");
                if self.members.iter().any(|member| member == container) {
                    return Err(broken(&format!("volume {id} was mounted for a start or a copy")));
                }
                return Err(foreign_writer(container.get(..12).unwrap_or(container), &id));
            }
            _ if !self.members.contains(&id) => return Ok(()),
            ("start", _) => "was started",
            ("extract-to-dir", _) => "had files copied into it",
            ("unpause", HoldKind::Pause) => "was unpaused",
            // The engine thaws a container that it signals.
            ("kill" | "die", HoldKind::Pause) => "was stopped",
            _ => return Ok(()),
        };
        Err(broken(&format!("container {} {what}", text("name"))))
    }

    /// Returns the source that a writable mount reaches. As for the owner of data, a directory of
    /// the whole host does not count, such as `/srv` or the one above the engine's volumes.
    fn source_behind(&self, mount: &DataMount) -> Option<&str> {
        let reaches = |(source, real): &(&String, &String)| {
            if mount.source == **source || Relation::of_paths(&mount.real, real).is_within() {
                return true;
            }
            let is_in_engine =
                !DataSource::parse(source).is_directory() && real.ends_with("/_data");
            !is_in_engine && DataSource::parse(real).is_reached_by(&DataSource::parse(&mount.real))
        };
        self.sources.iter().find(reaches).map(|(source, _)| source.as_str())
    }
}

/// Returns the error of the backup whose hold it has broken.
impl From<Breach> for Fault {
    fn from(breach: Breach) -> Fault {
        let (container, source) = match breach {
            Breach::Writer { container, source } => (container, source),
            Breach::Other(reason) => return super::broken(&reason),
        };
        let message = format!(
            "container {container} may write to {source}, and cannot be paused with the service"
        );
        let hint = "stop it or mount the data read-only in it; `capture: live` needs no pause";
        let fault = Fault::new(ErrorCode::ForeignWriter, message).with_user(container);
        fault.with_name(source).with("hint", hint)
    }
}

fn foreign_writer(container: &str, source: &str) -> Breach {
    Breach::Writer { container: container.to_owned(), source: source.to_owned() }
}

fn broken(reason: &str) -> Breach {
    Breach::Other(reason.to_owned())
}

fn events_broke(error: &bollard::errors::Error) -> Breach {
    broken(&format!("Docker's stream of events broke: {}", error_message(error)))
}

fn unknown(fault: EngineFault) -> Breach {
    broken(&format!("the other containers cannot be listed: {}", fault.reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held(kind: HoldKind) -> Held {
        let sources = [("db", "/var/lib/docker/volumes/db/_data"), ("/srv/a/db", "/srv/a/db")];
        let sources = sources.map(|(source, real)| (source.to_owned(), real.to_owned())).into();
        Held { kind, members: vec!["own".to_owned()], sources }
    }

    #[test]
    fn only_events_that_allow_a_write_break_a_hold() {
        use {ErrorCode::*, HoldKind::*};
        for (kind, action, id, access, expected) in [
            (Pause, "unpause", "own", "", Some(BackupFailed)),
            (Pause, "kill", "own", "", Some(BackupFailed)),
            (Pause, "unpause", "other", "", None),
            (Stop, "die", "own", "", None),
            (Stop, "start", "own", "", Some(BackupFailed)),
            (Stop, "extract-to-dir", "own", "", Some(BackupFailed)),
            (Pause, "mount", "db", "true", Some(ForeignWriter)),
            (Pause, "mount", "db", "false", None),
            (Pause, "mount", "db.c1", "true", None),
        ] {
            let attributes = serde_json::json!({"container": "other", "read/write": access});
            let event = serde_json::json!({"Action": action, "Actor": {"ID": id, "Attributes": attributes}});
            let judged = held(kind).judge(&serde_json::from_value(event).unwrap());
            let code = judged.err().map(|breach| Fault::from(breach).code);
            assert_eq!(code, expected, "{kind:?} {action} {id}");
        }
    }

    #[test]
    fn a_mount_of_the_whole_host_is_no_writer() {
        for (real, expected) in [
            ("/var/lib/docker/volumes/db/_data/wal", Some("db")),
            ("/var/lib/docker/volumes/db.c1/_data", None),
            ("/var/lib/docker/volumes", None),
            ("/srv/a/db/wal", Some("/srv/a/db")),
            ("/srv/a", Some("/srv/a/db")),
            ("/srv", None),
            ("/", None),
        ] {
            let mount = DataMount { source: real.into(), real: real.into(), target: "/x".into() };
            assert_eq!(held(HoldKind::Pause).source_behind(&mount), expected, "{real}");
        }
    }
}
