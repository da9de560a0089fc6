//! Recognises programs by their images and arguments, since names and labels differ between installations.
use crate::import::item::Item;
use sampan_api::views::Container;

pub const TRAEFIK: &str = "Traefik";
pub const INGRESS_NGINX: &str = "ingress-nginx";

/// Returns the last part of an image's repository, which mirrors keep.
pub fn image_name(image: &str) -> &str {
    let last = image.rsplit('/').next().unwrap_or(image);
    last.split([':', '@']).next().unwrap_or(last)
}

/// Returns the ingress controller that a container runs.
pub fn program_of(container: Container<'_>) -> Option<&'static str> {
    let image = container.image();
    let mut words = container.command().iter().chain(container.args());
    let has_nginx = words.any(|word| word.contains("/nginx-ingress-controller"));
    if has_nginx || image.contains("ingress-nginx/controller") || image_name(image) == "nginx-ingress-controller" {
        return Some(INGRESS_NGINX);
    }

    [
        "traefik",
        "mirrored-library-traefik",
        "library-traefik",
        "hardened-traefik",
    ]
    .contains(&image_name(image))
    .then_some(TRAEFIK)
}

pub fn program(workload: &Item) -> Option<&'static str> {
    workload.pod().spec().containers().iter().find_map(program_of)
}
