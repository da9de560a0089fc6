//! `join --rejoin`: joins a machine with the data directory of an earlier membership. Volumes and images stay, the pods
//! end unless the machine keeps its Node and its authority, and the earlier identity and a server's state move to a directory
//! of their own.
//!
//! Keeps the invariant J2 of `docs/internals/backup.md`.
use super::{Settings, data_dir, encryption_key, print_line, servers};
use anyhow::{Context, Result, bail};
use sampan_agent::{AgentConfig, StoppedNode};
use sampan_api::Key;
use sampan_atomic_file::ignoring;
use sampan_auth::pki::fingerprint;
use sampan_output::terminal;
use sampan_replica::{Lock, peers};
use sampan_server::{
    enroll::{self, Enroll, Enrolled, enrolled, may_join_again, node_identity},
    token::{Role, Token},
};
use sampan_session::contexts::Access;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// An earlier membership that may be replaced. Neither its server nor its agent can start while this exists.
pub struct Rejoin {
    /// `None` on the first server of a cluster.
    before: Option<Enrolled>,
    node: StoppedNode,
    /// `None` if the directory has no state of a server.
    server: Option<Lock>,
}

impl Rejoin {
    /// Checks that the data directory may be used for a join, and changes nothing in it. Returns `None` for a first join.
    /// Without `--name`, the settings get the machine's earlier name.
    ///
    /// # Errors
    /// If the directory belongs to a cluster and `is_asked` is not set, or if it is still in use.
    pub async fn prepare(settings: &mut Settings, token: &Token, role: Role, is_asked: bool) -> Result<Option<Self>> {
        let data = settings.data.clone();
        let before = enrolled(&data)?;
        let shown = data.display();
        let has_state = data_dir::has_cluster(&data) || data.join("server/ca.key").exists();

        match &before {
            Some(before) if !is_asked => check_expired(&data, before, token)?,
            None if !is_asked && data_dir::has_cluster(&data) => bail!(
                "{shown} already has a cluster of its own: start it with `sampan up`, or choose another --data-dir. If \
                 that cluster was replaced by a restored one, add --rejoin --role server"
            ),
            None if !is_asked => return Ok(None),
            None if !has_state && !data.join("node/pods").exists() => bail!(
                "--rejoin: {shown} has no earlier server or node: name the machine's directory with --data-dir, or omit \
                 --rejoin"
            ),
            _ => {}
        }
        if has_state && role == Role::Node {
            bail!(
                "{shown} has the state of a server: join with --role server. To make this machine a node, first move \
                 {shown}/server to another place"
            );
        }

        let in_use = "cannot join again while this machine's server or node runs; stop it first";
        let server = has_state.then(|| Lock::take(&data.join("server")));
        let server = server.transpose().context(in_use)?;
        let node = StoppedNode::lock(&data.join("node")).await.context(in_use)?;

        let name = before.as_ref().map_or(&settings.name, |before| &before.name).clone();
        check_left(&data, before.as_ref(), &name).await?;
        if !settings.is_named {
            settings.name = name;
        } else if settings.name != name {
            terminal::warn(&format!(
                "this machine was \"{name}\": its volumes are found only under that name"
            ));
        }
        Ok(Some(Rejoin { before, node, server }))
    }

    /// Joins the cluster. The directory changes only after the cluster has admitted the machine.
    ///
    /// # Errors
    /// If the join is refused, or its result cannot be stored.
    pub async fn enroll(mut self, request: &Enroll, settings: &Settings) -> Result<Enrolled> {
        let data = &settings.data;
        let identity = node_identity(data).ok();
        let admission = enroll::request_admission(request, identity.as_ref().map(|(_, pair)| pair)).await?;

        let is_renamed = self.before.as_ref().is_some_and(|before| before.name != request.name);
        let keeps_pods = admission.keeps_node && !is_renamed && !has_other_authority(data, request);
        let aside = set_aside(data, self.server.is_some()).with_context(|| {
            format!(
                "cannot set the earlier membership aside in {}: remove \"{}\" from the cluster, and join again",
                data.display(),
                request.name
            )
        })?;

        if keeps_pods {
            let joined = admission.store(data, &data.join("server"))?;
            print_line(&format!(
                "node \"{}\" keeps its labels, taints and pods; the earlier identity is in {}",
                joined.name,
                aside.display()
            ));
            return Ok(joined);
        }

        let pods = self.node.forget_cluster()?;
        let joined = admission.store(data, &data.join("server"))?;
        print_line(&format!(
            "stopping {pods} pod(s) of the earlier cluster; volumes and images stay, and the earlier {} in {}",
            if self.server.is_some() {
                "state is"
            } else {
                "identity is"
            },
            aside.display()
        ));

        let mut earlier = AgentConfig::new(data.join("node"), &joined.name, "");
        earlier.rootless = settings.rootless;
        earlier.shutdown_grace = settings.shutdown_grace.clone();
        earlier.ranges = self.before.as_ref().unwrap_or(&joined).ranges().unwrap_or_default();
        earlier.pod_cidr = match self.before {
            Some(before) => before.pod_cidr,
            // A cluster's first server has the first range, and a restored cluster has the same ranges.
            None => earlier.ranges.nodes().take(1).map(|range| range.to_string()).collect(),
        };
        self.node.stop_pods(earlier).await;
        Ok(joined)
    }
}

/// Returns whether the machine has trusted another authority than the token's. The credentials of its pods are void then.
fn has_other_authority(data: &Path, request: &Enroll) -> bool {
    let file = match request.role {
        Role::Server => "server/ca.crt",
        Role::Node => "ca.crt",
    };
    fs::read_to_string(data.join(file)).is_ok_and(|ca_pem| fingerprint(&ca_pem) != request.token.fingerprint)
}

/// Checks a join without `--rejoin`, which only a node with an expired certificate may make, to its own cluster.
fn check_expired(data: &Path, before: &Enrolled, token: &Token) -> Result<()> {
    let is_node = before.role == Role::Node.as_str();
    if is_node && may_join_again(data, token)? {
        return Ok(());
    }
    let moved = if is_node {
        " (`sampan up --server HOST:PORT` if its server has a new address)"
    } else {
        ""
    };
    bail!(
        "{} already belongs to {} \"{}\" of cluster \"{}\": start it with `sampan up`{moved}, or choose another \
         --data-dir. If it was removed, or the cluster was restored from a snapshot, add --rejoin: that may end its pods, \
         and keeps its volumes and images",
        data.display(),
        before.role,
        before.name,
        before.cluster_name
    )
}

/// Fails if a server of the earlier cluster answers that this machine still belongs to it.
async fn check_left(data: &Path, before: Option<&Enrolled>, name: &str) -> Result<()> {
    let (role, resource, removal) = match before {
        Some(before) if before.role == Role::Node.as_str() => ("node", "nodes", "delete node"),
        _ => ("server", peers::RESOURCE, "member remove"),
    };
    let known = servers::known(data, before.map_or(&[][..], |before| before.servers.as_slice()));
    // An interrupted join may have left no usable identity.
    let Some(access) = earlier_access(data, &known, resource == "nodes") else {
        return Ok(());
    };
    match servers::look_up(&access, &Key::new(resource, "", name)).await {
        Ok(lookup) if lookup.exists => bail!(
            "this machine is still {role} \"{name}\" of the cluster that runs at {}: start it with `sampan up`. To take \
             it out of that cluster, first run `sampan {removal} {name}` there, or stop that cluster's servers",
            lookup.server
        ),
        _ => Ok(()),
    }
}

/// Returns one of these addresses at which a server runs with the authority of a data directory.
pub async fn running_server(data: &Path, addresses: &[String]) -> Option<String> {
    let access = earlier_access(data, addresses, false)?;
    servers::members(&access).await.ok().map(|(server, _)| server)
}

fn earlier_access(data: &Path, known: &[String], is_node: bool) -> Option<Access> {
    if is_node {
        let (ca_pem, keys) = node_identity(data).ok()?;
        return Some(servers::access("", known, &ca_pem, &keys));
    }
    // `open` would create an authority where there is none.
    let data = Some(data).filter(|data| data.join("server/ca.crt").exists())?;
    let authority = encryption_key::open_authority(data).ok()?;
    let keys = authority.issue_recovery().ok()?;
    Some(servers::access("", known, &authority.ca_pem(), &keys))
}

/// Links the files of the earlier identity into a new directory, moves a server's state there, and returns it.
fn set_aside(data: &Path, has_state: bool) -> io::Result<PathBuf> {
    let prefix = format!("before-rejoin-{}-", jiff::Timestamp::now().strftime("%Y%m%d"));
    let aside = tempfile::Builder::new().prefix(&prefix).tempdir_in(data)?.keep();
    for name in enroll::IDENTITY_FILES {
        let linked = fs::hard_link(data.join(name), aside.join(name));
        ignoring(io::ErrorKind::NotFound, linked)?;
    }
    if has_state {
        fs::rename(data.join("server"), aside.join("server"))?;
    }
    for dir in [aside.as_path(), data] {
        fs::File::open(dir)?.sync_all()?;
    }
    Ok(aside)
}
