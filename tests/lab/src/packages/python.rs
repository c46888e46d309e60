//! Downloads pinned packages from PyPI and caches them for later labs. Nothing is installed.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::layout::DATA_ROOT;
use crate::packages::debian_suite::{cache_key, once};
use crate::packages::tools::ensure_programs;
use crate::run::run;

/// Debian's pip, which belongs to the Python that test images are made of.
pub(crate) const PIP: &str = "/usr/bin/pip3";

pub(crate) const PYTHON: &str = "/usr/bin/python3";

/// All packages of the example with migrations, including the indirect ones.
const ALEMBIC: &str = include_str!("../../../../docs/examples/notes/requirements.txt");

/// A mail server and the official OTLP definitions, with their dependencies.
const RECEIVERS: &str = "aiosmtpd==1.4.6 atpublic==9.0.0 attrs==26.1.0 \
                         opentelemetry-proto==1.46.2 protobuf==7.37.1";

/// An SSH server that is not OpenSSH, with its dependencies.
const ASYNCSSH: &str = "asyncssh==2.25.0 cffi==2.1.1 cryptography==51.0.1 pycparser==3.12 \
                        typing-extensions==4.16.0";

/// Ruff and mypy, with their dependencies.
const LINTERS: &str = "ast-serialize==0.13.1 librt==0.17.0 mypy==2.5.0 mypy-extensions==1.2.0 \
                       pathspec==1.1.1 ruff==0.17.8 types-protobuf==7.37.0.20261223 \
                       typing-extensions==4.16.0";

/// Returns a directory with Alembic and a driver for PostgreSQL, downloading them on first use.
pub fn alembic_packages() -> Result<PathBuf> {
    packages("alembic", ALEMBIC)
}

/// Returns a directory with `aiosmtpd` and `opentelemetry.proto`, downloading them on first use.
pub fn receiver_packages() -> Result<PathBuf> {
    packages("receivers", RECEIVERS)
}

/// Returns a command for a Python that can import the [`receiver_packages`]. Its output is not
/// buffered.
pub fn python() -> Result<Command> {
    Ok(python_with(&receiver_packages()?))
}

/// Returns a command for a Python that can import `asyncssh`, downloading it on first use.
pub fn python_with_asyncssh() -> Result<Command> {
    Ok(python_with(&packages("asyncssh", ASYNCSSH)?))
}

/// Returns a command for a Python that has the modules `ruff` and `mypy`.
pub fn python_linters() -> Result<Command> {
    ensure_programs(&[(PIP, "python3-pip")])?;
    // mypy finds the types of imported packages beside itself.
    Ok(python_with(&packages("linters", &format!("{LINTERS} {RECEIVERS} {ASYNCSSH}"))?))
}

fn python_with(packages: &Path) -> Command {
    let mut python = Command::new(PYTHON);
    python.args(["-B", "-u"]).env("PYTHONPATH", packages);
    python
}

fn packages(name: &str, requirements: &str) -> Result<PathBuf> {
    let root = Path::new(DATA_ROOT).join(format!("packages/{name}-{}", cache_key(requirements)));
    let download = |staging: &Path| {
        let mut pip = Command::new(PIP);
        pip.args(["install", "--quiet", "--no-deps", "--no-compile", "--only-binary=:all:"]);
        run(pip.arg("--target").arg(staging).args(requirements.split_whitespace()))
    };
    once(&root, &format!("{name} from PyPI"), || root.is_dir(), download)?;
    Ok(root)
}
