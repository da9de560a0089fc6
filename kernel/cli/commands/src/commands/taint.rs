//! `taint`: updates the taints of nodes.
use super::write_args::WriteArgs;
use crate::targets::{self, TargetArgs};
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::views::{self, Node};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::{Value, json};
use std::fmt;

const EXAMPLES: &str = "Examples:
  sampan taint nodes n1 dedicated=db:NoSchedule      # only pods that tolerate it go to n1
  sampan taint nodes n1 dedicated:NoSchedule-        # remove that taint
  sampan taint nodes n1 dedicated-                   # remove all taints with this key
  sampan taint nodes -l disk=old retired:NoExecute --overwrite";

const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct TaintArgs {
    /// Nodes as `nodes NAME…`, then KEY=VALUE:EFFECT or KEY:EFFECT to set, KEY:EFFECT- or KEY- to remove
    #[arg(required = true, value_name = "nodes NAME KEY=VALUE:EFFECT")]
    args: Vec<String>,
    /// Selector (label query) to filter on, as in disk=old
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Select all nodes
    #[arg(long, conflicts_with = "selector")]
    all: bool,
    /// Allow existing taints to be overwritten
    #[arg(long)]
    overwrite: bool,
    #[command(flatten)]
    write_flags: WriteArgs,
}

/// A taint to set or to remove.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Taint {
    key: String,
    value: String,
    /// Empty: any effect, for a taint to remove.
    effect: String,
}

#[derive(Debug, Default)]
struct Changes {
    set: Vec<Taint>,
    remove: Vec<Taint>,
}

pub async fn run(mut args: TaintArgs, session: &Session) -> Result<()> {
    let is_taint = |arg: &String| arg.contains(['=', ':']) || arg.ends_with('-');
    let first = args.args.iter().position(is_taint).unwrap_or(args.args.len());
    let changes = Changes::parse(&args.args.split_off(first))?;
    if let Some(other) = targets::parse(&args.args)?
        .iter()
        .find(|target| target.kind.kind != "Node")
    {
        bail!("cannot taint {}: only nodes have taints", other.kind.plural);
    }
    let which = TargetArgs {
        args: args.args,
        selector: args.selector,
        ..TargetArgs::default()
    };
    which.check_names(false, args.all)?;
    let mut errors = ErrorTracker::default();
    for node in which
        .objects(session, &which.scope(false), args.all, &mut errors)
        .await?
    {
        errors.note(taint(&node, &changes, args.overwrite, &args.write_flags, session).await);
    }
    errors.finish()
}

async fn taint(
    node: &Doc,
    changes: &Changes,
    overwrite: bool,
    write_flags: &WriteArgs,
    session: &Session,
) -> Result<()> {
    let (taints, done) = changes.applied(node, overwrite)?;
    let taints = if taints.is_empty() { Value::Null } else { taints.into() };
    let patch = json!({"spec": {"taints": taints}});
    // The list is replaced as a whole, so the update must fail if the node has changed since.
    write_flags.merge(node, &patch, node.revision(), done, session).await
}

impl Taint {
    fn parse(text: &str) -> Result<Self> {
        let (pair, effect) = text.split_once(':').unwrap_or((text, ""));
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        if key.is_empty() || value.contains('=') {
            bail!("invalid taint \"{text}\": expected KEY=VALUE:EFFECT, KEY:EFFECT- or KEY-");
        }
        if !effect.is_empty() && !EFFECTS.contains(&effect) {
            bail!(
                "invalid taint effect \"{effect}\": must be one of {}",
                EFFECTS.join(", ")
            );
        }
        Ok(Taint {
            key: key.to_owned(),
            value: value.to_owned(),
            effect: effect.to_owned(),
        })
    }

    /// Reports whether a node's taint has the same key and effect.
    fn is(&self, taint: &Value) -> bool {
        let taint = views::Taint::new(taint);
        taint.key() == self.key && (self.effect.is_empty() || taint.effect() == self.effect)
    }

    fn to_value(&self) -> Value {
        let mut taint = json!({"key": self.key, "effect": self.effect});
        if !self.value.is_empty() {
            taint[views::Taint::VALUE] = json!(self.value);
        }
        taint
    }
}

impl fmt::Display for Taint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key)?;
        if !self.effect.is_empty() {
            write!(f, ":{}", self.effect)?;
        }
        Ok(())
    }
}

impl Changes {
    fn parse(args: &[String]) -> Result<Self> {
        let mut changes = Changes::default();
        for arg in args {
            if let Some(taint) = arg.strip_suffix('-') {
                changes.remove.push(Taint::parse(taint)?);
                continue;
            }
            let taint = Taint::parse(arg)?;
            if taint.effect.is_empty() {
                bail!(
                    "invalid taint \"{arg}\": it has no effect; specify one of {}",
                    EFFECTS.join(", ")
                );
            }
            if changes.set.iter().any(|other| taint.is(&other.to_value())) {
                bail!("the taint {taint} is specified more than once");
            }
            changes.set.push(taint);
        }
        if changes.set.is_empty() && changes.remove.is_empty() {
            bail!("at least one taint is required, as in dedicated=db:NoSchedule");
        }
        let both = |gone: &&Taint| changes.set.iter().any(|taint| gone.is(&taint.to_value()));
        if let Some(taint) = changes.remove.iter().find(both) {
            bail!("cannot both set and remove the taint {taint}");
        }
        Ok(changes)
    }

    /// Returns the node's taints with the changes, and kubectl's word for them.
    fn applied(&self, node: &Doc, overwrite: bool) -> Result<(Vec<Value>, &'static str)> {
        let old = Node::new(&node.value).spec().taints();
        let is_set = |taint: &views::Taint<'_>| self.set.iter().any(|new| new.is(taint.json()));
        let replaced = Vec::from_iter(old.iter().filter(is_set).map(views::Taint::key));
        if !replaced.is_empty() && !overwrite {
            bail!(
                "node {} already has {} taint(s) with same effect(s) and --overwrite is false",
                node.name(),
                replaced.join(",")
            );
        }

        let mut taints: Vec<Value> = self.set.iter().map(Taint::to_value).collect();
        taints.extend(
            old.iter()
                .filter(|taint| !is_set(taint))
                .map(|taint| taint.json().clone()),
        );
        let added = taints.len() > old.len();

        for gone in &self.remove {
            let before = taints.len();
            taints.retain(|taint| !gone.is(taint));
            if taints.len() == before {
                bail!("taint \"{gone}\" not found on node {}", node.name());
            }
        }

        let done = match (added, self.remove.is_empty()) {
            _ if overwrite => "modified",
            (true, false) => "modified",
            (true, true) => "tainted",
            (false, _) => "untainted",
        };
        Ok((taints, done))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(line: &str) -> Result<Changes> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Changes::parse(&args)
    }

    fn node() -> Doc {
        Doc::new(
            json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}, "spec": {"taints": [
            {"key": "a", "value": "1", "effect": "NoSchedule"}, {"key": "a", "effect": "NoExecute"}]}}),
        )
        .unwrap()
    }

    #[test]
    fn taints_are_set_and_removed() {
        for (line, overwrite, count, done) in [
            ("b=2:NoSchedule", false, 3, "tainted"),
            ("a:NoSchedule-", false, 1, "untainted"),
            ("a-", false, 0, "untainted"),
            ("b:PreferNoSchedule a-", false, 1, "modified"),
            ("a=2:NoSchedule", true, 2, "modified"),
        ] {
            let (taints, outcome) = changes(line).unwrap().applied(&node(), overwrite).unwrap();
            assert_eq!((taints.len(), outcome), (count, done), "{line}: {taints:?}");
        }
        let (taints, _) = changes("b=2:NoSchedule").unwrap().applied(&node(), false).unwrap();
        assert_eq!(taints[0], json!({"key": "b", "value": "2", "effect": "NoSchedule"}));
    }

    #[test]
    fn nothing_is_overwritten_without_a_word() {
        let error = |line: &str| changes(line).unwrap().applied(&node(), false).unwrap_err().to_string();
        assert_eq!(
            error("a=2:NoSchedule"),
            "node n1 already has a taint(s) with same effect(s) and --overwrite is false"
        );
        assert_eq!(error("b-"), "taint \"b\" not found on node n1");
    }

    #[test]
    fn malformed_taints_are_refused() {
        for wrong in [
            "",
            "a",
            "a=1",
            "a:Sometimes",
            "=1:NoSchedule",
            "a=b=c:NoSchedule",
            "a:NoSchedule a=1:NoSchedule",
            "a:NoSchedule a-",
        ] {
            assert!(changes(wrong).is_err(), "{wrong}");
        }
    }
}
