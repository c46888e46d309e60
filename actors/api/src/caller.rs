//! Identifies the local user behind a connection to the API socket.

use jaco_model::Identity;
use std::any::Any;

/// A local user behind the unix socket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The user id from the socket's peer credentials, with the name if `/etc/passwd` has one:
    /// `1000 (anna)`.
    pub os_user: Option<String>,
}

impl Caller {
    /// Reads the peer's credentials when a connection opens.
    pub(crate) fn of_connection(connection: &dyn Any) -> Caller {
        let stream = connection.downcast_ref::<actix_web::rt::net::UnixStream>();
        let uid = stream.and_then(|s| s.peer_cred().ok()).map(|cred| cred.uid());
        Caller { os_user: uid.map(describe_user) }
    }

    /// The identity in the audit log.
    pub(crate) fn identity() -> Identity {
        Identity::from("local")
    }
}

fn describe_user(uid: u32) -> String {
    let name = std::fs::read_to_string("/etc/passwd").ok().and_then(|file| name_of(&file, uid));
    name.map_or_else(|| uid.to_string(), |name| format!("{uid} ({name})"))
}

/// The name of a user id in the text of a passwd file.
fn name_of(passwd: &str, uid: u32) -> Option<String> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let (name, id) = (fields.next()?, fields.nth(1)?);
        (id.parse() == Ok(uid)).then(|| name.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::name_of;

    #[test]
    fn a_user_id_finds_its_name() {
        let passwd = "root:x:0:0:root:/root:/bin/sh\nanna:x:1000:1000::/home/anna:/bin/sh\n";
        assert_eq!(name_of(passwd, 1000).as_deref(), Some("anna"));
        assert_eq!(name_of(passwd, 7), None);
    }
}
