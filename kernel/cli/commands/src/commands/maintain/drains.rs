//! The plan of `maintain`: that of each machine's drain, on the cluster as it is now.
use super::{MaintainArgs, machines::Machines, steering::Preview};
use crate::{
    any_object::controller_of,
    commands::{cordon, plan::Change},
    object_names::{short, some_of},
};
use anyhow::{Result, ensure};
use sampan_api::{
    pod_model::is_finished,
    rpc::{self, write_request::Call},
    views::{Node, Pod, Volume},
};
use sampan_manifests::doc::Doc;
use sampan_output::progress;
use sampan_session::Session;
use serde::Serialize;
use serde_json::{Value, json};

#[derive(Serialize)]
struct Turn<'a> {
    name: &'a str,
    role: &'static str,
    evicted: Vec<String>,
    /// The pods that an eviction would lose, or keep from coming back.
    staying: Vec<String>,
    #[serde(rename = "staysCordoned")]
    stays_cordoned: bool,
    harms: Vec<String>,
    /// As `drain --plan -o json` prints it.
    drain: Value,
}

pub async fn plan(args: &MaintainArgs, machines: &Machines, session: &Session) -> Result<Preview> {
    let bar = progress::items("planning the drains", machines.nodes.len() as u64);
    let mut turns = Vec::new();
    for node in &machines.nodes {
        let turn = turn(args, node, machines.role(node), session).await;
        turns.push(turn.inspect_err(|_| bar.finish_and_clear())?);
        bar.inc(1);
    }
    bar.finish_and_clear();

    let pause = machines.api_pause().filter(|_| args.reboot);
    let is_harmful = pause.is_some() || turns.iter().any(|turn| !turn.harms.is_empty());
    let mut lines = vec![summary(args)];
    for turn in &turns {
        let cordon = if turn.stays_cordoned { ", stays cordoned" } else { "" };
        let evicted = turn.evicted.len();
        lines.push(format!(
            "  {} ({}): pods to evict: {evicted}{cordon}",
            turn.name, turn.role
        ));
        lines.extend(turn.harms.iter().map(|harm| format!("    {harm}")));
    }
    lines.extend(pause.clone());

    Ok(Preview {
        value: json!({"harmful": is_harmful, "apiPauses": pause.is_some(), "machines": turns}),
        lines,
        is_harmful,
    })
}

fn summary(args: &MaintainArgs) -> String {
    let words = args.command.iter().map(String::as_str);
    let command = shlex::try_join(words).unwrap_or_else(|_| args.command.join(" "));
    let work = match (command.is_empty(), args.reboot) {
        (true, _) => "reboots".to_owned(),
        (false, true) => format!("runs `{command}` as root, and reboots"),
        (false, false) => format!("runs `{command}` as root"),
    };
    format!("One machine after the other is drained, and {work}:")
}

async fn turn<'a>(args: &MaintainArgs, node: &'a Doc, role: &'static str, session: &Session) -> Result<Turn<'a>> {
    let stays_cordoned = Node::new(&node.value).spec().unschedulable();
    let selection = rpc::Selection::of("pods").with_fields(format!("spec.nodeName={}", node.name()));
    let mut pods = session.list(&selection).await?.objects;
    pods.retain(|pod| {
        let is_daemon = controller_of(&pod.value).is_some_and(|owner| owner.kind() == "DaemonSet");
        !is_daemon && !is_finished(Pod::new(&pod.value).status().phase())
    });
    let (staying, evicted): (Vec<_>, Vec<_>) = pods.iter().partition(|pod| {
        controller_of(&pod.value).is_none() || (stays_cordoned && has_volume(pod, Volume::PERSISTENT_VOLUME_CLAIM.name))
    });

    let with_data = evicted.iter().filter(|pod| has_volume(pod, Volume::EMPTY_DIR.name));
    let with_data = paths(with_data.copied());
    ensure!(
        with_data.is_empty() || args.delete_emptydir_data,
        "cannot delete Pods with local storage (use --delete-emptydir-data to override): {}",
        some_of(&with_data)
    );

    let change = drain(node, &evicted);
    let report = change.simulate(session).await?;
    let mut harms = harms(&report, &session.namespace);
    if args.reboot && !staying.is_empty() {
        harms.extend(harms_of_reboot(node, &staying, session).await?);
    }

    Ok(Turn {
        name: node.name(),
        role,
        evicted: paths(evicted),
        staying: paths(staying),
        stays_cordoned,
        harms,
        drain: change.to_value(&report),
    })
}

fn drain(node: &Doc, pods: &[&Doc]) -> Change<'static> {
    let mut change = cordon::change(std::slice::from_ref(node), true);
    for pod in pods {
        let eviction = rpc::DeleteRequest {
            evict: true,
            ..rpc::DeleteRequest::of(&pod.key(), pod.uid())
        };
        change.write(&pod.key(), Call::Delete(eviction)).done = Some("evicted");
    }
    change
}

/// Returns what a reboot does to the pods that stay. Their budgets must allow it, as if they were evicted.
async fn harms_of_reboot(node: &Doc, staying: &[&Doc], session: &Session) -> Result<Vec<String>> {
    let mut report = drain(node, staying).simulate(session).await?;
    report.effects.retain(|effect| effect.r#type == "BudgetBlocks");
    let mut harms = harms(&report, &session.namespace);

    let never_restarts = |pod: &&Doc| Pod::new(&pod.value).spec().restart_policy() == "Never";
    let (ending, pausing): (Vec<_>, Vec<_>) = staying.iter().copied().partition(never_restarts);
    for (pods, fate) in [
        (pausing, "pause for the reboot"),
        (ending, "end for good at the reboot"),
    ] {
        if !pods.is_empty() {
            harms.push(format!("these pods stay, and {fate}: {}", some_of(&paths(pods))));
        }
    }
    Ok(harms)
}

fn harms(report: &rpc::PlanReport, namespace: &str) -> Vec<String> {
    let harmful = report.effects.iter().filter(|effect| effect.harmful);
    let described = |effect: &rpc::Effect| {
        let name = short(&effect.key.clone().unwrap_or_default(), namespace);
        format!("{name}: {}", effect.message)
    };
    let mut harms = Vec::from_iter(harmful.map(described));
    if !report.incomplete.is_empty() {
        harms.push(format!(
            "there may be more harm: the plan has stopped, because {}",
            report.incomplete
        ));
    }
    harms
}

fn has_volume(pod: &Doc, source: &str) -> bool {
    let mut volumes = Pod::new(&pod.value).spec().volumes().iter();
    volumes.any(|volume| !volume.json()[source].is_null())
}

fn paths<'a>(pods: impl IntoIterator<Item = &'a Doc>) -> Vec<String> {
    pods.into_iter().map(|pod| pod.key().path()).collect()
}
