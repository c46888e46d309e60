//! The trial start, which tells a host that starts nothing from a service that does not start.
//!
//! It takes the steps of a replica with inputs that cannot be wrong: it imports an image, creates a
//! network and a container, and starts it. The image has one program of 132 bytes that exits at
//! once, so a trial needs no registry and hardly any disk. Nothing has the cluster's label, so the
//! runtime core sees none of it.

use crate::engine::Engine;
use crate::error::fault;
use bollard::models::{
    ContainerCreateBody, HostConfig, HostConfigLogConfig, Ipam, IpamConfig, NetworkCreateRequest,
};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, CreateImageOptionsBuilder, ListNetworksOptions,
    RemoveContainerOptionsBuilder, RemoveImageOptions,
};
use futures_util::TryStreamExt;
use jaco_runtime_core::EngineFault;
use std::collections::HashMap;

/// The name of the image, the network and the container.
const NAME: &str = "jaco-trial";
const PROGRAM: &str = "trial";

/// Link-local, so that it needs none of the engine's pools and hides no route of the host.
const SUBNET: &str = "169.254.213.0/29";

/// The ELF number of this architecture, and its instructions for `exit(0)`.
const EXIT: (u16, [u8; 12]) = if cfg!(target_arch = "aarch64") {
    // mov x0, #0; mov x8, #93; svc #0
    (183, [0x00, 0x00, 0x80, 0xd2, 0xa8, 0x0b, 0x80, 0xd2, 0x01, 0x00, 0x00, 0xd4])
} else {
    // mov eax, 60; mov edi, 0; syscall
    (62, [0xb8, 0x3c, 0x00, 0x00, 0x00, 0xbf, 0x00, 0x00, 0x00, 0x00, 0x0f, 0x05])
};

impl Engine {
    /// Starts a container that is known to be good, and removes all that it has made.
    ///
    /// # Errors
    /// Returns the step that the engine has failed at.
    pub async fn try_start(&self) -> Result<(), EngineFault> {
        // A daemon may have ended in the middle of a trial.
        self.remove_trial().await;
        let outcome = self.start_trial().await;
        self.remove_trial().await;
        outcome
    }

    async fn start_trial(&self) -> Result<(), EngineFault> {
        let docker = self.command_client();
        let options = CreateImageOptionsBuilder::new().from_src("-").repo(NAME).tag("latest");
        let archive = bollard::body_full(archive().into());
        let progress = docker.create_image(Some(options.build()), Some(archive), None);
        let imported = progress.try_for_each(|_| std::future::ready(Ok(()))).await;
        imported.map_err(|error| fault("import an image", &error))?;
        let network = match docker.create_network(network_request()).await {
            Ok(_) => NAME,
            Err(error) => without_network(fault("create a network", &error))?,
        };
        let options = CreateContainerOptionsBuilder::new().name(NAME).build();
        let created = docker.create_container(Some(options), container_request(network)).await;
        created.map_err(|error| fault("create a container", &error))?;
        let started = docker.start_container(NAME, None).await;
        started.map(drop).map_err(|error| fault("start a container", &error))
    }

    /// Removes what a trial has made. Ignores errors, because most often there is nothing to remove.
    pub async fn remove_trial(&self) {
        let docker = self.command_client();
        let force = RemoveContainerOptionsBuilder::new().force(true).build();
        drop(docker.remove_container(NAME, Some(force)).await);
        // Before Docker 25, several networks can have one name, which then names none of them.
        let networks = docker.list_networks(None::<ListNetworksOptions>).await.unwrap_or_default();
        let trials = networks.into_iter().filter(|network| network.name.as_deref() == Some(NAME));
        for id in trials.filter_map(|network| network.id) {
            drop(docker.remove_network(&id).await);
        }
        drop(docker.remove_image(NAME, None::<RemoveImageOptions>, None).await);
    }
}

/// Lets the trial go on without a network if its name or its subnet is taken, which is no defect.
fn without_network(fault: EngineFault) -> Result<&'static str, EngineFault> {
    let is_taken = fault.reason.contains("overlap") || fault.reason.contains("already exists");
    if is_taken { Ok("none") } else { Err(fault) }
}

fn network_request() -> NetworkCreateRequest {
    let subnet = IpamConfig { subnet: Some(SUBNET.to_owned()), ..IpamConfig::default() };
    let masquerade = "com.docker.network.bridge.enable_ip_masquerade".to_owned();
    NetworkCreateRequest {
        name: NAME.to_owned(),
        driver: Some("bridge".to_owned()),
        ipam: Some(Ipam { config: Some(vec![subnet]), ..Ipam::default() }),
        options: Some(HashMap::from([(masquerade, "false".to_owned())])),
        ..NetworkCreateRequest::default()
    }
}

fn container_request(network: &str) -> ContainerCreateBody {
    // The engine's default may be a remote log driver that the services do not use.
    let log_config = HostConfigLogConfig { typ: Some("none".to_owned()), config: None };
    ContainerCreateBody {
        image: Some(NAME.to_owned()),
        cmd: Some(vec![format!("/{PROGRAM}")]),
        host_config: Some(HostConfig {
            network_mode: Some(network.to_owned()),
            log_config: Some(log_config),
            cap_drop: Some(vec!["ALL".to_owned()]),
            ..HostConfig::default()
        }),
        ..ContainerCreateBody::default()
    }
}

/// Returns the root file system as a tar.
fn archive() -> Vec<u8> {
    let program = program();
    let mut header = tar::Header::new_gnu();
    header.set_size(program.len() as u64);
    header.set_mode(0o755);
    let mut archive = tar::Builder::new(Vec::new());
    let appended = archive.append_data(&mut header, PROGRAM, program.as_slice());
    appended.and_then(|()| archive.into_inner()).expect("a tar in memory has no I/O errors")
}

/// Returns a static ELF64 executable (elf(5)): the file header, one program header that maps the
/// whole file, and the instructions.
fn program() -> Vec<u8> {
    const BASE: u64 = 0x40_0000;
    const FILE_HEADER: u16 = 64;
    const PROGRAM_HEADER: u16 = 56;
    let (machine, instructions) = EXIT;
    let headers = u64::from(FILE_HEADER + PROGRAM_HEADER);
    let size = headers + instructions.len() as u64;
    let mut file = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    // An executable for this machine, in version 1 of the format.
    file.extend([2, machine, 1, 0].into_iter().flat_map(u16::to_le_bytes));
    // The entry point, and the offsets of the program headers and of the absent section headers.
    file.extend([BASE + headers, FILE_HEADER.into(), 0].into_iter().flat_map(u64::to_le_bytes));
    // No flags, then the sizes and numbers of the headers.
    file.extend(
        [0, 0, FILE_HEADER, PROGRAM_HEADER, 1, 0, 0, 0].into_iter().flat_map(u16::to_le_bytes),
    );
    // A segment to load, readable and executable, with its offset, addresses, sizes and alignment.
    file.extend([1, 5].into_iter().flat_map(u32::to_le_bytes));
    file.extend([0, BASE, BASE, size, size, 0x1_0000].into_iter().flat_map(u64::to_le_bytes));
    file.extend(instructions);
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_of_the_image_runs_on_this_machine() {
        let root = tempfile::tempdir().unwrap();
        tar::Archive::new(archive().as_slice()).unpack(root.path()).unwrap();
        let status = std::process::Command::new(root.path().join(PROGRAM)).status().unwrap();
        assert!(status.success(), "{status}");
    }
}
