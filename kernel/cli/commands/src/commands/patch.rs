//! `patch`: updates fields of an object.
use super::write_args::WriteArgs;
use crate::targets::{self, TargetArgs};
use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};
use sampan_api::rpc::{self, write_response::Outcome};
use sampan_manifests::{doc::Doc, manifest};
use sampan_session::{Session, failure::ErrorTracker};
use std::path::PathBuf;

const EXAMPLES: &str = "Examples:
  sampan patch deploy/web -p '{\"spec\": {\"replicas\": 3}}'
  sampan patch deploy web --type=json -p '[{\"op\": \"remove\", \"path\": \"/spec/paused\"}]'
  sampan patch pod web --subresource=resize --patch-file=resources.yaml
  sampan patch node n1 --type=merge --patch-file=taints.yaml";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct PatchArgs {
    #[command(flatten)]
    which: TargetArgs,
    /// The patch to be applied to the resource, in JSON or YAML
    #[arg(
        short = 'p',
        long,
        required_unless_present = "patch_file",
        conflicts_with = "patch_file"
    )]
    patch: Option<String>,
    /// File containing the patch
    #[arg(long, value_name = "FILE")]
    patch_file: Option<PathBuf>,
    /// Type of the patch
    #[arg(long = "type", value_name = "TYPE", value_enum, default_value = "strategic")]
    kind: Kind,
    /// Subresource to patch in place of the resource itself
    #[arg(long, value_parser = ["status", "resize"])]
    subresource: Option<String>,
    #[command(flatten)]
    write_flags: WriteArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// Strategic merge patch: elements of lists are merged by name
    Strategic,
    /// JSON merge patch (RFC 7386)
    Merge,
    /// JSON patch (RFC 6902): a list of operations
    Json,
}

pub async fn run(args: PatchArgs, session: &Session) -> Result<()> {
    let patch = args.read()?;
    let kind = match args.kind {
        Kind::Strategic => rpc::PatchType::Strategic,
        Kind::Merge => rpc::PatchType::Merge,
        Kind::Json => rpc::PatchType::Json,
    };

    let mut errors = ErrorTracker::default();
    for doc in args.objects(session, &mut errors).await? {
        let request = rpc::PatchRequest {
            r#type: kind.into(),
            patch: patch.clone().into(),
            status: args.subresource.as_deref() == Some("status"),
            subresource: args
                .subresource
                .clone()
                .filter(|name| name != "status")
                .unwrap_or_default(),
            ..rpc::PatchRequest::default()
        };
        let Some(written) = errors.note(args.write_flags.patch(&doc, request, session).await) else {
            continue;
        };
        written.warn();

        let word = if written.outcome == Outcome::Unchanged {
            "patched (no change)"
        } else {
            "patched"
        };
        errors.note(
            args.write_flags
                .print_result(written.object.as_ref().unwrap_or(&doc), word),
        );
    }
    errors.finish()
}

impl PatchArgs {
    /// Returns the objects to patch. The rights on a subresource do not include its object, so only the name stands for that.
    async fn objects(&self, session: &Session, errors: &mut ErrorTracker) -> Result<Vec<Doc>> {
        let has_only_arguments = self.which.files.filename.is_empty() && self.which.selector.is_none();
        if self.subresource.is_some() && has_only_arguments && !self.write_flags.on_client() {
            let all = self.which.targets(session)?.into_iter();
            let named = all.map(|(target, namespace)| Some(targets::stub(target.kind, &namespace, &target.name?)));
            if let Some(docs) = named.collect() {
                return Ok(docs);
            }
        }
        self.which.objects_or_manifests(session, errors).await
    }

    /// Reads the patch and returns it as JSON.
    fn read(&self) -> Result<String> {
        let (name, text) = match (&self.patch, &self.patch_file) {
            (Some(text), _) => ("--patch".to_owned(), text.clone()),
            (None, Some(path)) => {
                let name = path.display().to_string();
                let file = std::fs::File::open(path).with_context(|| format!("cannot read {name}"))?;
                let text = manifest::read_text(file, &name)?;
                (name, text)
            }
            (None, None) => bail!("must specify --patch or --patch-file"),
        };
        let mut documents = manifest::parse_file(&name, &text)?;
        let (Some(document), true) = (documents.pop(), documents.is_empty()) else {
            bail!("{name} must contain exactly one document");
        };
        let fits = match self.kind {
            Kind::Json => document.value.is_array(),
            Kind::Strategic | Kind::Merge => document.value.is_object(),
        };
        if !fits {
            bail!("{name}: a patch of type json must be a list of operations, a patch of any other type an object");
        }
        Ok(document.value.to_string())
    }
}
