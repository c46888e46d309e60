//! [`Login`]: single-use keys, and the two secrets for which a browser exchanges one.
//!
//! Cookies ignore ports, so every other server on 127.0.0.1 that the user visits receives the
//! cookie. A call therefore also needs the proof, which the page keeps in the storage of its origin.

use crate::Failure;
use jaco_kit::Entropy;
use sha2::{Digest, Sha256};
use std::cell::RefCell;

/// The secrets of one run of `jaco ui`.
pub(super) struct Login {
    /// Has the port in it, so that two proxies keep their cookies.
    cookie_name: String,
    cookie: String,
    proof: String,
    unused_keys: RefCell<Vec<String>>,
}

impl Login {
    pub(super) fn new(port: u16) -> Result<Login, Failure> {
        let cookie_name = format!("jaco-ui-{port}");
        let cookie = secret()?;
        let proof = secret()?;
        Ok(Login { cookie_name, cookie, proof, unused_keys: RefCell::default() })
    }

    pub(super) fn new_key(&self) -> Result<String, Failure> {
        let key = secret()?;
        self.unused_keys.borrow_mut().push(key.clone());
        Ok(key)
    }

    /// Spends a key. Returns the value of `Set-Cookie` and the proof.
    pub(super) fn exchange(&self, key: &str) -> Option<(String, &str)> {
        let mut keys = self.unused_keys.borrow_mut();
        let at = keys.iter().position(|unused| is_same(unused, key))?;
        keys.swap_remove(at);
        let Login { cookie_name, cookie, proof, .. } = self;
        Some((format!("{cookie_name}={cookie}; Path=/; HttpOnly; SameSite=Strict"), proof))
    }

    /// Returns true if the `Cookie` header and the proof come from [`Login::exchange`].
    pub(super) fn admits(&self, cookies: &str, proof: &str) -> bool {
        is_same(proof, &self.proof)
            && jaco_dashboard::cookies(cookies, &self.cookie_name)
                .any(|cookie| is_same(cookie, &self.cookie))
    }
}

/// Returns 128 random bits in hexadecimal.
pub(super) fn secret() -> Result<String, Failure> {
    let id = Entropy.id().map_err(|error| Failure::internal(error.to_string()))?;
    Ok(format!("{id:032x}"))
}

/// Compares hashes, so that the time taken does not reveal a common prefix.
fn is_same(a: &str, b: &str) -> bool {
    Sha256::digest(a.as_bytes()) == Sha256::digest(b.as_bytes())
}
