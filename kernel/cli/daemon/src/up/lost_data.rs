//! Keeps a machine that has lost its data directory from creating a second, empty cluster. Three things show that it had
//! one: a marker beside its configuration file, its user's contexts, and the rest of the directory.
use super::{LISTEN, Settings, clock::FIRST_START, data_dir, servers};
use anyhow::{Result, bail};
use sampan_client::Servers;
use sampan_output::terminal;
use sampan_replica::{holds_state, peers::Peer};
use sampan_server::enroll::{enrolled, node_file};
use sampan_session::contexts::{Access, Contexts};
use sampan_tls::files::{read_small, write_private};
use std::{
    net::{SocketAddr, UdpSocket},
    path::{Path, PathBuf},
};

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
    let data = &settings.data;
    let name = known_name(settings);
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

    let refuse = |evidence: &Path| {
        bail!(
            "this machine belongs to a cluster, but {shown} has no data of it. {}; the only server needs `sampan snapshot \
             restore`. To create a new cluster, remove {}",
            advice(name),
            evidence.display()
        )
    };
    if let Some(file) = settings.config_file.as_ref().filter(|file| is_marked(file, data)) {
        return refuse(&marker(file));
    }
    let silent = ask_contexts(settings, contexts).await?;
    if data.join(FIRST_START).exists() {
        return refuse(&data.join(FIRST_START));
    }

    for context in silent {
        terminal::warn(&format!(
            "creating a new cluster in {shown}. This machine may have been a server of the context \"{context}\", whose \
             servers do not answer, or have no member with its name \"{}\" or its address",
            settings.name
        ));
    }
    Ok(())
}

/// Returns the machine's name for a command. A saved `--name` is lost with the data, so the host's name may be wrong.
fn known_name(settings: &Settings) -> &str {
    if settings.is_named { &settings.name } else { "NAME" }
}

fn advice(name: &str) -> String {
    format!(
        "If its disk is not mounted, mount it. If the data is lost, remove this machine (`sampan member remove {name}` for a \
         server, and `sampan delete node {name}`) and join again with a new token"
    )
}

/// Fails if the servers of a context have this machine as a member, or refuse to say. Returns the contexts that may have had it.
async fn ask_contexts(settings: &Settings, contexts: &Contexts) -> Result<Vec<String>> {
    let all = contexts.contexts.iter();
    let all = all.filter_map(|known| contexts.access(Some(&known.name)).ok());

    let mut unsure = Vec::new();
    for access in all.filter(|access| may_include(access, settings)) {
        let (server, members) = match servers::members(&access).await {
            Err(failure) if failure.is_refused => bail!(
                "this machine may be a server of the context \"{0}\", but {1} has no data of it. That cluster runs, and refuses \
                 the context's certificate, so see `sampan member list` on another server. {2}. To create a new cluster, run \
                 `sampan config delete-context {0}`",
                access.context,
                settings.data.display(),
                advice(known_name(settings))
            ),
            answer => answer.unwrap_or_default(),
        };

        let by_address = members.iter().find(|member| has_address(settings, member));
        let by_name = members.iter().find(|member| member.name == settings.name);
        if let Some(Peer { name, .. }) = by_address.or(by_name) {
            bail!(
                "this machine is server \"{name}\" of the cluster that runs at {server}, but {} has no data of it. {}. To \
                 create a new cluster, give another --listen and --cluster-name",
                settings.data.display(),
                advice(name)
            );
        }

        unsure.push(access.context);
    }
    Ok(unsure)
}

/// Returns whether a member's address is this machine's. Without `--name` its name is the host's, which may be another.
fn has_address(settings: &Settings, member: &Peer) -> bool {
    let is_local = |at: SocketAddr| at.port() == settings.listen.port() && UdpSocket::bind((at.ip(), 0)).is_ok();
    member.address == settings.listen.to_string()
        || member.address == settings.advertise
        || has_no_address(settings) && member.address.parse().is_ok_and(is_local)
}

/// Returns whether `--listen` names no address of the machine. The saved one was lost with the data.
fn has_no_address(settings: &Settings) -> bool {
    settings.listen == LISTEN || settings.listen.ip().is_unspecified()
}

/// Returns whether a context has several servers, of which this machine may be one.
fn may_include(access: &Access, settings: &Settings) -> bool {
    let servers = Servers::parse(&access.server).all();
    let is_listed = servers.contains(&settings.listen.to_string()) || servers.contains(&settings.advertise);
    servers.len() > 1 && (is_listed || has_no_address(settings) && access.context == settings.cluster_name)
}
