//! The steps about images: their digests, their platforms, and the ports that they expose.

mod image_ports;
mod pins;
mod platform;

use crate::facts::{Facts, Undecided};
use crate::request::Request;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{Fault, ServiceName};

pub(crate) use image_ports::resolve_ports;
pub use pins::{Pins, pin};

/// Like [`pin`], with advice for an image that the apply could build.
pub(crate) fn pin_for_apply(
    request: &Request,
    facts: &Facts,
    spec: &DeploymentSpec,
) -> Result<Pins, Undecided> {
    let Request { requester, project, options, .. } = request;
    match pin(facts, &requester.rights, spec, project, options.resolve_image) {
        Err(Undecided::Refused(fault)) if is_about_a_build(request, &fault) => {
            Err(fault.with("hint", "`jaco apply --build` builds it").into())
        }
        result => result,
    }
}

fn is_about_a_build(request: &Request, fault: &Fault) -> bool {
    let Some(service) = fault.detail("service") else { return false };
    request.compiled.built.contains(&ServiceName::new(service))
}
