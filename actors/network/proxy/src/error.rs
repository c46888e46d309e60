//! The errors of a proxy and of the calls to one.

use std::io;
use std::process::ExitStatus;

/// A failure to start, run or reach a proxy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the proxy has exited")]
    Gone,
    #[error("the proxy did not answer, and was killed")]
    Hung,
    #[error("the proxy has exited during its start, with {0}")]
    Ended(ExitStatus),
    #[error("the proxy has refused a request: {0}")]
    Refused(String),
    #[error(transparent)]
    Http(#[from] jaco_ingress::Error),
    #[error(transparent)]
    Ports(#[from] jaco_ingress::L4Error),
    #[error("cannot {action}")]
    Io {
        action: &'static str,
        #[source]
        source: io::Error,
    },
}

impl Error {
    pub(crate) fn io(action: &'static str) -> impl FnOnce(io::Error) -> Error {
        move |source| Error::Io { action, source }
    }
}
