//! Maintains the engine connection: reconnects, detects hangs, and forwards container events.

use crate::engine::{Engine, cluster_filter};
use crate::error::error_message;
use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptionsBuilder;
use futures_util::StreamExt as _;
use jaco_runtime_core::{EngineEvent, EngineFault, Health, Input};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Interval between reconnects. An attempt is cheap, so there is no back-off.
const RECONNECT: Duration = Duration::from_millis(700);
const PING_EVERY: Duration = Duration::from_secs(2);
/// Together with the ping interval, a hung engine is detected 10 s after its last response.
const PING_TIMEOUT: Duration = Duration::from_secs(8);

/// The container events that the core receives.
const EVENTS: [&str; 8] =
    ["start", "kill", "die", "oom", "pause", "unpause", "health_status", "destroy"];

/// Sends an input to the core.
pub(crate) type Deliver = Arc<dyn Fn(Input) + Send + Sync>;

/// Publishes the connection in `current` while the engine is up. Runs until its task is aborted.
pub(crate) async fn watch(
    docker_host: String,
    cluster_id: String,
    current: watch::Sender<Option<Engine>>,
    deliver: Deliver,
) {
    // Set once an outage is reported, to true if its cause was a lack of descriptors.
    let mut reported = None;
    loop {
        let Outage { reason, lacks_descriptors } = match attach(&docker_host).await {
            Ok((engine, facts, since)) => {
                // Publish first: the core reacts to `EngineUp` with operations that need it.
                current.send_replace(Some(engine.clone()));
                deliver(Input::EngineUp(facts));
                let outage = forward_events(&engine, &cluster_id, since, &deliver).await;
                reported = None;
                outage
            }
            Err(outage) => outage,
        };
        current.send_replace(None);
        if reported != Some(lacks_descriptors) {
            deliver(Input::EngineDown { reason, lacks_descriptors });
            reported = Some(lacks_descriptors);
        }
        tokio::time::sleep(RECONNECT).await;
    }
}

/// The cause of a lost or failed connection.
struct Outage {
    reason: String,
    lacks_descriptors: bool,
}

impl Outage {
    fn of_engine(reason: &str) -> Outage {
        Outage { reason: reason.to_owned(), lacks_descriptors: false }
    }

    fn of_request(lead: &str, error: &bollard::errors::Error) -> Outage {
        let reason = format!("{lead}: {}", error_message(error));
        Outage { reason, lacks_descriptors: crate::error::lacks_descriptors(error) }
    }
}

type Attached = (Engine, jaco_runtime_core::EngineFacts, u64);

async fn attach(docker_host: &str) -> Result<Attached, Outage> {
    let engine = Engine::connect(docker_host).await.map_err(|error| Outage {
        reason: error.to_string(),
        lacks_descriptors: error.lacks_descriptors(),
    })?;
    let (facts, since) = engine.facts_and_time().await.map_err(|fault| {
        let lacks_descriptors = fault.reason == EngineFault::NO_DESCRIPTORS;
        Outage { reason: fault.reason, lacks_descriptors }
    })?;
    Ok((engine, facts, since))
}

/// Delivers events until the connection is lost, and returns the reason.
///
/// Events are replayed from an engine time before `EngineUp`, so that none is missed between the
/// core's first observation and the start of the stream.
async fn forward_events(
    engine: &Engine,
    cluster_id: &str,
    since_ms: u64,
    deliver: &Deliver,
) -> Outage {
    let filter =
        |values: &[&str]| values.iter().map(|value| (*value).to_owned()).collect::<Vec<String>>();
    let mut filters = cluster_filter(cluster_id);
    filters.extend([
        ("type".to_owned(), filter(&["container"])),
        ("event".to_owned(), filter(&EVENTS)),
    ]);
    let since = format!("{}.{:03}", since_ms / 1_000, since_ms % 1_000);
    let options = EventsOptionsBuilder::new().since(&since).filters(&filters).build();
    // No timeout: some engine versions send the response headers only with the first event.
    let docker = engine.client(Duration::from_secs(u64::from(u32::MAX)));
    let mut events = Box::pin(docker.events(Some(options)));
    let listen = async {
        loop {
            match events.next().await {
                Some(Ok(message)) => {
                    if let Some(input) = input_of(message) {
                        deliver(input);
                    }
                }
                Some(Err(error)) => {
                    return Outage::of_request("event stream broke", &error);
                }
                None => return Outage::of_engine("event stream ended"),
            }
        }
    };
    tokio::select! {
        reason = listen => reason,
        reason = ping(engine) => reason,
    }
}

/// Pings the engine until a ping fails, and returns the reason.
async fn ping(engine: &Engine) -> Outage {
    let docker = engine.query_client();
    loop {
        tokio::time::sleep(PING_EVERY).await;
        match tokio::time::timeout(PING_TIMEOUT, docker.ping()).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return Outage::of_request("ping failed", &error),
            Err(_) => return Outage::of_engine("Docker hangs: no answer for 10 s"),
        }
    }
}

fn input_of(message: EventMessage) -> Option<Input> {
    let actor = message.actor?;
    let attributes = actor.attributes.unwrap_or_default();
    let event = match message.action?.as_str() {
        "start" => EngineEvent::Started,
        "die" => {
            let exit_code = attributes.get("exitCode").and_then(|code| code.parse().ok());
            EngineEvent::Died { exit_code: exit_code.unwrap_or_default() }
        }
        "oom" => EngineEvent::OutOfMemory,
        // SIGHUP asks for a reload, not for a stop.
        "kill" if attributes.get("signal").is_some_and(|signal| signal == "1") => return None,
        "kill" => EngineEvent::Signalled,
        "pause" => EngineEvent::Paused(true),
        "unpause" => EngineEvent::Paused(false),
        "destroy" => EngineEvent::Destroyed,
        action => match action.strip_prefix("health_status: ")? {
            "healthy" => EngineEvent::Health(Health::Healthy),
            "unhealthy" => EngineEvent::Health(Health::Unhealthy),
            "starting" => EngineEvent::Health(Health::Starting),
            _ => return None,
        },
    };
    Some(Input::Event { container: actor.id?, event })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_become_inputs() {
        for (action, event) in [
            ("start", Some(EngineEvent::Started)),
            ("die", Some(EngineEvent::Died { exit_code: 137 })),
            ("oom", Some(EngineEvent::OutOfMemory)),
            ("health_status: unhealthy", Some(EngineEvent::Health(Health::Unhealthy))),
            ("unpause", Some(EngineEvent::Paused(false))),
            ("destroy", Some(EngineEvent::Destroyed)),
            ("exec_start: sh", None),
        ] {
            let message: EventMessage = serde_json::from_value(serde_json::json!({
                "Type": "container", "Action": action,
                "Actor": {"ID": "abc", "Attributes": {"exitCode": "137"}}
            }))
            .unwrap();
            let found = input_of(message).map(|input| match input {
                Input::Event { container, event } => (container, event),
                other => panic!("{other:?}"),
            });
            assert_eq!(found, event.map(|event| ("abc".to_owned(), event)), "{action}");
        }
    }
}
