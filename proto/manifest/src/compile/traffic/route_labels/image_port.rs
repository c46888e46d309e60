//! Selects the port of a route whose labels name none, as the original proxy did.
//!
//! The choice depends on the `EXPOSE` instructions of the image, which only the daemon can read.

/// A route that has a provisional port until its image is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImagePort {
    pub domain: String,
    pub path: String,
    pub default: DefaultPort,
}

/// A proxy's rule for the port of a container, with the ports that the compose file declares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DefaultPort {
    /// The rule of Traefik.
    Lowest(Vec<u16>),
    /// The rule of nginx-proxy: 80 unless there is exactly one port.
    Only(Vec<u16>),
}

impl DefaultPort {
    /// Returns the port for an image that exposes the given TCP ports.
    pub fn choose(&self, exposed: &[u16]) -> Option<u16> {
        let (DefaultPort::Lowest(declared) | DefaultPort::Only(declared)) = self;
        let all = declared.iter().chain(exposed).copied().filter(|port| *port != 0);
        let lowest = all.clone().min();
        let highest = all.max();
        match self {
            DefaultPort::Lowest(_) => lowest,
            DefaultPort::Only(_) if lowest.is_some() && lowest == highest => lowest,
            DefaultPort::Only(_) => Some(80),
        }
    }

    /// Returns true if the compose file declares `port` and no other.
    pub fn declares_only(&self, port: u16) -> bool {
        let (DefaultPort::Lowest(declared) | DefaultPort::Only(declared)) = self;
        !declared.is_empty() && declared.iter().all(|declared| *declared == port)
    }

    /// Returns the setting that names the port.
    pub fn setting(&self) -> &'static str {
        match self {
            DefaultPort::Lowest(_) => "traefik.http.services.NAME.loadbalancer.server.port",
            DefaultPort::Only(_) => "VIRTUAL_PORT",
        }
    }
}
