//! Records the requests to the engine that follow from a traced change, as `runtime.<op>`.

use super::changes::Parent;
use super::recent::Recent;
use jaco_kit_core::Mono;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, InstanceId};
use jaco_runtime::Observer;
use jaco_runtime_core::{Effect, Input, Label};
use jaco_traces::{Attribute, Span, SpanType, Tracer};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Requests about an instance belong to a decision for this long. It allows for a slow pull.
const SUBJECT_LIFETIME: Duration = Duration::from_mins(15);

/// An instance of this node that a traced change starts or stops.
struct Subject {
    instance: Arc<Instance>,
    /// Most effects name only the container, and the state learns its id too late.
    container: Option<String>,
    parent: Parent,
}

/// The instances whose operations are traced. The engine driver's tasks share it.
#[derive(Clone)]
pub(crate) struct Operations {
    tracer: Tracer,
    subjects: Arc<Mutex<Recent<Subject>>>,
}

impl Operations {
    pub(super) fn new(tracer: &Tracer) -> Operations {
        Operations { tracer: tracer.clone(), subjects: Arc::default() }
    }

    /// Makes `parent` the parent of the instance's next operations.
    pub(super) fn set_parent(&self, now: Mono, instance: &Arc<Instance>, parent: Parent) {
        let mut subjects = self.subjects();
        let known = subjects
            .remove(|subject| subject.instance.id == instance.id)
            .and_then(|subject| subject.container);
        let container = known.or_else(|| instance.status.container_id.clone());
        let subject = Subject { instance: instance.clone(), container, parent };
        subjects.insert(subject, now.plus(SUBJECT_LIFETIME));
    }

    pub(super) fn forget(&self, instance: &InstanceId) {
        self.subjects().remove(|subject| subject.instance.id == *instance);
    }

    /// Starts the span of an effect, and returns the function that ends it with the result.
    pub(crate) fn start(&self, now: Mono, effect: &Effect) -> Option<Observer> {
        let (mut span, id) = self.start_span(now, effect)?;
        let operations = self.clone();
        Some(Box::new(move |result| {
            if let Input::Created { result: Ok((container, _)), .. } = result
                && let Some(subject) =
                    operations.subjects().live(now).find(|subject| subject.instance.id == id)
            {
                subject.container = Some(container.clone());
            }
            if let Some(code) = failure_of(result) {
                span.fail(code);
            }
        }))
    }

    pub(super) fn start_span(&self, now: Mono, effect: &Effect) -> Option<(Span, InstanceId)> {
        let (op, target) = describe(effect)?;
        let mut subjects = self.subjects();
        let Subject { instance, parent, .. } =
            subjects.live(now).find(|subject| target.is(subject))?;
        let service = (instance.deployment.clone(), instance.service.clone());
        let mut span = parent.child(&self.tracer, (SpanType::Runtime, op), &service);
        span.set_instance(&instance.id);
        span.set_number(Attribute::Revision, instance.revision.0);
        Some((span, instance.id.clone()))
    }

    fn subjects(&self) -> MutexGuard<'_, Recent<Subject>> {
        self.subjects.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The way in which an effect names its instance.
enum Target<'a> {
    Instance(&'a InstanceId),
    Container(&'a String),
    /// The labels of a network or volume. It is made for an instance that has no container yet.
    Labels(&'a BTreeMap<String, String>),
}

impl Target<'_> {
    fn is(&self, Subject { instance, container, .. }: &Subject) -> bool {
        match *self {
            Target::Instance(id) => instance.id == *id,
            Target::Container(id) => container.as_ref() == Some(id),
            Target::Labels(labels) => {
                let owner = labels.get(Label::Deployment.key());
                container.is_none()
                    && owner.is_some_and(|owner| owner == instance.deployment.as_str())
            }
        }
    }
}

/// Returns the `op` of the span's name. Probes and inspections repeat, and have no span.
fn describe(effect: &Effect) -> Option<(&'static str, Target<'_>)> {
    Some(match effect {
        Effect::Pull { instance, .. } => ("pull", Target::Instance(instance)),
        Effect::EnsureNetwork { plan, .. } => ("ensure_network", Target::Labels(&plan.labels)),
        Effect::EnsureVolume { plan, .. } => ("ensure_volume", Target::Labels(&plan.labels)),
        Effect::Create { plan, .. } => ("create", Target::Instance(&plan.instance)),
        Effect::Start { container, .. } => ("start", Target::Container(container)),
        Effect::Exec { container, .. } => ("exec", Target::Container(container)),
        Effect::Stop { container, .. } => ("stop", Target::Container(container)),
        Effect::Remove { container, .. } => ("remove", Target::Container(container)),
        _ => return None,
    })
}

fn failure_of(result: &Input) -> Option<&'static str> {
    match result {
        Input::Pulled { result: Err(fault), .. } => Some(fault.reason.as_str()),
        Input::Executed { result: Ok(ended), .. } if ended.exit_code != 0 => Some("exit_code"),
        Input::Created { result: Err(_), .. }
        | Input::Executed { result: Err(_), .. }
        | Input::Finished { result: Err(_), .. } => Some(ErrorCode::DockerError.as_str()),
        _ => None,
    }
}
