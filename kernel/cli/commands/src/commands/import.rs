//! `import`: reports how the objects of another cluster would move to Sampan, and copies them.
use crate::{
    import::{self, Destination, ImportPlan, Keep, Options},
    kube_api::{Client, read_kubeconfig},
};
use anyhow::{Result, bail, ensure};
use clap::{ArgGroup, Args};
use sampan_manifests::json::pretty;
use sampan_output::formats::Format;
use sampan_printers::age;
use sampan_session::Global;
use serde_json::Value;
use std::{path::PathBuf, process::ExitCode, time::Duration};

/// The exit code if objects have not moved, and the user has not accepted that.
const INCOMPLETE: u8 = 2;

#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("source").required(true).args(["from_kubeconfig", "filename"])),
    after_help = "The command never writes to the source. Without --apply it only reports, and needs no Sampan cluster. It exits with 0 \
only if all of your objects move or were accepted, with 1 if --apply meets a refusal, and otherwise with 2.

Examples:
  sampan import --from-kubeconfig /etc/rancher/k3s/k3s.yaml --save k3s.json
  sampan import -f k3s.json --apply --hold        # all but the workloads
  sampan import -f k3s.json --apply
  sampan import -f k3s.json --apply --accept ciliumnetworkpolicy/shop/egress
  sampan import -f k3s.json --output-dir manifests"
)]
pub struct ImportArgs {
    /// Read the cluster of this config file of kubectl
    #[arg(long, value_name = "FILE")]
    from_kubeconfig: Option<PathBuf>,
    /// The context in that file [default: its current one]
    #[arg(long, value_name = "NAME", requires = "from_kubeconfig")]
    from_context: Option<String>,
    /// Read an export: a file of --save or of `kubectl get -o yaml`, a directory of such, or - for stdin; can be repeated
    #[arg(short = 'f', long, value_name = "FILE")]
    filename: Vec<PathBuf>,
    /// Save the cluster's objects to a new file, for -f. It has all Secrets in plain text
    #[arg(long, value_name = "FILE", requires = "from_kubeconfig")]
    save: Option<PathBuf>,
    /// Copy the objects into the cluster of the current context. It can be repeated
    #[arg(long)]
    apply: bool,
    /// Start no workload yet; a later run without this flag does
    #[arg(long, requires = "apply")]
    hold: bool,
    /// Give objects that exist with other content the state of the source, except volumes, claims and accepted objects
    #[arg(long, requires = "apply")]
    overwrite: bool,
    /// Do without this object or setting, as the report names it, and release what it holds back; can be repeated
    #[arg(long, value_name = "KIND/[NAMESPACE/]NAME[:SETTING]", value_delimiter = ',')]
    accept: Vec<String>,
    /// Copy the ingress controllers in place of replacing them
    #[arg(long, value_name = "CONTROLLER", value_delimiter = ',')]
    keep: Vec<Keep>,
    /// Write the manifests into a new or empty directory, without Secrets
    #[arg(long, value_name = "DIRECTORY")]
    output_dir: Option<PathBuf>,
    /// Time to wait for the pods of webhooks, before the other workloads are created
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = age::parse_duration)]
    timeout: Duration,
    /// Output format: wide, which names every object, json or yaml
    #[arg(short = 'o', long, value_name = "FORMAT")]
    output: Option<String>,
}

pub async fn run(args: &ImportArgs, global: &Global) -> Result<ExitCode> {
    ensure!(
        global.given_namespace().is_none(),
        "an import is of the whole source, since the rules of a namespace may lie outside of it: leave out --namespace"
    );
    let format = args.output.as_deref().map_or(Ok(Format::Table), Format::parse)?;
    if !matches!(format, Format::Table | Format::Wide | Format::Json | Format::Yaml) {
        bail!("unsupported output format: use wide, json or yaml");
    }
    args.output_dir.as_deref().map_or(Ok(()), import::check_folder)?;

    let destination = if args.apply {
        Some(Destination::open(global.session()?).await?)
    } else {
        None
    };

    let (objects, skipped) = read(args, global).await?;
    let options = Options {
        skipped,
        accepted: args.accept.iter().map(|name| name.to_lowercase()).collect(),
        kept: args.keep.clone(),
        ..destination.as_ref().map(Destination::options).unwrap_or_default()
    };
    let mut plan = import::plan(objects, options)?;
    if let Some(directory) = &args.output_dir {
        import::write_folder(&mut plan, directory)?;
    }

    let copied = match &destination {
        Some(destination) => {
            destination
                .copy(&mut plan, args.hold, args.overwrite, args.timeout)
                .await
        }
        None => Ok(()),
    };

    if copied.is_ok() || plan.is_applied {
        print(&plan, &format)?;
    }
    copied?;
    Ok(ExitCode::from(if plan.is_complete() { 0 } else { INCOMPLETE }))
}

/// Returns the objects of the source, and the files that were skipped.
async fn read(args: &ImportArgs, global: &Global) -> Result<(Vec<Value>, Vec<String>)> {
    let Some(file) = &args.from_kubeconfig else {
        return import::read_exports(&args.filename);
    };
    let client = Client::new(
        read_kubeconfig(file, args.from_context.as_deref())?,
        global.request_timeout,
    )?;
    let saved = args.save.as_deref().map(import::Saved::begin).transpose()?;
    let objects = import::read_cluster(client).await?;
    saved.map_or(Ok(()), |saved| saved.finish(&objects))?;
    Ok((objects, Vec::new()))
}

fn print(plan: &ImportPlan, format: &Format) -> Result<()> {
    match format {
        Format::Json => println!("{}", pretty(&import::report_json(plan))),
        Format::Yaml => print!("{}", sampan_manifests::yaml::to_text(&import::report_json(plan))?),
        _ => print!("{}", import::report_text(plan, matches!(format, Format::Wide))),
    }
    Ok(())
}
