//! The projects and images that tests deploy, and their containers.

pub(crate) mod availability;
pub(crate) mod container;
pub mod image_builds;
pub(crate) mod image_files;
pub mod shop;
pub(crate) mod stack;
pub(crate) mod stock_images;
