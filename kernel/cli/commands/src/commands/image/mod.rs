//! `image`: manages the images on the nodes.
mod build;
mod build_args;
pub mod demo;
#[cfg(unix)]
mod directory;
mod load;
mod temporary;

pub use load::{load_component, load_for_development, upload};

use crate::Binary;
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use indicatif::{MultiProgress, ProgressBar};
use sampan_api::rpc::{self, ImageProgress};
use sampan_manifests::{json::pretty, yaml};
use sampan_output::{
    Table,
    formats::Format,
    progress::{self, size},
    terminal::{warn, warn_of},
};
use sampan_printers::{
    Moment,
    columns::{or_none, short_digest},
};
use sampan_session::{Global, Session};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tonic::{Response, metadata::MetadataMap};

const EXAMPLES: &str = "Examples:
  sampan image build . -t web:1
  sampan image build ./rootfs -t web:1 --entrypoint /server
  sampan image build job.wasm -t job:1
  sampan image load -i nginx.tar
  sampan image pull registry.example/nginx:1.28
  sampan image ls
  sampan image rm web:1";

/// Help of the commands that give images to several nodes.
const NODES: &str = "Without --node, all nodes that are Ready get the image; a warning names the others. If a node that is \
    Ready does not get it, the exit code is 1, and the other nodes have it.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ImageArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Pull an image from its registry onto the nodes
    #[command(after_help = format!("{NODES}\n\nExample:\n  sampan image pull registry.example/nginx:1.28 --node n1"))]
    Pull(PullArgs),
    /// Load images from an OCI or Docker archive onto the nodes
    #[command(after_help = format!(
        "{NODES}\n\nExamples:\n  sampan image load -i nginx.tar\n  docker save nginx | sampan image load\n  sampan image load --demo"
    ))]
    Load(load::LoadArgs),
    /// List the images on the nodes
    #[command(visible_alias = "list", after_help = "Example:\n  sampan image ls -o json")]
    Ls(ListArgs),
    /// Remove one or more images from the nodes
    #[command(visible_alias = "remove", after_help = "Example:\n  sampan image rm web:1")]
    Rm(RemoveArgs),
    /// Build an image from a Dockerfile, a root filesystem or a Wasm component
    #[command(after_help = format!("{NODES}\n\n{}", build::EXAMPLES))]
    Build(Box<build_args::BuildArgs>),
}

#[derive(Debug, Args)]
struct PullArgs {
    /// Name of the image
    image: String,
    /// Node to pull the image onto [default: all]
    #[arg(long, default_value = "", hide_default_value = true)]
    node: String,
    /// Check the registry for a newer image even if the node has one of this name
    #[arg(long)]
    always: bool,
}

#[derive(Debug, Args)]
struct ListArgs {
    /// List only the images on this node [default: all]
    #[arg(long, default_value = "", hide_default_value = true)]
    node: String,
    /// Output format: wide, yaml, json, name, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
    /// Only print image digests
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
struct RemoveArgs {
    /// Names of the images
    #[arg(required = true)]
    images: Vec<String>,
    /// Node to remove the images from [default: all]
    #[arg(long, default_value = "", hide_default_value = true)]
    node: String,
}

pub async fn run(args: ImageArgs, global: &Global, binary: &dyn Binary) -> Result<()> {
    match args.verb {
        Verb::Pull(args) => pull(args, &global.session()?).await,
        Verb::Load(args) => load::run(args, &global.session()?).await,
        Verb::Ls(args) => list(args, &global.session()?).await,
        Verb::Rm(args) => remove(args, &global.session()?).await,
        Verb::Build(args) => build::run(*args, global, binary).await,
    }
}

async fn pull(args: PullArgs, session: &Session) -> Result<()> {
    let reference: sampan_oci::Reference = args.image.parse().context("invalid image name")?;
    let (auth, helper_failure) = sampan_oci::Auth::of_user().entry(&reference).await?;
    let pulled = pull_with(args, auth.unwrap_or_default(), session).await;
    // A credential helper also fails for a public registry, for which it has no entry.
    if pulled.is_err()
        && let Some(failure) = helper_failure
    {
        warn(&failure);
    }
    pulled
}

async fn pull_with(args: PullArgs, auth: String, session: &Session) -> Result<()> {
    let request = rpc::PullImageRequest {
        image: args.image.clone(),
        node: args.node,
        auth,
        always: args.always,
    };
    let response = session
        .once(async { session.runtime().pull_image(request).await.map(Response::new) })
        .await?;
    warn_of_metadata(response.metadata());
    let mut stream = response.into_inner();

    let bars = MultiProgress::new();
    let mut nodes: BTreeMap<String, ProgressBar> = BTreeMap::new();
    let mut digests = BTreeMap::new();
    let mut had_it = Vec::new();
    // An error comes last: the nodes before it have the image.
    let ended = loop {
        let step = match stream.message().await {
            Ok(Some(step)) => step,
            Ok(None) => break Ok(()),
            Err(status) => break Err(session.error(status)),
        };

        // A node that asks no registry reports only the result.
        had_it.extend((!step.digest.is_empty() && !nodes.contains_key(&step.node)).then(|| step.node.clone()));
        let bar = nodes
            .entry(step.node.clone())
            .or_insert_with(|| bars.add(progress::bytes(&step.node, 0)));
        draw(bar, &step);
        if !step.digest.is_empty() {
            bar.finish_and_clear();
            digests.insert(step.node.clone(), step.digest);
        }
    };

    for (node, digest) in &digests {
        println!("{} pulled on {node}: {digest}", args.image);
    }
    if let Some(node) = had_it.first() {
        let others = if had_it.len() > 1 {
            format!(" and {} more", had_it.len() - 1)
        } else {
            String::new()
        };
        sampan_output::terminal::note(&format!(
            "node {node}{others} had the image already: --always asks the registry for a newer one"
        ));
    }

    if ended.is_ok() && digests.is_empty() {
        bail!("the server ended the pull of {} without a result", args.image);
    }
    ended
}

/// Prints the warnings of a response, which name the nodes that were left out.
fn warn_of_metadata(metadata: &MetadataMap) {
    let warnings = metadata.get_all("warning").iter();
    warnings.filter_map(|warning| warning.to_str().ok()).for_each(warn);
}

fn draw(bar: &ProgressBar, step: &ImageProgress) {
    bar.set_message(format!("{}: {}", step.node, step.what));
    bar.set_length(step.total_bytes);
    bar.set_position(step.done_bytes);
}

async fn list(args: ListArgs, session: &Session) -> Result<()> {
    let request = rpc::ListImagesRequest { node: args.node };
    let request = &request;
    let rpc::ListImagesResponse { mut images, problems } = session
        .retry(|| async { session.runtime().list_images(request.clone()).await })
        .await?;
    warn_of(&problems);
    images.sort_by(|a, b| (&a.name, &a.node).cmp(&(&b.name, &b.node)));

    if args.quiet {
        let digests: std::collections::BTreeSet<_> = images.iter().map(|image| image.digest.as_str()).collect();
        digests.iter().for_each(|digest| println!("{digest}"));
        return Ok(());
    }

    let value = || -> Value {
        let item = |image: &rpc::Image| {
            json!({"name": image.name, "digest": image.digest, "size": image.size, "kind": image.kind,
                "created": image.created, "node": image.node, "platform": image.platform})
        };
        json!({"images": images.iter().map(item).collect::<Vec<_>>()})
    };
    match args.output.unwrap_or_default() {
        Format::Json => print!("{}", pretty(&value())),
        Format::Yaml => print!("{}", yaml::to_text(&value())?),
        Format::Template(template) => print!("{}", template.render(&value())?),
        Format::Name => images.iter().for_each(|image| println!("{}", image.name)),
        Format::Columns(_) => bail!("unsupported output format: use wide, yaml, json, name or jsonpath=…"),
        table => print!("{}", rows(&images, table == Format::Wide, Moment::now())),
    }
    Ok(())
}

fn rows(images: &[rpc::Image], wide: bool, now: Moment) -> String {
    let mut headers = vec!["IMAGE", "DIGEST", "KIND", "SIZE", "NODE"];
    headers.extend_from_slice(if wide { &["PLATFORM", "CREATED"] } else { &[] });
    let mut table = Table::new(headers);
    for image in images {
        let digest = if wide {
            image.digest.clone()
        } else {
            short_digest(&image.digest)
        };
        let name = or_none(&image.name);
        let mut row = vec![name, digest, image.kind.clone(), size(image.size), image.node.clone()];
        if wide {
            // Reproducible builds set the creation time to the epoch.
            let epoch = image.created.is_empty() || image.created.starts_with("1970-01-01T");
            let created = if epoch {
                "<none>".to_owned()
            } else {
                now.since(&image.created)
            };
            row.extend([image.platform.clone(), created]);
        }
        table.row(row);
    }
    table.to_text(true)
}

async fn remove(args: RemoveArgs, session: &Session) -> Result<()> {
    let mut errors = sampan_session::failure::ErrorTracker::default();
    // A node answers after it has deleted the files, which takes a busy disk long.
    let session = session.with_min_timeout(std::time::Duration::from_secs(600));
    for image in args.images {
        let request = rpc::RemoveImageRequest {
            image: image.clone(),
            node: args.node.clone(),
        };
        let removed = session
            .once(async { session.runtime().remove_image(request).await.map(Response::new) })
            .await;
        let Some(removed) = errors.note(removed) else { continue };
        warn_of_metadata(removed.metadata());
        let removed = removed.into_inner();
        removed.removed.iter().for_each(|name| println!("{name} removed"));
        if removed.removed.is_empty() {
            println!("{image} removed");
        }
        println!("{} freed", size(removed.freed_bytes));
    }
    errors.finish()
}
