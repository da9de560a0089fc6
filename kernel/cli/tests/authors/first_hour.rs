//! Runs the README's first application and its swap, the tutorial, the guides to plugins and the README of each example as they
//! are written. Each page gets a new cluster, in a network namespace without a route to other machines.
use crate::authors::{
    bench::{Projects, has_crates},
    pages::{Block, Shell, blocks, only_reads, output, shows},
};
use harness::{
    cluster::Cluster,
    network::{Network, possible},
    paths::root,
    registry::{Registry, TOOLS, run},
    test_server::TIMEOUT,
    throwaway::Home,
    tools::have,
};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::{
    fs,
    os::fd::AsFd,
    path::Path,
    sync::LazyLock,
    thread,
    time::{Duration, Instant},
};

/// An archive with Debian's PostgreSQL, under the name of the image in the example.
static POSTGRES: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let manifest = read("examples/database/database.yaml");
    let name = manifest.lines().find_map(|line| line.trim().strip_prefix("image: "));
    let (registry, archive) = (Registry::start(), tempfile::NamedTempFile::new().unwrap());
    registry.push_postgres();
    let from = format!("docker://{}/postgres:1", registry.host);
    let to = format!(
        "oci-archive:{}:docker.io/library/{}",
        archive.path().display(),
        name.unwrap()
    );
    run(
        "skopeo",
        &["copy", "--insecure-policy", "--src-tls-verify=false", &from, &to],
    );
    fs::read(archive.path()).unwrap()
});

#[test]
fn the_first_application_and_the_swap_of_the_readme_work_as_written() {
    let readme = read("README.md");
    let (_, sections) = readme.split_once("\n## A first application\n").unwrap();
    let (sections, _) = sections.split_once("\n## Limits\n").unwrap();
    if possible() && have(&["curl", "kubectl"]) {
        let _network = Network::new(0);
        let home = Home::default();
        run_blocks(sections, &root(), home.path(), || {});
        assert_eq!(home.ok("cluster list -o name"), "");
    }
}

#[test]
fn the_tutorial_works_as_written() {
    follow(&read("docs/guides/tutorial.md"), &root());
}

#[test]
fn the_guide_to_an_operator_works_as_written() {
    follow_guide("an-operator");
}

#[test]
fn the_guide_to_a_storage_driver_works_as_written() {
    follow_guide("a-storage-driver");
}

#[test]
fn the_guide_to_a_network_plugin_works_as_written() {
    follow_guide("a-network-plugin");
}

#[test]
fn the_guide_to_an_admission_policy_works_as_written() {
    follow_guide("an-admission-policy");
}

fn follow_guide(subject: &str) {
    if has_crates() {
        let projects = Projects::take();
        // The cluster's namespace has no route to the registry.
        fs::create_dir(projects.dir.join(".cargo")).unwrap();
        fs::write(projects.dir.join(".cargo/config.toml"), "net.offline = true").unwrap();
        follow(&read(&format!("docs/guides/writing-{subject}.md")), &projects.dir);
    }
}

#[test]
fn each_example_works_as_written() {
    let entries = fs::read_dir(root().join("examples")).unwrap().flatten();
    // These need several machines, and have their tests in `multi_node` and `tests/release/database`.
    let is_elsewhere = |entry: &fs::DirEntry| ["federation", "postgres"].iter().any(|name| entry.file_name() == *name);
    let examples = Vec::from_iter(entries.filter(|entry| entry.path().is_dir() && !is_elsewhere(entry)));
    assert!(!examples.is_empty());
    for example in examples {
        println!("{}", example.path().display());
        follow(&fs::read_to_string(example.path().join("README.md")).unwrap(), &root());
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

/// Runs a page in a directory and on a new cluster, and checks that it deletes what it has created.
fn follow(page: &str, dir: &Path) {
    let has_database = page.contains("-f examples/database");
    let can_run = possible()
        && have(&["curl"])
        && (!page.contains("kubectl") || have(&["kubectl"]))
        && (!has_database || have(&TOOLS) && have(&["pg_createcluster"]));
    if !can_run {
        return;
    }
    let play = || {
        let network = Network::new(1);
        move_into_link_name_space(network.of(0).as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
        if has_database {
            let archive = cluster.dir.path().join("postgres.tar");
            fs::write(&archive, &*POSTGRES).unwrap();
            cluster.ok(&format!("image load -i {}", archive.display()));
        }
        let home = cluster.dir.path().to_owned();
        run_blocks(page, dir, &home, || cluster.note());
        let left = "get all,ingresses,secrets,pvc,pv,crd -o name";
        cluster.until(left, |names| names.trim() == "service/kubernetes");
        cluster.finish();
    };
    // Starting the network moves a thread to another namespace for good, so this uses a new one.
    let played = thread::scope(|scope| scope.spawn(play).join());
    played.unwrap_or_else(|cause| std::panic::resume_unwind(cause));
}

fn run_blocks(page: &str, dir: &Path, home: &Path, mut after_each: impl FnMut()) {
    let mut shell = Shell {
        dir: dir.to_owned(),
        home: home.to_owned(),
    };
    let mut blocks = blocks(page).into_iter().peekable();
    assert!(blocks.peek().is_some(), "the page has no commands");
    while let Some(block) = blocks.next() {
        let commands = match block {
            Block::Commands(commands) => commands,
            Block::File { path, text } => {
                fs::write(shell.dir.join(path), text).unwrap();
                continue;
            }
            Block::NotRun(_) => continue,
            Block::Shown(text) => panic!("no commands come before {text}"),
        };
        let shown = match blocks.next_if(|next| matches!(next, Block::Shown(_))) {
            Some(Block::Shown(text)) => text,
            _ => String::new(),
        };
        let end = Instant::now() + TIMEOUT;
        while let Err(why) = output(shell.run(&commands), &shown).and_then(|printed| shows(&printed, &shown)) {
            assert!(commands.lines().all(only_reads) && Instant::now() < end, "{why}");
            thread::sleep(Duration::from_millis(100));
        }
        if shell.dir.join("vendor").exists() && !shell.dir.join("target").exists() {
            Projects::adopt(&shell.dir);
        }
        after_each();
    }
}
