//! The generated protobuf types, private to this crate.
//!
//! Callers use plain structs, so they do not depend on the code generator. After a change in
//! `proto/`, `UPDATE_GOLDEN=1 cargo xtask test generated_code` writes the types again.

#![expect(unreachable_pub, reason = "prost makes every item public")]

pub(crate) mod log {
    include!("../generated/jaco.log.v1.rs");
}

pub(crate) mod peer {
    include!("../generated/jaco.peer.v1.rs");
}

pub(crate) mod snapshot {
    include!("../generated/jaco.snapshot.v1.rs");
}
