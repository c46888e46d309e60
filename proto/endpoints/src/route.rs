//! [`Route`]: the part of an endpoint's declaration that is not a type.

use crate::Access;

/// An HTTP method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
    Delete,
}

impl Method {
    pub const fn as_str(self) -> &'static str {
        match self {
            Method::Get => "GET",
            Method::Post => "POST",
            Method::Delete => "DELETE",
        }
    }
}

/// The address of an endpoint, its access rule and the form of its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    pub method: Method,
    /// A pattern with at most one parameter, such as `/v1/routes/{domain}`.
    pub path: &'static str,
    pub access: Access,
    /// The HTTP status of a success.
    pub status: u16,
    /// The media type of a reply that is not a stream.
    pub media_type: &'static str,
    /// The request may move gigabytes, wait for a backup target or simulate a long rollout, so a
    /// client waits as long as the daemon is alive.
    pub is_slow: bool,
    /// A slow request that changes nothing. The daemon drops it when its client leaves.
    pub is_preview: bool,
    /// The body is one line, after which the request goes on with the frames of a session.
    pub is_session: bool,
}

pub(crate) const fn get(path: &'static str, access: Access) -> Route {
    Route {
        method: Method::Get,
        path,
        access,
        status: 200,
        media_type: "application/json",
        is_slow: false,
        is_preview: false,
        is_session: false,
    }
}

pub(crate) const fn post(path: &'static str, access: Access) -> Route {
    Route { method: Method::Post, ..get(path, access) }
}

pub(crate) const fn session(path: &'static str) -> Route {
    Route { is_session: true, ..post(path, Access::Operate) }.media_type("application/octet-stream")
}

pub(crate) const fn delete(path: &'static str, access: Access) -> Route {
    Route { method: Method::Delete, ..get(path, access) }
}

impl Route {
    /// Marks a change that continues after the response.
    pub(crate) const fn accepted(self) -> Route {
        Route { status: 202, ..self }
    }

    pub(crate) const fn slow(self) -> Route {
        Route { is_slow: true, ..self }
    }

    pub(crate) const fn preview(self) -> Route {
        Route { is_preview: true, ..self.slow() }
    }

    pub(crate) const fn media_type(self, media_type: &'static str) -> Route {
        Route { media_type, ..self }
    }
}
