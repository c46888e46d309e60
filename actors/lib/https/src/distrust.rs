//! Tells a refused certificate from a server that is away.

use std::error::Error;
use std::io;

/// Returns true if a request has failed because of the server's certificate.
pub fn is_distrust(error: &(dyn Error + 'static)) -> bool {
    // The source of an I/O error skips the error that it wraps.
    let wrapped = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    matches!(error.downcast_ref(), Some(rustls::Error::InvalidCertificate(_)))
        || wrapped
            .map_or_else(|| error.source().is_some_and(is_distrust), |inner| is_distrust(inner))
}
