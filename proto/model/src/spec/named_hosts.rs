//! Finds the host names in a variable or in the arguments of a container.
//!
//! | a name is a host | example |
//! |---|---|
//! | in the authority of a URL | `postgres://app:secret@db/app` |
//! | before a port | `db:5432`, `1@kafka:9093`, `app@tcp(db:3306)/app` |
//! | as the value of an option that is about hosts | `host=db`, `Server=db;`, `--join db` |
//! | as the value, or a list item, of a variable that is about hosts | `DB_HOST=db` |
//!
//! A variable that lists a service's own names or its clients, such as `ALLOWED_HOSTS`, has none.

/// A host name in lower case.
#[derive(Debug)]
pub(super) struct NamedHost {
    pub(super) name: String,
    /// The path of its URL, or the name of its option. Hosts of one variable are alternatives only if
    /// this is equal: a pool may list the URLs of unrelated databases.
    pub(super) purpose: String,
}

/// The kind of value that the name of a variable or of an option announces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    Hosts,
    /// The names under which the service is called, or those of its clients.
    Inbound,
    /// A credential or an image, in which `app:1234` is no address.
    Opaque,
    Other,
}

const HOST_WORDS: &[&str] = &[
    "addr",
    "address",
    "addresses",
    "addrs",
    "backend",
    "backends",
    "broker",
    "brokers",
    "endpoint",
    "endpoints",
    "hostname",
    "hostnames",
    "join",
    "nodes",
    "peers",
    "seeds",
    "sentinels",
    "server",
    "servers",
    "upstream",
    "upstreams",
    "uri",
    "uris",
    "url",
    "urls",
];
const INBOUND_WORDS: &[&str] =
    &["advertised", "allow", "allowed", "cors", "letsencrypt", "origins", "trusted", "virtual"];
const OPAQUE_WORDS: &[&str] =
    &["auth", "image", "key", "pass", "password", "pwd", "secret", "token", "user", "username"];
/// These say what else a variable such as `SERVER_ROLE` is about.
const OTHER_WORDS: &[&str] = &[
    "database", "db", "env", "id", "mode", "name", "path", "prefix", "queue", "role", "scheme",
    "type", "vhost",
];

impl Subject {
    /// The last word with a meaning decides: `DB_HOST_2` is about hosts, and `BROKER_USER` is not.
    fn of(name: &str) -> Subject {
        let name = name.to_ascii_lowercase().replace("host_name", "hostname");
        let words = Vec::from_iter(name.split(|letter: char| !letter.is_ascii_alphabetic()));
        if name == "no_proxy" || words.iter().any(|word| INBOUND_WORDS.contains(word)) {
            return Subject::Inbound;
        }
        words.into_iter().rev().find_map(Subject::of_word).unwrap_or(Subject::Other)
    }

    fn of_word(word: &str) -> Option<Subject> {
        if OTHER_WORDS.contains(&word) {
            Some(Subject::Other)
        } else if OPAQUE_WORDS.contains(&word) {
            Some(Subject::Opaque)
        } else if HOST_WORDS.contains(&word) || word.ends_with("host") || word.ends_with("hosts") {
            Some(Subject::Hosts)
        } else {
            None
        }
    }
}

/// Returns the hosts that a variable names.
pub(super) fn hosts_in_variable(name: &str, value: &str) -> Vec<NamedHost> {
    // ADO.NET has a key with a space.
    let value = value.to_ascii_lowercase().replace("data source=", "server=");
    let subject = match Subject::of(name) {
        Subject::Inbound => return Vec::new(),
        // The bare words of a connection string are no hosts.
        Subject::Hosts if value.contains('=') || value.contains("://") => Subject::Other,
        subject => subject,
    };
    let mut hosts = hosts_in_urls(&value);
    let is_separator = |letter: char| letter.is_whitespace() || ";&?\"'[]()".contains(letter);
    for field in value.split(is_separator).filter(|field| !field.contains("://")) {
        let (option, list) = field.rsplit_once('=').unwrap_or(("", field));
        let subject = if option.is_empty() { subject } else { Subject::of(option) };
        for name in list.split(',').filter_map(|item| host_of_item(item, subject)) {
            hosts.push(NamedHost { name: name.to_owned(), purpose: option.to_owned() });
        }
    }
    hosts
}

/// Returns the hosts that a command line names. An option counts as the variable of the next word.
pub(super) fn hosts_in_arguments<'a>(
    arguments: impl Iterator<Item = &'a String>,
) -> Vec<NamedHost> {
    let mut hosts = Vec::new();
    let mut option = "";
    for word in arguments.flat_map(|argument| argument.split_whitespace()) {
        hosts.extend(hosts_in_variable(option, word));
        option = if word.starts_with('-') && !word.contains('=') { word } else { "" };
    }
    hosts
}

/// The authority of a URL may list several hosts, as those of MongoDB and libpq do.
fn hosts_in_urls(value: &str) -> Vec<NamedHost> {
    let mut hosts = Vec::new();
    let ends_url = |letter: char| letter.is_whitespace() || "?\"'".contains(letter);
    for (start, separator) in value.match_indices("://") {
        let url = value[start + separator.len()..].split(ends_url).next().unwrap_or_default();
        let (authority, rest) = url.split_once('/').unwrap_or((url, ""));
        // If the authority ends with the scheme of the next URL, the rest belongs to that one.
        let path = if authority.ends_with(':') { None } else { rest.split([',', ';']).next() };
        let items = without_user(authority).split([',', ';']);
        for name in items.filter_map(|item| host_of_item(item, Subject::Hosts)) {
            let purpose = path.unwrap_or_default().to_owned();
            hosts.push(NamedHost { name: name.to_owned(), purpose });
        }
    }
    hosts
}

/// Returns the host of `name:port`, or of a bare name where hosts are expected.
fn host_of_item(item: &str, subject: Subject) -> Option<&str> {
    let address = without_user(item);
    let address = address.strip_prefix("tcp:").unwrap_or(address);
    let is_port = |rest: &str| {
        let port = rest.split([':', '/']).next().unwrap_or_default();
        port.parse::<u16>().is_ok()
    };
    match (address.split_once(':'), subject) {
        (Some((name, rest)), Subject::Hosts | Subject::Other) if is_port(rest) => Some(name),
        (None, Subject::Hosts) => Some(address),
        _ => None,
    }
}

fn without_user(authority: &str) -> &str {
    authority.rsplit_once('@').map_or(authority, |(_, hosts)| hosts)
}
