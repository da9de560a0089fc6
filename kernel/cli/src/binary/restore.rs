//! `snapshot restore`: writes the data directory of a new cluster.
use anyhow::{Context, Result, bail};
use sampan_commands::snapshot_args::{RestoreArgs, SourceArgs};
use sampan_daemon::{
    backup::{Contents, Names, Restore},
    up,
};
use sampan_output::terminal;
use std::{collections::BTreeSet, net::SocketAddr, path::Path};

const RECONNECTION: &str = "if the authority was not rotated after the snapshot, nodes and contexts reconnect. Otherwise they \
    refuse this server: each node must join again with --rejoin, and the retired authority is valid until you rotate again";

const AMID_ROTATION: &str = "the snapshot was saved during a rotation of the authority. Nodes and contexts that got further \
    reconnect only once you complete it: run `sampan certificate rotate-authority`, with --without node/NAME for each such node";

const UNDONE: &str = "changes since the snapshot are undone:
  - deleted bindings and ServiceAccounts are back. Later revocations hold if this machine or a node has stored them: once the \
    nodes are ready, check `sampan get revocations`
  - a node that joined later registers at its next start, without a token: to keep it out, revoke system:node:NAME
  - later pods end. The data of later volumes stays on the nodes, and `sampan status` names it";

const NEW_MACHINE: &str = "a snapshot has no settings of a machine: give the old server's flags or configuration file again, and put \
    its snapshot.key back, or later snapshots get a new key";

pub async fn run(args: RestoreArgs) -> Result<()> {
    let named = |name: Option<String>| name.map(|name| up::node_name(&name)).transpose();
    let names = Names {
        name: named(args.name)?,
        cluster_name: named(args.cluster_name)?,
    };
    let data = up::data_dir(args.data_dir.as_deref())?;
    let restored = restore(&args.source, &data, names, args.without_keys).await;
    restored.context("cannot restore the snapshot")
}

async fn restore(source: &SourceArgs, data: &Path, names: Names, without_keys: bool) -> Result<()> {
    let dirs = [data.to_owned()].into_iter().chain(up::data_dir(None));
    let key_files = dirs.flat_map(|dir| up::snapshot_key_files(&dir));
    let mut file = source.read(key_files.collect()).await?;
    if !file.is_encrypted {
        terminal::warn(&format!(
            "{} is not encrypted: its Secrets are readable",
            file.path.display()
        ));
    }
    file.keys.take_if(|_| without_keys);
    let contents = file.contents.clone();
    let has_keys = file.keys.is_some();
    let restore = Restore::prepare(file, data, names)?;
    let addresses = Vec::from_iter(contents.members.iter().map(|member| member.address.clone()));
    if has_keys && let Some(server) = up::running_server(&restore.aside(), &addresses).await {
        bail!(
            "a server with its keys still runs at {server}, and the nodes would obey both: stop all old servers, or add \
             --without-keys for a separate cluster"
        );
    }

    let protections = contents.members.iter().flat_map(|member| &member.protections);
    // Without the keys it is another cluster.
    let protections = BTreeSet::from_iter(protections.filter(|_| has_keys).map(String::as_str));
    let is_new_machine = up::require_flags_again(data, &protections)?;
    restore.commit()?;

    println!(
        "{}: cluster \"{}\" ({}) restored from revision {} of {}, {} objects",
        data.display(),
        restore.cluster_name,
        restore.cluster,
        contents.revision,
        contents.cluster,
        contents.objects.values().sum::<u64>(),
    );
    if is_new_machine {
        terminal::warn(NEW_MACHINE);
    }

    let start = format!("sampan up --data-dir {}", data.display());
    if has_keys {
        explain_restart(&start, &contents, &restore);
        return Ok(());
    }
    println!("start it with `{start}`");
    if let Some(nodes) = contents.objects.get("nodes") {
        terminal::warn(&format!(
            "{nodes} nodes of the snapshot must join again, except that of this machine: `sampan token create --node NAME`, \
             then `sampan join HOST:PORT --token TOKEN --rejoin` on the machine, which keeps its labels, volumes and images"
        ));
    }
    Ok(())
}

/// Prints how a cluster with its keys goes on. `start` is the command, without the server's name and address.
fn explain_restart(start: &str, contents: &Contents, restore: &Restore) {
    println!("it has its keys. Start it in the place of one of its servers:");
    for member in &contents.members {
        let flag = if member.address.parse::<SocketAddr>().is_ok() {
            "--listen"
        } else {
            "--listen ADDRESS --advertise"
        };
        println!("  {start} --name {} {flag} {}", member.name, member.address);
    }
    println!(
        "{}",
        if contents.is_rotating {
            AMID_ROTATION
        } else {
            RECONNECTION
        }
    );
    let revoked = BTreeSet::from_iter(restore.revocations.iter().map(|one| one.user.as_str()));
    if !revoked.is_empty() {
        println!(
            "this machine's revocations stay in force: {}",
            Vec::from_iter(revoked).join(", ")
        );
    }
    terminal::warn(UNDONE);
}
