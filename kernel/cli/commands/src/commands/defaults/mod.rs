//! `defaults`: shows the defaults that the cluster keeps from an earlier version, and adopts the newer ones.
mod affected;

use super::version::print;
use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand, builder::PossibleValuesParser};
use sampan_api::{
    defaults::{CHANGES, Change, Defaults},
    rpc,
};
use sampan_output::{formats::Format, tabwriter};
use sampan_session::Session;
use serde_json::{Value, json};

/// Limit of the objects that the text names for one default.
const MAX_NAMED: usize = 5;

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:\n  sampan defaults\n  sampan defaults adopt node-revocation\n  sampan defaults adopt --all"
)]
pub struct DefaultsArgs {
    #[command(subcommand)]
    action: Option<Action>,
    /// Also show the defaults whose newer behaviour is in force
    #[arg(long)]
    all: bool,
    /// Output format: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Switch to the newer behaviour of these defaults
    #[command(after_help = "Examples:\n  sampan defaults adopt swap ssl-redirect\n  sampan defaults adopt --all")]
    Adopt {
        /// Names of defaults
        #[arg(value_name = "NAME", value_parser = names(), required_unless_present = "all")]
        names: Vec<String>,
        /// Adopt all newer defaults
        #[arg(long, conflicts_with = "names")]
        all: bool,
    },
    /// Return to the older behaviour of these defaults
    #[command(after_help = "Examples:\n  sampan defaults keep swap")]
    Keep {
        /// Names of defaults
        #[arg(value_name = "NAME", value_parser = names(), required = true)]
        names: Vec<String>,
    },
}

fn names() -> PossibleValuesParser {
    CHANGES.iter().map(|change| change.name).into()
}

pub async fn run(args: DefaultsArgs, session: &Session) -> Result<()> {
    let kept = session.status().await?.kept_defaults;
    let kept = kept
        .context("the server is too old to keep older defaults: upgrade it")?
        .names;
    let unknown = Vec::from_iter(kept.iter().filter(|name| Change::named(name).is_none()));
    ensure!(
        unknown.is_empty(),
        "the cluster keeps defaults that this sampan does not know, {unknown:?}: upgrade it"
    );
    let (adopt, keep) = match args.action {
        None => return show(Defaults::of_names(&kept), args.all, args.output.as_ref(), session).await,
        Some(Action::Adopt { all: true, .. }) => (kept.clone(), Vec::new()),
        Some(Action::Adopt { names, .. }) => (names, Vec::new()),
        Some(Action::Keep { names }) => (Vec::new(), names),
    };
    let request = rpc::SetDefaultsRequest { adopt, keep };
    let call = || async { session.cluster().set_defaults(request.clone()).await };
    session.retry(call).await?;
    for Change { name, older, newer, .. } in CHANGES {
        let has = |names: &[String]| names.iter().any(|one| one == name);
        match (has(&request.adopt), has(&request.keep), has(&kept)) {
            (true, _, true) => println!("{name} adopted: {newer}"),
            (_, true, false) => println!("{name} kept: {older}"),
            (true, ..) | (_, true, _) => println!("{name} unchanged"),
            _ => {}
        }
    }
    if request.adopt.is_empty() && request.keep.is_empty() {
        println!("The cluster keeps no older default.");
    }
    Ok(())
}

async fn show(defaults: Defaults, all: bool, output: Option<&Format>, session: &Session) -> Result<()> {
    let (mut items, mut text) = (Vec::<Value>::new(), String::new());
    for Change {
        setting,
        name,
        until,
        older,
        newer,
    } in CHANGES
    {
        let is_kept = defaults.keeps(*setting);
        if !all && !is_kept {
            continue;
        }
        let affected = affected::by(*setting, session).await?;
        items.push(
            json!({"name": name, "kept": is_kept, "until": until, "older": older, "newer": newer, "affects": affected}),
        );
        text += &if is_kept {
            format!("{name}: kept from {until}\n  Now:\t{older}\n  If adopted:\t{newer}\n")
        } else {
            format!("{name}: adopted\n  Now:\t{newer}\n  Until {until}:\t{older}\n")
        };
        text.extend(affected.map(|objects| format!("  Affects:\t{}\n", summary(&objects))));
        text.push('\n');
    }
    text += if defaults == Defaults::default() {
        "The cluster keeps no older default.\n"
    } else {
        "Adopt them with `sampan defaults adopt NAME` or `sampan defaults adopt --all`.\n"
    };
    print(output, &json!({"items": items}), || tabwriter::align(&text, 2))
}

fn summary(objects: &[String]) -> String {
    match objects.split_at_checked(MAX_NAMED).filter(|(_, more)| !more.is_empty()) {
        _ if objects.is_empty() => "no current object".to_owned(),
        Some((named, more)) => format!("{} and {} more (-o yaml lists all)", named.join(", "), more.len()),
        None => objects.join(", "),
    }
}
