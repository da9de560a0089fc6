//! The user's credentials for a registry, from the file that `docker login` writes. A node or a build uses them for a
//! single pull.
use sampan_container::Auth;
use std::path::PathBuf;

/// Returns the user's Docker config file, which need not exist.
pub fn of_user() -> Auth {
    let directory = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from);
    let directory = directory.or_else(|| std::env::home_dir().map(|home| home.join(".docker")));
    directory.map_or(Auth::Anonymous, |directory| {
        Auth::ConfigFile(directory.join("config.json"))
    })
}
