//! `edit`: opens objects in the user's editor. If the server rejects a change, the file is reopened with the errors as
//! comments.
use super::write_args::{Validate, WriteArgs};
use crate::{any_object::kind_of, targets::TargetArgs};
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use sampan_api::{Reason, rpc};
use sampan_manifests::{
    doc::{Doc, entries},
    manifest, yaml,
};
use sampan_patch::{
    Lists,
    concurrent::{self, Conflict},
};
use sampan_session::{
    Session, WriteOptions, Written,
    failure::{self, ErrorTracker},
};
use sampan_system::process;
use serde_json::{Value, json};
use std::{collections::HashMap, io::Write, path::Path};

const EXAMPLES: &str = "Examples:
  sampan edit deploy/web
  EDITOR='code --wait' sampan edit configmap settings";

const HEADER: &str = "\
# Please edit the object below. Lines beginning with a '#' will be ignored,
# and an empty file will abort the edit. If an error occurs while saving this file will be
# reopened with the relevant failures.
#
";

/// Repetitions of a write whose object has changed meanwhile.
const RETRIES: u32 = 5;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct EditArgs {
    #[command(flatten)]
    which: TargetArgs,
    #[command(flatten)]
    validate: Validate,
}

pub async fn run(args: EditArgs, session: &Session) -> Result<()> {
    let mut errors = ErrorTracker::default();
    let docs = args
        .which
        .objects(session, &args.which.scope(false), true, &mut errors)
        .await?;
    if docs.is_empty() {
        errors.finish()?;
        println!("nothing to edit");
        return Ok(());
    }
    let docs = docs.into_iter().map(Doc::without_managed_fields).collect();
    edit(docs, args.validate, session).await?;
    errors.finish()
}

async fn edit(docs: Vec<Doc>, validate: Validate, session: &Session) -> Result<()> {
    let original = match docs.as_slice() {
        [only] => yaml::to_text(&only.value)?,
        several => {
            let items: Vec<&Value> = several.iter().map(|doc| &doc.value).collect();
            yaml::to_text(&json!({"apiVersion": "v1", "kind": "List", "items": items}))?
        }
    };

    let mut before = original.clone();
    let mut reasons = String::new();
    loop {
        let text = in_editor(&format!("{HEADER}{reasons}{before}"))?;
        let plain: String = text
            .lines()
            .filter(|line| !line.starts_with('#'))
            .map(|line| format!("{line}\n"))
            .collect();

        if plain.trim().is_empty() {
            println!("Edit cancelled, saved file was empty.");
            return Ok(());
        }
        if plain == before {
            if reasons.is_empty() {
                println!("Edit cancelled, no changes made.");
                return Ok(());
            }
            let kept = keep(&plain)?;
            bail!("edit cancelled: no changes made after the error; a copy of your changes is in {kept}");
        }

        match replace(&docs, &text, validate, session).await {
            Ok(()) => return Ok(()),
            Err(error) => {
                let words = failure::words(&error);
                reasons = words.lines().map(|line| format!("# {line}\n")).collect::<String>() + "#\n";
                before = plain;
            }
        }
    }
}

/// Replaces the objects that were changed.
async fn replace(docs: &[Doc], text: &str, validate: Validate, session: &Session) -> Result<()> {
    let mut edited = Vec::new();
    let lines = text.lines().map(|line| if line.starts_with('#') { "#" } else { line });
    // Comments stay as empty lines, so that error positions match the file in the editor.
    let text = lines.collect::<Vec<_>>().join("\n");
    for document in manifest::parse(&text).map_err(|error| anyhow::anyhow!("line {error}"))? {
        match document.value["items"].as_array() {
            Some(items) if kind_of(&document.value) == "List" => edited.extend(items.iter().cloned()),
            _ => edited.push(document.value),
        }
    }

    let originals: HashMap<_, _> = docs.iter().map(|doc| (doc.key(), doc)).collect();
    for value in edited {
        let doc = Doc::new(value)?;
        let Some(&original) = originals.get(&doc.key()) else {
            bail!(
                "{} is not one of the edited objects: names and namespaces cannot be changed",
                doc.full_name()
            );
        };
        if original.value == doc.value {
            continue;
        }
        let options = validate.asked(&WriteArgs::default());
        write_merged(original, doc.clone(), options, session).await?.warn();
        println!("{} edited", doc.full_name());
    }
    Ok(())
}

/// Writes an edit, together with the changes that others have made to other fields since it began.
async fn write_merged(original: &Doc, mut edited: Doc, options: WriteOptions, session: &Session) -> Result<Written> {
    let mut base = original.clone();
    let mut retries = 0..RETRIES;
    loop {
        match write(&base, &edited, options, session).await {
            Err(error) if failure::reason(&error) == Some(Reason::Conflict) && retries.next().is_some() => {}
            result => return result,
        }

        let stored = session.get(&base.key()).await?.without_managed_fields();
        ensure!(
            stored.uid() == base.uid(),
            "{} has been replaced by another object of that name",
            base.full_name()
        );
        let (merged, conflicts) = concurrent::merge(Lists::of(base.kind), &base.value, &edited.value, &stored.value);
        ensure!(
            conflicts.is_empty(),
            "{} has changed since you began. Take the stored values, or run the command again:\n{}",
            base.full_name(),
            Vec::from_iter(conflicts.iter().map(both_values)).join("\n")
        );
        edited.value = merged;
        base = stored;
    }
}

fn both_values(conflict: &Conflict) -> String {
    let text = |value: &Option<Value>| value.as_ref().map_or("none".to_owned(), Value::to_string);
    format!(
        "{}: yours is {}, and the stored one {}",
        conflict.path,
        text(&conflict.ours),
        text(&conflict.theirs)
    )
}

/// Replaces an object, with the right to update or to patch it.
pub async fn write(original: &Doc, edited: &Doc, options: WriteOptions, session: &Session) -> Result<Written> {
    match session.replace(&edited.value, options).await {
        // The roles that are written for kubectl allow `patch`.
        Err(error) if failure::is_forbidden(&error) => {
            let request = rpc::PatchRequest {
                dry_run: options.dry_run,
                field_validation: options.unknown.into(),
                ..as_patch(original, edited)
            };
            match session.patch(request).await {
                Err(again) if failure::is_forbidden(&again) => Err(error),
                patched => patched,
            }
        }
        replaced => replaced,
    }
}

/// Returns a patch that replaces each field of an object.
fn as_patch(original: &Doc, edited: &Doc) -> rpc::PatchRequest {
    let path = |field: &str| format!("/{}", field.replace('~', "~0").replace('/', "~1"));
    let gone = entries(&original.value, "").filter(|(field, _)| edited.value.get(field.as_str()).is_none());
    let removals = gone.map(|(field, _)| json!({"op": "remove", "path": path(field)}));
    let fields =
        entries(&edited.value, "").map(|(field, value)| json!({"op": "add", "path": path(field), "value": value}));
    rpc::PatchRequest {
        key: Some((&edited.key()).into()),
        r#type: rpc::PatchType::Json.into(),
        patch: Value::from_iter(removals.chain(fields)).to_string().into(),
        expect: edited.revision(),
        ..rpc::PatchRequest::default()
    }
}

/// Opens a text in the editor and returns the edited text.
fn in_editor(text: &str) -> Result<String> {
    let file = temporary(text).context("cannot write a temporary file to edit")?;
    let editor = ["KUBE_EDITOR", "VISUAL", "EDITOR"]
        .into_iter()
        .find_map(|name| std::env::var(name).ok().filter(|e| !e.is_empty()));
    let editor = editor.unwrap_or_else(|| process::EDITOR.to_owned());
    // On Windows an editor may fail to save a file that is still open.
    let file = file.into_temp_path();
    let status = process::shell(&editor, &[&file]).status();
    let status =
        status.with_context(|| format!("cannot start the editor \"{editor}\": set EDITOR to choose another"))?;
    if !status.success() {
        bail!("the editor \"{editor}\" failed with {status}: nothing was changed; set EDITOR to choose another");
    }
    read(&file)
}

fn read(path: &Path) -> Result<String> {
    // Opened again, since some editors replace the file.
    let file = std::fs::File::open(path).context("cannot read the edited file")?;
    Ok(manifest::read_text(file, "the edited file")?)
}

fn keep(text: &str) -> Result<String> {
    let (_, path) = temporary(text)?.keep()?;
    Ok(path.display().to_string())
}

fn temporary(text: &str) -> std::io::Result<tempfile::NamedTempFile> {
    let mut file = tempfile::Builder::new()
        .prefix("sampan-edit-")
        .suffix(".yaml")
        .tempfile()?;
    file.write_all(text.as_bytes())?;
    Ok(file)
}
