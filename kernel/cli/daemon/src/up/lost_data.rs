//! Keeps a machine that has lost its data directory from creating a second, empty cluster. Two things outside of that
//! directory show that it had one: a marker beside its configuration file, and its user's contexts.
use super::{LISTEN, Settings, data_dir, servers};
use anyhow::{Result, bail};
use sampan_api::Key;
use sampan_client::Servers;
use sampan_output::terminal;
use sampan_replica::{holds_state, peers};
use sampan_server::enroll::{enrolled, node_file};
use sampan_session::contexts::{Access, Contexts};
use sampan_tls::files::{read_small, write_private};
use std::path::{Path, PathBuf};

const MAX_MARKER_BYTES: u64 = 8 << 10;

/// Returns the path of the marker, which names the data directory. It is no key of the file, since older builds refuse unknown
/// keys.
pub fn marker(config_file: &Path) -> PathBuf {
    let mut path = config_file.as_os_str().to_owned();
    path.push(".member");
    path.into()
}

fn is_marked(config_file: &Path, data: &Path) -> bool {
    let text = read_small(&marker(config_file), MAX_MARKER_BYTES);
    text.is_ok_and(|text| text.is_some_and(|text| Path::new(&text) == data))
}

/// Records beside a configuration file that its data directory belongs to a cluster.
pub fn mark(config_file: &Path, data: &Path) {
    let path = marker(config_file);
    if !is_marked(config_file, data)
        && let Err(error) = write_private(&path, data.as_os_str().as_encoded_bytes())
    {
        terminal::warn(&format!(
            "cannot write {} ({error}): if this machine loses its data, it may create a new cluster",
            path.display()
        ));
    }
}

/// Fails if the start would create a cluster on a machine that belongs to one.
pub async fn check(settings: &Settings, contexts: &Contexts) -> Result<()> {
    let Settings { data, name, .. } = settings;
    if enrolled(data)?.is_some() || data_dir::has_cluster(data) || holds_state(&data.join("server")) {
        return Ok(());
    }
    let shown = data.display();
    if node_file(data).exists() {
        bail!(
            "{shown} has the certificate of a node, but no enrolled.json: restore that file, or run `sampan delete node \
             {name}` and join again, with --rejoin if it has run pods"
        );
    }
    let advice = format!(
        "If its disk is not mounted, mount it. If the data is lost, remove this machine (`sampan member remove {name}` for a \
         server, and `sampan delete node {name}`) and join again with a new token"
    );
    if let Some(file) = settings.config_file.as_ref().filter(|file| is_marked(file, data)) {
        bail!(
            "this machine belongs to a cluster, but {shown} has no data of it. {advice}; the only server needs `sampan \
             snapshot restore`. To create a new cluster, remove {}",
            marker(file).display()
        );
    }
    let all = contexts
        .contexts
        .iter()
        .filter_map(|known| contexts.access(Some(&known.name)).ok());
    for access in all.filter(|access| may_include(access, settings)) {
        match servers::look_up(&access, &Key::new(peers::RESOURCE, "", name)).await {
            Ok(found) if found.exists => bail!(
                "this machine is server \"{name}\" of the cluster that runs at {}, but {shown} has no data of it. {advice}. \
                 To create a new cluster, give another --name",
                found.server
            ),
            _ => terminal::warn(&format!(
                "creating a new cluster in {shown}. This machine may have been a server of the context \"{}\", whose \
                 servers do not answer, or have no member \"{name}\"",
                access.context
            )),
        }
    }
    Ok(())
}

/// Returns whether a context has several servers, of which this machine may be one.
fn may_include(access: &Access, settings: &Settings) -> bool {
    let servers = Servers::parse(&access.server).all();
    let is_listed = servers.contains(&settings.listen.to_string()) || servers.contains(&settings.advertise);
    // The saved --listen was lost with the data.
    let has_no_address = settings.listen == LISTEN || settings.listen.ip().is_unspecified();
    servers.len() > 1 && (is_listed || has_no_address && access.context == settings.cluster_name)
}
