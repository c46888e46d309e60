//! The lab's stand-ins for the internet: a web server with the release, DNS records and a CA.
//!
//! They listen on the lab's link, at the laptop's address.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use jaco_it::install::release::LAB_URL;
use jaco_it::install::site::{Site, shell};
use jaco_lab::{Host, Pebble, PebbleOptions, Server, output};

use crate::FILES;

pub(crate) const DOMAIN: &str = "shop.test";

/// The servers, which end on drop.
pub(crate) struct World {
    _pebble: Pebble,
    _web_server: Server,
}

impl World {
    /// Serves `packages` at [`LAB_URL`], and makes all hosts find and trust the servers.
    pub(crate) fn start(site: &Site<'_>, packages: &Path) -> Result<World> {
        let laptop = site.laptop.host();
        let (name, path) =
            LAB_URL.trim_start_matches("https://").split_once('/').context(LAB_URL)?;
        let web_server = serve(laptop, name, path, packages)?;
        let pebble = Pebble::start(laptop, &PebbleOptions::default())?;
        pebble.names().resolve(DOMAIN, &Vec::from_iter(site.servers.iter().map(Host::address)))?;

        let roots = fs::read_to_string(laptop.path("/srv/tls.crt"))? + &pebble.issuing_root()?;
        for host in site.servers.iter().chain([laptop]) {
            append(host, "/etc/hosts", &format!("{} {name}\n", laptop.address()))?;
            append(host, "/etc/ssl/certs/ca-certificates.crt", &roots)?;
        }
        for server in site.servers {
            append(laptop, "/etc/hosts", &format!("{} {}\n", server.address(), server.name()))?;
            order_from(&pebble, server)?;
        }
        Ok(World { _pebble: pebble, _web_server: web_server })
    }
}

fn serve(host: &Host, name: &str, path: &str, packages: &Path) -> Result<Server> {
    let served = host.path("/srv/www");
    fs::create_dir(&served)?;
    output(Command::new("cp").arg("-RL").arg(packages).arg(served.join(path)))?;
    let make_certificate = format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} \
         -addext subjectAltName=DNS:{name} -addext basicConstraints=critical,CA:FALSE \
         -keyout /srv/tls.key -out /srv/tls.crt"
    );
    shell(host, &make_certificate)?;
    let mut python = host.command("python3");
    python.arg(Path::new(FILES).join("release_server.py")).arg(host.address().to_string());
    Server::spawn(host, &mut python, 443)
}

/// Points the daemon that will be installed on `server` at Pebble instead of Let's Encrypt.
fn order_from(pebble: &Pebble, server: &Host) -> Result<()> {
    let drop_ins = server.path("/etc/systemd/system/jaco.service.d");
    fs::create_dir_all(&drop_ins)?;
    let lines =
        pebble.env().into_iter().map(|(name, value)| format!("Environment={name}={value}\n"));
    Ok(fs::write(drop_ins.join("lab.conf"), String::from_iter(lines))?)
}

fn append(host: &Host, file: &str, text: &str) -> Result<()> {
    Ok(File::options().append(true).open(host.path(file))?.write_all(text.as_bytes())?)
}
