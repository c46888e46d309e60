//! The generated protobuf types, private to this crate.
//!
//! Callers use plain structs, so they do not depend on the code generator.

#![expect(unreachable_pub, reason = "prost makes every item public")]

pub(crate) mod log {
    include!(concat!(env!("OUT_DIR"), "/jaco.log.v1.rs"));
}

pub(crate) mod peer {
    include!(concat!(env!("OUT_DIR"), "/jaco.peer.v1.rs"));
}

pub(crate) mod snapshot {
    include!(concat!(env!("OUT_DIR"), "/jaco.snapshot.v1.rs"));
}
