//! `diff`: shows what `apply` would change, from the server's dry run.
pub mod unified;

use super::apply::{Ready, ServerSideArgs, sort};
use crate::any_object::{METADATA, api_version_of};
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::{
    rpc::FieldValidation,
    views::{ObjectMeta, Secret},
};
use sampan_manifests::{
    doc::{Doc, LAST_APPLIED},
    manifest::Files,
    yaml,
};
use sampan_output::terminal;
use sampan_session::{
    ContextSelection, Global, Session, WriteOptions,
    failure::{self, ErrorTracker},
};
use sampan_system::{files, process};
use serde_json::{Map, Value};
use std::{path::PathBuf, process::ExitCode};

const EXAMPLES: &str = "Examples:
  sampan diff -f web.yaml
  sampan diff -f manifests/ -R || sampan apply -f manifests/ -R
  sampan diff -k overlays/test
  KUBECTL_EXTERNAL_DIFF='diff --color -u -N' sampan diff -f web.yaml

The exit code is 0 if there are no differences, 1 if there are some, and 2 after an error.";

/// Exit code after an error, since 1 means that there are differences.
pub const FAILED: u8 = 2;

/// Attempts to get an object in the state from which the dry run started.
const ATTEMPTS: usize = 8;

/// Variable with another program than the built-in one, as for kubectl.
const PROGRAM: &str = "KUBECTL_EXTERNAL_DIFF";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DiffArgs {
    #[command(flatten)]
    pub files: Files,
    /// Directory with a kustomization.yaml to build and compare
    #[arg(short = 'k', long, value_name = "DIRECTORY", conflicts_with_all = ["filename", "recursive"])]
    kustomize: Option<PathBuf>,
    /// Selector (label query) to filter on, as in app=web,tier!=db
    #[arg(short = 'l', long)]
    selector: Option<String>,
    #[command(flatten)]
    mode: ServerSideArgs,
    #[command(flatten)]
    pub contexts: ContextSelection,
}

/// An object as it is and as `apply` would make it, as YAML.
struct Difference {
    /// `apps.v1.Deployment.default.web`, as kubectl names it; after `CONTEXT:` if there are several.
    name: String,
    /// Empty: there is no such object.
    live: String,
    merged: String,
}

pub async fn run(args: &DiffArgs, global: &Global) -> ExitCode {
    let result = async { differs(args, &global.session()?).await };
    match result.await {
        Ok(false) => ExitCode::SUCCESS,
        Ok(true) => ExitCode::FAILURE,
        Err(error) => {
            failure::print_error(&error);
            ExitCode::from(FAILED)
        }
    }
}

/// Prints the differences, and returns whether there are some.
///
/// # Errors
/// If a manifest cannot be read or is refused.
pub async fn differs(args: &DiffArgs, session: &Session) -> Result<bool> {
    args.mode.check(FieldValidation::Strict)?;
    let manifests = match &args.kustomize {
        Some(directory) => sampan_manifests::kustomize::build(directory)?,
        None if args.files.filename.is_empty() => bail!("must specify -f FILE, -f - for stdin or -k DIRECTORY"),
        None => args.files.read()?,
    };
    let sorted = sort(manifests, args.selector.as_deref(), session)?;
    let mut errors = ErrorTracker::default();
    let mut objects = Vec::new();
    for ready in &sorted.ready {
        let compared = compare(ready, &args.mode, session).await;
        objects.extend(errors.note(compared.map_err(|error| failure::locate(&ready.manifest, error))));
    }
    sorted.unknown.iter().for_each(|error| errors.fail(error));
    let differs = show(&objects)?;
    errors.finish()?;
    Ok(differs)
}

/// Prints the differences of objects, and returns whether there are some.
fn show(objects: &[Difference]) -> Result<bool> {
    // Other contexts wait with their output, also while another program prints.
    let _stdout = std::io::stdout().lock();
    let mut differs = false;
    match std::env::var(PROGRAM) {
        Ok(program) if !program.is_empty() => differs = with_program(&program, objects)?,
        _ => objects.iter().for_each(|object| differs |= print(object)),
    }
    Ok(differs)
}

async fn compare(ready: &Ready, mode: &ServerSideArgs, session: &Session) -> Result<Difference> {
    let dry_run = WriteOptions {
        dry_run: true,
        unknown: FieldValidation::Strict,
    };
    let mut attempt = 1;
    loop {
        let written = mode.apply(&ready.doc, dry_run, session).await?;
        let merged = written.object.context("the server returned no object")?;
        let live = session.find(&merged.key()).await?;
        // A controller may have changed the object between the two calls.
        let is_same = live.as_ref().map_or(0, Doc::revision) == merged.revision();
        if is_same || attempt == ATTEMPTS {
            written.warnings.iter().for_each(|warning| ready.manifest.warn(warning));
            return Difference::of(live, merged);
        }
        attempt += 1;
    }
}

impl Difference {
    fn of(mut live: Option<Doc>, mut merged: Doc) -> Result<Self> {
        // The name is also that of a file.
        let context = terminal::context().map_or_else(String::new, |name| name.replace('/', "_") + ":");
        let name = format!(
            "{context}{}.{}.{}.{}",
            api_version_of(&merged.value).replace('/', "."),
            merged.kind.kind,
            merged.namespace(),
            merged.name()
        );
        if merged.kind.kind == "Secret" {
            mask(live.as_mut().map(|live| &mut live.value), &mut merged.value);
        }
        Ok(Difference {
            name,
            live: live.map(shown).transpose()?.unwrap_or_default(),
            merged: shown(merged)?,
        })
    }
}

/// Formats an object without the annotation that repeats the manifest.
fn shown(doc: Doc) -> Result<String> {
    let mut doc = doc.without_managed_fields();
    if let Some(metadata) = doc.value[METADATA].as_object_mut()
        && let Some(annotations) = metadata
            .get_mut(ObjectMeta::ANNOTATIONS.name)
            .and_then(Value::as_object_mut)
    {
        annotations.remove(LAST_APPLIED);
        if annotations.is_empty() {
            metadata.remove(ObjectMeta::ANNOTATIONS.name);
        }
    }
    Ok(yaml::to_text(&doc.value)?)
}

/// Replaces the values of a Secret by asterisks, which still say which of them differ.
fn mask(live: Option<&mut Value>, merged: &mut Value) {
    let mut no_live = Map::new();
    let live = live.and_then(|live| live.get_mut(Secret::DATA.name)?.as_object_mut());
    let live = live.unwrap_or(&mut no_live);

    let mut no_merged = Map::new();
    let merged = merged.get_mut(Secret::DATA.name).and_then(Value::as_object_mut);
    let merged = merged.unwrap_or(&mut no_merged);

    for (key, new) in merged.iter_mut() {
        let old = live.get_mut(key);
        let differs = old.as_deref().is_some_and(|old| *old != *new);
        *new = if differs { "*** (after)" } else { "***" }.into();
        if let Some(old) = old {
            *old = if differs { "*** (before)" } else { "***" }.into();
        }
    }
    for (_, old) in live.iter_mut().filter(|(key, _)| !merged.contains_key(*key)) {
        *old = "***".into();
    }
}

/// Prints the differences of an object, and returns whether there are some.
fn print(object: &Difference) -> bool {
    let Difference { name, live, merged } = object;
    let changes = unified::diff(live, merged);
    if changes.is_empty() {
        return false;
    }
    print!("diff -u -N LIVE/{name} MERGED/{name}\n--- LIVE/{name}\n+++ MERGED/{name}\n{changes}");
    true
}

/// Runs another program on two directories with the objects, and returns whether it found differences.
fn with_program(program: &str, objects: &[Difference]) -> Result<bool> {
    let live = directory("LIVE-", objects, |object| &object.live)?;
    let merged = directory("MERGED-", objects, |object| &object.merged)?;
    let status = process::shell(program, &[live.path(), merged.path()])
        .status()
        .with_context(|| format!("cannot start \"{program}\", which {PROGRAM} names"))?;
    match status.code() {
        Some(0) => Ok(false),
        Some(1) => Ok(true),
        _ => bail!("\"{program}\", which {PROGRAM} names, failed with {status}"),
    }
}

/// Writes the objects into a directory, a file for each.
fn directory(prefix: &str, objects: &[Difference], text: fn(&Difference) -> &str) -> Result<tempfile::TempDir> {
    let what = "cannot write the objects into a temporary directory";
    let dir = tempfile::Builder::new().prefix(prefix).tempdir().context(what)?;
    for object in objects.iter().filter(|object| !text(object).is_empty()) {
        std::fs::write(dir.path().join(object.name.replace(files::RESERVED, "_")), text(object)).context(what)?;
    }
    Ok(dir)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn secrets_are_masked() {
        let secret = |data: Value| json!({"apiVersion": "v1", "kind": "Secret", "data": data});
        let mut live = secret(json!({"same": "YQ==", "other": "Yg==", "gone": "Yw=="}));
        let mut merged = secret(json!({"same": "YQ==", "other": "eA==", "new": "eQ=="}));
        mask(Some(&mut live), &mut merged);
        assert_eq!(
            live["data"],
            json!({"same": "***", "other": "*** (before)", "gone": "***"})
        );
        assert_eq!(
            merged["data"],
            json!({"same": "***", "other": "*** (after)", "new": "***"})
        );
        let mut merged = secret(json!({"new": "eQ=="}));
        mask(None, &mut merged);
        assert_eq!(merged["data"], json!({"new": "***"}));
    }

    #[test]
    fn the_last_applied_manifest_is_no_difference() {
        let doc = |annotations: Value| {
            let metadata = json!({"name": "m", "annotations": annotations});
            Doc::new(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})).unwrap()
        };
        let text = shown(doc(json!({LAST_APPLIED: "{}"}))).unwrap();
        assert_eq!(text, "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: m\n");
        let text = shown(doc(json!({LAST_APPLIED: "{}", "note": "x"}))).unwrap();
        assert!(text.contains("    note: x\n"), "{text}");
    }

    #[test]
    fn another_program_says_whether_there_are_differences() {
        let object = |live: &str| Difference {
            name: "v1.Pod.default.a".into(),
            live: live.into(),
            merged: "a: 1\n".into(),
        };
        assert!(!with_program("diff -r", &[object("a: 1\n")]).unwrap());
        assert!(with_program("diff -r >/dev/null", &[object("")]).unwrap());
        let error = with_program("exit 3;", &[object("")]).unwrap_err().to_string();
        assert!(error.contains("KUBECTL_EXTERNAL_DIFF"), "{error}");
    }
}
