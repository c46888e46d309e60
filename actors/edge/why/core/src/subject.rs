//! Parses a question and resolves its subject in the state.

use crate::endpoint::hostname;
use jaco_model::entity::{GroupKey, Instance, Node, Replica};
use jaco_model::name::ANY_HOST;
use jaco_model::{
    DeploymentName, ErrorCode, Fault, InstanceId, NodeId, ReplicaId, RunId, ServiceName,
};
use jaco_state::{State, assess, routed_specs, routes_of_host};
use jaco_views::WhyQuestion;
use std::net::Ipv4Addr;

/// A question whose subjects exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Replica(Slot),
    Deployment(DeploymentName),
    /// A service that has runs instead of replicas.
    Service(DeploymentName, ServiceName),
    Run(RunId),
    Node(NodeId),
    Name {
        name: String,
        from: Slot,
    },
    Path {
        from: Slot,
        to: Destination,
        port: Option<Port>,
    },
    Route {
        host: String,
        path: String,
    },
    Cert {
        host: String,
    },
}

/// A replica and the instance to explain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    pub(crate) replica: ReplicaId,
    /// `None` while the replica has no instance.
    pub(crate) instance: Option<InstanceId>,
}

/// The target of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    Slot(Slot),
    Address(Ipv4Addr),
    Domain(String),
}

/// A port and its protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    pub(crate) number: u16,
    pub(crate) protocol: &'static str,
}

impl Slot {
    /// Returns the instance if it still exists.
    pub(crate) fn instance<'s>(&self, state: &'s State) -> Option<&'s Instance> {
        state.instances.get(self.instance.as_ref()?).map(AsRef::as_ref)
    }
}

impl Subject {
    /// Parses and resolves a question.
    ///
    /// # Errors
    /// Returns `not_found` with the closest name if the subject does not exist, and `usage` if the
    /// question is malformed.
    pub(crate) fn read(state: &State, question: &WhyQuestion) -> Result<Subject, Fault> {
        let WhyQuestion { subject, node, name, route, cert, from, to } = question;
        match (subject, node, name, route, cert, from, to) {
            (Some(text), None, None, None, None, None, None) => find_subject(state, text),
            (None, Some(text), None, None, None, None, None) => known_node(state, text),
            (None, None, Some(name), None, None, Some(from), None) => {
                let name = name.trim().trim_end_matches('.').to_owned();
                if name.is_empty() {
                    return Err(Fault::new(ErrorCode::Usage, "the name is empty"));
                }
                Ok(Subject::Name { name, from: known_slot(state, from)? })
            }
            (None, None, None, Some(text), None, None, None) => {
                let (host, path) = host_and_path(text)?;
                Ok(Subject::Route { host, path })
            }
            (None, None, None, None, Some(text), None, None) => match host_and_path(text)? {
                (host, path) if path == "/" => Ok(Subject::Cert { host }),
                _ => Err(Fault::new(ErrorCode::Usage, "specify a domain without a path")),
            },
            (None, None, None, None, None, Some(from), Some(to)) => path(state, from, to),
            _ => {
                let message = "specify exactly one of: subject, node, route, cert, name with from, \
                               or from with to";
                Err(Fault::new(ErrorCode::Usage, message))
            }
        }
    }
}

/// Extracts the host and the path from a URL such as `https://Shop.Example.com:443/api?x`.
fn host_and_path(text: &str) -> Result<(String, String), Fault> {
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let rest = rest.unwrap_or(text);
    let rest = rest.split(['?', '#']).next().unwrap_or_default();
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let host = host.split(':').next().unwrap_or_default().trim_end_matches('.');
    let is_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-._*".contains(&byte);
    if host.is_empty() || !host.bytes().all(is_host) {
        let message = format!("\"{host}\" is not a domain such as shop.example.com");
        return Err(Fault::new(ErrorCode::Usage, message));
    }
    let path = if path.is_empty() { "/" } else { path };
    Ok((host.to_ascii_lowercase(), path.to_owned()))
}

fn path(state: &State, from: &str, to: &str) -> Result<Subject, Fault> {
    let from = known_slot(state, from)?;
    let (to, port) = split_port(to)?;
    // Instance ids such as `shop-web-0.g1` contain a dot too.
    let is_domain = to.contains('.') && !to.contains('/') && to.parse::<InstanceId>().is_err();
    let to = match to.parse::<Ipv4Addr>() {
        Ok(address) => Destination::Address(address),
        Err(_) if is_domain && find_slot(state, to).is_none() => {
            Destination::Domain(host_and_path(to)?.0)
        }
        Err(_) => Destination::Slot(known_slot(state, to)?),
    };
    Ok(Subject::Path { from, to, port })
}

/// Splits off a `:<port>[/tcp|/udp]` suffix.
fn split_port(text: &str) -> Result<(&str, Option<Port>), Fault> {
    let Some((to, port)) = text.split_once(':') else { return Ok((text, None)) };
    let (number, protocol) = port.split_once('/').unwrap_or((port, "tcp"));
    let protocol = ["tcp", "udp"].into_iter().find(|known| *known == protocol);
    match (number.parse::<u16>(), protocol) {
        (Ok(number), Some(protocol)) if number > 0 => Ok((to, Some(Port { number, protocol }))),
        _ => {
            let message = format!("\"{port}\" is not a port such as 5432, 5432/tcp or 53/udp");
            Err(Fault::new(ErrorCode::Usage, message))
        }
    }
}

/// Interprets `text` as a replica, a run, a node, a domain or a deployment, in that order. A
/// service stands for a replica that is held up, or else for one that has crashed, if it has one.
fn find_subject(state: &State, text: &str) -> Result<Subject, Fault> {
    let held_up =
        replicas_of(state, text).find(|replica| assess(state, replica).obstacle().is_some());
    let crashed = || {
        let now = state.cluster_time();
        replicas_of(state, text).find(|replica| state.recent_crashes(replica, now).is_some())
    };
    if let Some(replica) = held_up.or_else(crashed) {
        return Ok(Subject::Replica(slot_of(state, replica)));
    }
    if let Some(slot) = find_slot(state, text) {
        return Ok(Subject::Replica(slot));
    }
    if let Some(subject) = find_work(state, text) {
        return Ok(subject);
    }
    if let Some(node) = find_node(state, text) {
        return Ok(Subject::Node(node.id.clone()));
    }
    if let Ok((host, path)) = host_and_path(text)
        && is_routed(state, text, &host)
    {
        return Ok(Subject::Route { host, path });
    }
    // Messages name the group of a project `shop/@project`, and commands `shop/`.
    let name = match text.split_once('/') {
        Some((name, "" | GroupKey::PROJECT)) => name,
        _ => text,
    };
    if state.deployments.contains_key(name) {
        return Ok(Subject::Deployment(DeploymentName::from(name)));
    }
    let deployments = state.deployments.keys().map(ToString::to_string);
    let names = slot_names(state).chain(node_names(state)).chain(domains(state)).chain(deployments);
    let message = format!("there is no deployment, replica, node or domain named \"{text}\"");
    Err(unknown("replica", message, text, names))
}

/// Finds a run by its id or that of its instance, or a scheduled or disabled service.
fn find_work(state: &State, text: &str) -> Option<Subject> {
    let run = match text.strip_prefix("job/") {
        Some(run) if !state.deployments.contains_key("job") => run,
        _ => text,
    };
    let instance = run.parse::<InstanceId>().ok();
    if let Some(run) = state.runs.get(instance.as_ref().map_or(run, |id| id.replica.as_str())) {
        return Some(Subject::Run(run.id.clone()));
    }
    let (deployment, service) = text.split_once('/')?;
    let spec = &state.current(&deployment.into())?.spec;
    let scheduled = spec.services.get(service).filter(|service| service.is_scheduled());
    let service = scheduled.or(spec.disabled.get(service))?;
    Some(Subject::Service(spec.name.clone(), service.name.clone()))
}

/// Returns true if `host` has a route. A catch-all route would match any typo, so it counts only if
/// `text` is a URL or the catch-all host itself.
fn is_routed(state: &State, text: &str, host: &str) -> bool {
    let routes = routes_of_host(state, host);
    let is_default = routes.first().is_some_and(|(_, route)| route.domain == ANY_HOST);
    !routes.is_empty() && (!is_default || host == ANY_HOST || text.starts_with("http"))
}

fn known_node(state: &State, text: &str) -> Result<Subject, Fault> {
    match find_node(state, text) {
        Some(node) => Ok(Subject::Node(node.id.clone())),
        None => {
            let message = format!("there is no node named \"{text}\"");
            Err(unknown("node", message, text, node_names(state)))
        }
    }
}

fn known_slot(state: &State, text: &str) -> Result<Slot, Fault> {
    find_slot(state, text).ok_or_else(|| {
        let message = format!("there is no replica named \"{text}\"");
        unknown("replica", message, text, slot_names(state))
    })
}

/// Finds a replica by its id, an instance id, or `<deployment>/<service>`. For a service, a ready
/// replica is preferred, then a running one.
fn find_slot(state: &State, text: &str) -> Option<Slot> {
    if let Some(replica) = state.replicas.get(text) {
        return Some(slot_of(state, replica));
    }
    if let Ok(id) = text.parse::<InstanceId>() {
        let replica = id.replica.clone();
        let is_replica = state.instances.get(&id).is_some_and(|instance| instance.run.is_none());
        return is_replica.then_some(Slot { replica, instance: Some(id) });
    }
    let rank = |replica: &&Replica| {
        let shown = assess(state, replica).state;
        (!shown.is_ready(), !shown.has_process(), replica.slot.clone())
    };
    replicas_of(state, text).min_by_key(rank).map(|replica| slot_of(state, replica))
}

/// Returns the replicas of `<deployment>/<service>`.
fn replicas_of<'s>(state: &'s State, text: &str) -> impl Iterator<Item = &'s Replica> {
    let key = text.split_once('/').map(|(deployment, service)| (deployment.into(), service.into()));
    key.into_iter().flat_map(|key| state.replicas_of(&key)).map(AsRef::as_ref)
}

fn slot_of(state: &State, replica: &Replica) -> Slot {
    let instance = assess(state, replica).instance.map(|instance| instance.id.clone());
    Slot { replica: replica.id.clone(), instance }
}

fn find_node<'s>(state: &'s State, text: &str) -> Option<&'s Node> {
    state.nodes.values().map(AsRef::as_ref).find(|node| node.name.as_str() == text)
}

fn slot_names(state: &State) -> impl Iterator<Item = String> {
    state.replicas.keys().map(ToString::to_string)
}

fn node_names(state: &State) -> impl Iterator<Item = String> {
    state.nodes.keys().map(|node| hostname(state, node))
}

/// Domains of all routes.
pub(crate) fn domains(state: &State) -> impl Iterator<Item = String> {
    routed_specs(state).flat_map(|spec| spec.routes.iter().map(|route| route.domain.clone()))
}

fn unknown(kind: &str, message: String, text: &str, names: impl Iterator<Item = String>) -> Fault {
    let fault = Fault::new(ErrorCode::NotFound, message).with("kind", kind).with_name(text);
    let names: Vec<String> = names.collect();
    fault.suggesting(text, names.iter().map(String::as_str))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_cut_off_or_refused() {
        let port =
            |text| split_port(text).map(|(to, port)| (to, port.map(|p| (p.number, p.protocol))));
        assert_eq!(port("shop-db-0"), Ok(("shop-db-0", None)));
        assert_eq!(port("shop-db-0:5432"), Ok(("shop-db-0", Some((5432, "tcp")))));
        assert_eq!(port("10.80.1.2:53/udp"), Ok(("10.80.1.2", Some((53, "udp")))));
        for bad in ["a:", "a:0", "a:70000", "a:80/icmp", "a:web"] {
            assert_eq!(port(bad).map_err(|fault| fault.code), Err(ErrorCode::Usage), "{bad}");
        }
    }

    #[test]
    fn an_address_as_people_paste_it_is_a_host_and_a_path() {
        for (text, host, path) in [
            ("shop.test", "shop.test", "/"),
            ("Shop.Test./api", "shop.test", "/api"),
            ("https://shop.test:8443/api/v1?x=1#y", "shop.test", "/api/v1"),
            ("*.shop.test", "*.shop.test", "/"),
        ] {
            assert_eq!(host_and_path(text), Ok((host.to_owned(), path.to_owned())), "{text}");
        }
        for text in ["", "/api", "a b", "shöp.test"] {
            assert!(host_and_path(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_question_is_of_one_kind() {
        let state = State::default();
        let text = |text: &str| Some(text.to_owned());
        for question in [
            WhyQuestion::default(),
            WhyQuestion { name: text("db"), ..WhyQuestion::default() },
            WhyQuestion { subject: text("a"), node: text("b"), ..WhyQuestion::default() },
        ] {
            let fault = Subject::read(&state, &question).unwrap_err();
            assert_eq!(fault.code, ErrorCode::Usage, "{question:?}");
        }
        let question = WhyQuestion { subject: text("shop-web-0"), ..WhyQuestion::default() };
        assert_eq!(Subject::read(&state, &question).unwrap_err().code, ErrorCode::NotFound);
    }
}
