//! The messages of a WAL receiver to its server, and the explanation of a login that is refused.

use crate::sync_setting::STANDBY_NAME;
use jaco_postgres::version::timeouts;
use jaco_wire::agent::WalReceiverObstacle;

/// The last message of a session.
pub const TERMINATE: &[u8] = b"X\0\0\0\x04";

const PROTOCOL_VERSION: u32 = 3 << 16;

/// A backup without `sync` has no `standby.user`.
const NAME_A_SUPERUSER: &str = "name a superuser in `standby.user` or `POSTGRES_USER`";

/// The start of a session.
#[derive(Clone, Debug)]
pub struct Login {
    pub user: String,
    /// The server's major version.
    pub version: u32,
    pub kind: SessionKind,
}

/// The use of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionKind {
    /// Replication whose acknowledgements release commits.
    Stream,
    /// Replication that only asks. Unlike SQL, it needs none of `max_connections`.
    Checks,
    Sql {
        database: String,
    },
}

impl Login {
    pub fn encode(&self) -> Result<Vec<u8>, WalReceiverObstacle> {
        if self.user.contains(char::is_control) {
            let message =
                "the name of PostgreSQL's user has a control character; set `standby.user`";
            return Err(WalReceiverObstacle::Failed(message.to_owned()));
        }
        let mut body = PROTOCOL_VERSION.to_be_bytes().to_vec();
        for (name, value) in self.parameters() {
            body.extend(format!("{name}\0{value}\0").bytes());
        }
        body.push(0);
        Ok(with_length(&body))
    }

    fn parameters(&self) -> Vec<(&str, &str)> {
        let mut parameters = match &self.kind {
            SessionKind::Stream => vec![("replication", "on"), ("application_name", STANDBY_NAME)],
            SessionKind::Checks => vec![("replication", "on"), ("application_name", "jaco_checks")],
            SessionKind::Sql { database } => vec![
                ("database", database.as_str()),
                ("application_name", "jaco_sql"),
                // Otherwise the owner of the database could have a superuser call any function.
                ("search_path", "pg_catalog"),
                ("synchronous_commit", "on"),
                ("default_transaction_read_only", "off"),
            ],
        };
        parameters.push(("user", &self.user));
        // The checks would fill the server's log. Only a superuser may set this.
        parameters.push(("log_replication_commands", "off"));
        parameters.extend(timeouts(self.version).map(|name| (name, "0")));
        parameters
    }

    /// Explains an error of the server by its SQLSTATE.
    pub fn explain(&self, code: &str, message: String) -> WalReceiverObstacle {
        let is_sql = matches!(self.kind, SessionKind::Sql { .. });
        let remedy = match code {
            "57P01" | "57P02" | "57P03" => return WalReceiverObstacle::NotReady,
            "58P01" if self.kind == SessionKind::Stream => return WalReceiverObstacle::Gap,
            "28000" => &format!("{NAME_A_SUPERUSER}, or {}", self.line_to_add()),
            "42501" => NAME_A_SUPERUSER,
            "3D000" => "create the database `postgres`",
            "53300" if is_sql => "raise `max_connections`",
            "53300" => "raise `max_wal_senders` by 4, with a `wal_level` above `minimal`",
            "53400" => "raise `max_replication_slots` by 3",
            "55000" if !is_sql => "raise `max_replication_slots` by 3",
            _ => return WalReceiverObstacle::Failed(format!("PostgreSQL reports: {message}")),
        };
        WalReceiverObstacle::Refused { message, remedy: remedy.to_owned() }
    }

    pub fn explain_password_request(&self) -> WalReceiverObstacle {
        let message = "it asks for a password".to_owned();
        WalReceiverObstacle::Refused { message, remedy: self.line_to_add() }
    }

    fn line_to_add(&self) -> String {
        let user = self.user.replace('"', "\"\"");
        // In this file, `all` does not include the connections for replication.
        format!(
            "add the lines `local replication \"{user}\" trust` and `local all \"{user}\" trust` at \
             the top of pg_hba.conf; for an image that writes that file at each start, such as \
             Bitnami's, mount your own at /bitnami/postgresql/conf/pg_hba.conf or name it in `hba_file`"
        )
    }
}

pub fn query(text: &str) -> Vec<u8> {
    tagged(b'Q', &[text.as_bytes(), &[0]].concat())
}

/// Returns a standby status update. It reports the WAL as written, flushed and applied, so that it
/// releases commits at each level of `synchronous_commit`.
pub fn acknowledgement(position: u64) -> Vec<u8> {
    let positions = [position.to_be_bytes(); 3];
    let no_time_and_no_request = [0; 9];
    tagged(b'd', &[b"r", positions.as_flattened(), &no_time_and_no_request].concat())
}

/// Returns a position in the form `16/B374D848`.
pub fn position_text(position: u64) -> String {
    format!("{:X}/{:X}", position >> 32, position & u64::from(u32::MAX))
}

pub(super) fn tagged(tag: u8, body: &[u8]) -> Vec<u8> {
    [vec![tag], with_length(body)].concat()
}

fn with_length(body: &[u8]) -> Vec<u8> {
    let length = (size_of::<u32>() + body.len()) as u32;
    [&length.to_be_bytes(), body].concat()
}
