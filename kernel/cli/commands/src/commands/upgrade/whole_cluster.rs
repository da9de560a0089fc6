//! `upgrade FILE`: checks the files against the machines, plans, saves a snapshot, loads the files, and starts the Maintenance.
use super::{UpgradeArgs, release::Release};
use crate::{
    commands::{
        image,
        maintain::{machines::Machines, steering::Preview},
        plan::HARMFUL,
        snapshot,
    },
    object_names::some_of,
};
use anyhow::{Context, Result, bail, ensure};
use sampan_api::{
    rpc,
    views::{MaintenanceFile, Node},
};
use sampan_manifests::doc::Doc;
use sampan_oci::Platform;
use sampan_output::progress;
use sampan_session::{Global, Session};
use serde_json::{Value, json};
use std::{
    fs::File,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
};

pub async fn run(args: &UpgradeArgs, global: &Global) -> Result<ExitCode> {
    let steering = &args.steering;
    let spinner = progress::spinner("reading the files");
    let releases: Result<Vec<_>> = args.files.iter().map(|path| Release::read(path)).collect();
    spinner.finish_and_clear();
    let releases = releases?;

    let session = steering.session_for_new(global).await?;
    let machines = Machines::choose(steering.selector.as_deref(), &session).await?;
    let version = check(&releases, &machines, steering.selector.is_some())?;
    let wants_value = steering.plan && steering.output.is_some();
    let changes = changes(&releases, wants_value, global)?;
    if let Some(code) = steering.show(&preview(&releases, version, &machines, changes))? {
        return Ok(code);
    }

    let path = args.snapshot.clone().unwrap_or_else(snapshot_name);
    let summary = snapshot::save_with_keys(&path, &session).await?;
    steering.say(&format!("{}: {summary}", path.display()));
    for release in &releases {
        steering.say(&format!(
            "Loading the file for {} onto the machines.",
            release.architecture
        ));
        load(release, &machines, steering.selector.is_none(), &session).await?;
    }

    let files = Value::from_iter(releases.iter().map(Release::value));
    let task = json!({"nodes": machines.names(), "version": version, "files": files});
    let images = Vec::from_iter(releases.iter().map(Release::image));
    drop(releases);
    let code = steering.start(task, &session).await?;
    if steering.has_finished(&session).await {
        remove(images, &session).await;
    }
    Ok(code)
}

fn fits(release: &Release, node: &Doc) -> bool {
    let status = Node::new(&node.value).status();
    release.architecture == status.node_info().architecture() && release.format() == status.installation()
}

/// Returns the version of the files.
fn check<'a>(releases: &'a [Release], machines: &Machines, is_selected: bool) -> Result<&'a str> {
    let first = releases.first().context("must specify a file")?;
    let version = &first.version;
    for (at, release) in releases.iter().enumerate() {
        let other = &release.version;
        ensure!(
            other == version,
            "the files have different versions: {version} and {other}"
        );
        let is_repeated = releases[..at].iter().any(|earlier| earlier.image() == release.image());
        ensure!(!is_repeated, "two files of one format are for {}", release.architecture);
    }
    ensure!(
        first.level >= machines.status.level,
        "version {version} has the feature level {}, and level {} is in force: to go back, restore a snapshot with that version",
        first.level,
        machines.status.level
    );

    if let Some(node) = (machines.nodes.iter()).find(|node| !releases.iter().any(|release| fits(release, node))) {
        let status = Node::new(&node.value).status();
        let (how, what) = match status.installation() {
            MaintenanceFile::FORMAT_PACKAGE => ("with", ".deb"),
            _ => ("without", "binary or the .tar.gz"),
        };
        let architecture = status.node_info().architecture();
        bail!(
            "node {} was installed {how} the package: give the {what} for {architecture}",
            node.name()
        );
    }

    let others = machines.other_servers().filter(|server| server.version != *version);
    let others = Vec::from_iter(others.map(|server| server.name.clone()));
    let has_only_servers = is_selected && machines.nodes.iter().all(|node| machines.role(node) != "node");
    ensure!(
        others.is_empty() || has_only_servers,
        "nodes must not be newer than their servers, and these are not selected or run no node: {}. Install version {version} \
         there first",
        some_of(&others)
    );
    Ok(version)
}

/// What the new version says about the cluster.
struct Changes {
    text: String,
    is_harmful: bool,
}

/// Runs `upgrade --plan` of the new version, which alone knows what it changes. Returns `None` if this machine cannot run it.
fn changes(releases: &[Release], as_json: bool, global: &Global) -> Result<Option<Changes>> {
    let here = Platform::here().architecture;
    let own = releases.iter().find(|release| release.architecture == here);
    let Some(release) = own.filter(|_| cfg!(target_os = "linux")) else {
        return Ok(None);
    };
    let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
    let program = dir.path().join("sampan");
    write_program(&program, &release.binary).with_context(|| format!("cannot write {}", program.display()))?;

    let mut command = Command::new(program);
    command.args(["upgrade", "--plan"]).stderr(Stdio::inherit());
    command.args(as_json.then_some("--output=json"));
    command.args(global.context.iter().map(|context| format!("--context={context}")));
    command.args(global.server.iter().map(|server| format!("--server={server}")));
    if let Some(config) = &global.config {
        command.arg("--config").arg(config);
    }
    let Ok(done) = command.output() else { return Ok(None) };

    let is_harmful = done.status.code() == Some(HARMFUL.into());
    ensure!(
        is_harmful || done.status.success(),
        "`upgrade --plan` of version {} has ended with {}",
        release.version,
        done.status
    );
    let text = String::from_utf8_lossy(&done.stdout).into_owned();
    Ok(Some(Changes { text, is_harmful }))
}

fn write_program(path: &Path, binary: &[u8]) -> std::io::Result<()> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o700);
    options.write(true).create_new(true).open(path)?.write_all(binary)
}

fn preview(releases: &[Release], version: &str, machines: &Machines, changes: Option<Changes>) -> Preview {
    let mut lines = match &changes {
        Some(changes) => Vec::from_iter(changes.text.lines().map(str::to_owned)),
        None => {
            vec!["This machine cannot run the new version: run its `upgrade --plan` to see what it changes.".to_owned()]
        }
    };
    lines.push(format!(
        "One machine after the other restarts with version {version}, while its pods keep running:"
    ));

    let mut listed = Vec::new();
    for node in &machines.nodes {
        let from = Node::new(&node.value).status().node_info().kubelet_version();
        let from = from.split_once("+sampan-").map_or(from, |(_, own)| own);
        let role = machines.role(node);
        lines.push(format!("  {} ({role}): now {from}", node.name()));
        listed.push(json!({"name": node.name(), "role": role, "version": from}));
    }

    let pause = machines.api_pause();
    lines.extend(pause.clone());
    let raises_level = releases.iter().any(|release| release.level > machines.status.level);
    if raises_level {
        lines.push("Once all servers have it, the feature level rises, and only the snapshot leads back.".to_owned());
    }

    let is_harmful = changes.as_ref().is_some_and(|changes| changes.is_harmful);
    let changes = changes.and_then(|changes| serde_json::from_str::<Value>(&changes.text).ok());
    Preview {
        value: json!({"to": version, "harmful": is_harmful, "apiPauses": pause.is_some(), "raisesLevel": raises_level,
            "machines": listed, "plan": changes}),
        lines,
        is_harmful,
    }
}

fn snapshot_name() -> PathBuf {
    format!(
        "before-upgrade-{}.snap",
        jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S")
    )
    .into()
}

/// Loads a file onto the nodes that it fits. A server passes one upload on to all nodes, but not to some.
async fn load(release: &Release, machines: &Machines, are_all: bool, session: &Session) -> Result<()> {
    let archive = tempfile::NamedTempFile::new().context("cannot create a temporary file")?;
    release.pack(archive.as_file()).context("cannot pack the file")?;

    let fitting = machines.nodes.iter().filter(|node| fits(release, node));
    let mut targets = Vec::from_iter(fitting.map(Doc::name));
    if are_all && targets.len() == machines.nodes.len() {
        targets = vec![""];
    }
    for node in targets {
        let loaded = image::upload(Some(archive.path()), node, "storing the file on the nodes", session).await;
        loaded.context("no machine was upgraded, since the file has not reached them all")?;
    }
    Ok(())
}

/// Frees the room of the files. What stays is replaced by the next upgrade.
async fn remove(images: Vec<String>, session: &Session) {
    for image in images {
        let request = rpc::RemoveImageRequest {
            image,
            node: String::new(),
        };
        let _ = session.once(session.runtime().remove_image(request)).await;
    }
}
