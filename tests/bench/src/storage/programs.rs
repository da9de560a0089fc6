//! fio and pgbench in a pod's volume and in a directory of the node. Pods mount the node's programs, so both run the same.
use super::{claim, pod_with_claim, until_phase, watch};
use crate::{
    figure::{Figure, beside, missing, percentile},
    testbed::output_of,
};
use anyhow::{Context, Result};
use sampan_api::rpc;
use sampan_session::{Session, WriteOptions};
use serde_json::json;
use std::{
    fs,
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::Path,
    process::Command,
};
use tokio::task::spawn_blocking;

/// The user `nobody`: PostgreSQL refuses to run as root.
const USER: u32 = 65534;

/// The share of the node's own speed that a volume is to reach.
const TARGET_SHARE: f64 = 0.95;

const ROUNDS: usize = 10;

/// Where a program runs: in a directory of the node, twice to show the noise; on a plain loop device, which is the limit of
/// `image`; and in volumes.
const PLACES: [&str; 5] = ["node", "control", "local", "loop", "image"];

const NODE_PATHS: [&str; 5] = ["/usr", "/bin", "/lib", "/lib64", "/etc/passwd"];

pub struct Program {
    pub name: &'static str,
    /// It prints a line `result NUMBER` for each case.
    script: &'static str,
    /// Descriptions and units.
    cases: &'static [(&'static str, &'static str)],
}

pub const ALL: [Program; 2] = [
    Program {
        name: "fio",
        // The file is written once before, since first writes allocate. Fields 8, 48 and 49 of the terse output are reads a
        // second, KiB written a second, and writes a second.
        script: r#"
            dd if=/dev/zero of=file bs=1M count=256 conv=fsync
            job() { echo result $(fio --name=job --filename=file --direct=1 --time_based --runtime=1500ms --minimal $2 | cut -d';' -f$1); }
            job 49 '--rw=randwrite --bs=4k --fsync=1'
            job 8 '--rw=randread --bs=4k --ioengine=libaio --iodepth=64'
            job 48 '--rw=write --bs=128k --ioengine=libaio --iodepth=64'"#,
        cases: &[
            ("random writes of 4 KiB with fsync, depth 1", "IOPS"),
            ("random reads of 4 KiB, depth 64", "IOPS"),
            ("sequential writes of 128 KiB, depth 64", "KiB/s"),
        ],
    },
    Program {
        name: "pgbench",
        script: r#"
            export PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -1):$PATH PGHOST=$PWD PGDATA=$PWD/db PGDATABASE=postgres
            initdb --no-sync
            pg_ctl start -l log -o "-h '' -k $PWD"
            trap 'pg_ctl stop -m immediate' EXIT
            pgbench -i -s 4
            sync -f .
            pgbench -c 4 -T 3 | sed -n 's/^tps = \([0-9.]*\).*/result \1/p'"#,
        cases: &[("4 clients, scale 4", "transactions/s")],
    },
];

impl Program {
    pub async fn compare(&self, session: &Session) -> Result<Vec<Figure>> {
        if !Path::new("/usr/bin").join(self.name).exists() {
            return Ok(vec![Figure {
                peer: missing(self.name),
                ..Figure::new("storage", self.name, f64::NAN, "")
            }]);
        }
        // Files stay until the end: the disk may discard the blocks of a deleted file while the next program runs.
        let dirs = tempfile::tempdir()?;
        fs::set_permissions(&dirs, fs::Permissions::from_mode(0o755))?;
        let mut runs = PLACES.map(|_| Vec::new());
        for round in 0..ROUNDS {
            eprintln!("{}: round {} of {ROUNDS}", self.name, round + 1);
            // The pace of a disk changes from minute to minute, so the places take turns, and each round begins with another.
            for at in (round..round + PLACES.len()).map(|at| at % PLACES.len()) {
                let name = format!("{}-{}-{round}", self.name, PLACES[at]);
                let output = self.run(session, PLACES[at], &name, dirs.path()).await?;
                runs[at].push(self.results(&output)?);
            }
        }
        let mut figures = Vec::new();
        for (at, (case, unit)) in self.cases.iter().enumerate() {
            let median =
                |runs: &Vec<Vec<f64>>| percentile(&mut runs.iter().map(|run| run[at]).collect::<Vec<_>>(), 0.5);
            let [own, control, local, looped, image] = runs.each_ref().map(median);
            let target = Some(own * TARGET_SHARE);
            for (place, value, floor, target) in [
                ("the node again", control, None, None),
                ("local", local, None, target),
                ("image", image, Some(looped), target),
            ] {
                let case = format!("{place}: {}, {case}, median of {ROUNDS}", self.name);
                figures.push(Figure {
                    lower_is_better: false,
                    peer: beside("the node's file system", own),
                    floor,
                    target,
                    ..Figure::new("storage", &case, value, unit)
                });
            }
        }
        Ok(figures)
    }

    /// Runs the script in a new directory in `dirs` or in a new claim, once the writes of earlier runs have reached the disk.
    async fn run(&self, session: &Session, place: &str, name: &str, dirs: &Path) -> Result<String> {
        spawn_blocking(rustix::fs::sync).await?;
        let (script, dir) = (self.script, dirs.join(name));
        match place {
            "node" | "control" => spawn_blocking(move || on_node(script, &dir)).await?,
            "loop" => spawn_blocking(move || on_loop_device(script, &dir)).await?,
            class => {
                session
                    .apply(&claim(name, class, "1Gi"), WriteOptions::default())
                    .await?;
                in_pod(session, name, name, script).await
            }
        }
    }

    fn results(&self, output: &str) -> Result<Vec<f64>> {
        let values: Vec<f64> = output
            .lines()
            .filter_map(|line| line.strip_prefix("result ")?.parse().ok())
            .collect();
        (values.len() == self.cases.len())
            .then_some(values)
            .with_context(|| format!("{} failed: {output}", self.name))
    }
}

fn on_node(script: &str, dir: &Path) -> Result<String> {
    fs::create_dir(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o777))?;
    let mut shell = Command::new("/bin/sh");
    shell.args(["-ec", script]).env_clear().env("PATH", "/usr/bin:/bin");
    output_of(shell.current_dir(dir).uid(USER).gid(USER))
}

/// Runs a script on ext4 in a file. The mount and its device go with the mount namespace.
fn on_loop_device(script: &str, dir: &Path) -> Result<String> {
    fs::create_dir(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o755))?;
    let set_up = format!(
        r#"truncate -s 1G disk; mkfs.ext4 -q -b4096 -Elazy_itable_init=0 disk; mkdir files
        mount -o loop disk files; losetup --direct-io=on "$(findmnt -no SOURCE files)"; chmod 777 files; cd files
        exec setpriv --reuid {USER} --regid {USER} --clear-groups sh -ec "$0""#
    );
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "sh", "-ec", &set_up, script]).env_clear();
    output_of(shell.env("PATH", "/usr/bin:/bin:/usr/sbin:/sbin").current_dir(dir))
}

/// Runs a script in the volume of a claim, and returns its output.
pub async fn in_pod(session: &Session, claim: &str, name: &str, script: &str) -> Result<String> {
    let mut pod = pod_with_claim(claim);
    pod["metadata"]["name"] = name.into();
    let spec = &mut pod["spec"];
    spec["securityContext"] = json!({"runAsUser": USER, "runAsGroup": USER});
    spec["containers"][0]["command"] = json!(["/bin/sh", "-ec", script]);
    spec["containers"][0]["workingDir"] = "/data".into();
    for (number, path) in NODE_PATHS
        .iter()
        .enumerate()
        .filter(|(_, path)| Path::new(path).exists())
    {
        let name = format!("node-{number}");
        let mount = json!({"name": name, "mountPath": path, "readOnly": true});
        spec["volumes"]
            .as_array_mut()
            .context("no volumes")?
            .push(json!({"name": name, "hostPath": {"path": path}}));
        spec["containers"][0]["volumeMounts"]
            .as_array_mut()
            .context("no mounts")?
            .push(mount);
    }
    session.apply(&pod, WriteOptions::default()).await?;
    until_phase(&mut watch(session, "pods"), name, &["Succeeded", "Failed"]).await?;
    let request = rpc::LogsRequest {
        pod: name.to_owned(),
        ..rpc::LogsRequest::default()
    };
    let (mut parts, mut output) = (session.runtime().logs(request).await?.into_inner(), Vec::new());
    while let Some(part) = parts.message().await? {
        output.extend(part.data);
    }
    Ok(String::from_utf8(output)?)
}
