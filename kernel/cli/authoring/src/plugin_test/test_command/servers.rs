//! Calls controllers and conversion plugins as a server does. No answer changes the objects.
use super::{
    objects::{DEFINITIONS, NOW_MS, Objects, json_of, name_of},
    transcript::Transcript,
};
use anyhow::{Result, ensure};
use sampan_api::{Operation, plugin::access::Access, views::CustomResourceDefinitionSpec};
use sampan_manifests::doc::AnyObject;
use sampan_sandbox::{
    CallError, Loaded,
    controller::{ControllerPlan, Mapping},
};
use serde_json::Value;
use std::sync::Arc;

/// Reconciles each of the controller's own objects once, with the grants that it asks for.
pub fn controller(loaded: &Loaded, objects: &Arc<Objects>, out: &mut Transcript) -> Result<()> {
    let mut plugin = loaded.controller()?;
    if let Some(request) = loaded.access_request() {
        plugin.restrict(Access::of(&request.grants));
    }
    let own = plugin
        .watches()?
        .into_iter()
        .filter(|watch| watch.mapping == Mapping::Itself);
    let own: Vec<String> = own.map(|watch| watch.resource).collect();
    for (key, _) in objects.of(&own)? {
        let about = name_of(key);
        let plan = out.ask(&about, || {
            plugin.reconcile(std::slice::from_ref(key), objects.clone(), NOW_MS)
        });
        for (level, message) in plugin.take_log() {
            loaded.log().push(NOW_MS, level, message);
        }
        if let Some(plan) = plan? {
            write_plan(&about, &plan, out);
        }
    }
    Ok(())
}

fn write_plan(about: &str, plan: &ControllerPlan, out: &mut Transcript) {
    if plan.writes.is_empty() {
        out.line(about, "no write");
    }
    for write in &plan.writes {
        let (verb, body) = match &write.operation {
            Operation::Create(object) => ("create", json_of(object)),
            Operation::Replace(object) => ("replace", json_of(object)),
            Operation::ReplaceStatus(object) => ("replace the status of", json_of(object)),
            Operation::Merge(patch) => ("patch", patch.to_string()),
            Operation::MergeStatus(patch) => ("patch the status of", patch.to_string()),
            Operation::Delete(_) => ("delete", String::new()),
            Operation::Bind(_) => ("bind", String::new()),
        };
        out.line(about, format!("{verb} {} {body}", name_of(&write.key)).trim_end());
    }
    for event in &plan.events {
        out.line(
            about,
            format!("event {} of {}: {}", event.reason, name_of(&event.about), event.message),
        );
    }
    for (key, after) in &plan.wake_ups {
        out.line(
            about,
            format!("requeue {} after {} ms", name_of(key), after.as_millis()),
        );
    }
}

/// Converts each custom object to the other versions of its definition, and back.
pub fn conversion(loaded: &Loaded, objects: &Objects, out: &mut Transcript) -> Result<()> {
    let mut plugin = loaded.conversion()?;
    let mut convert = |out: &mut Transcript, about: &str, object: &Value, to: &str| {
        out.ask(format!("{about} to {to}"), || {
            let converted = plugin.convert(&object.to_string(), to)?;
            let converted = converted.map_err(|why| CallError::Refused(why.0))?;
            let result = AnyObject::new(&converted);
            if result.api_version() != to || result.kind() != AnyObject::new(object).kind() {
                return Err(CallError::invalid("the object has another apiVersion or kind"));
            }
            Ok(converted)
        })
    };

    for (resource, definition) in objects.of(&[DEFINITIONS])? {
        let spec = definition.field_value("spec");
        let spec = CustomResourceDefinitionSpec::new(&spec);
        let versions = spec.versions().iter().filter(|version| !version.name().is_empty());
        let versions = Vec::from_iter(versions.map(|version| format!("{}/{}", spec.group(), version.name())));

        for (key, object) in objects.of(&[&*resource.name])? {
            let about = name_of(key);
            let original = object.to_value();
            for to in versions.iter().filter(|to| **to != object.api_version) {
                let Some(there) = convert(out, &about, &original, to)? else {
                    continue;
                };
                out.line(format!("{about} to {to}"), &there);

                let Some(mut back) = convert(out, &about, &there, &object.api_version)? else {
                    continue;
                };
                // A plugin may keep fields in annotations.
                back[AnyObject::METADATA] = original[AnyObject::METADATA].clone();
                ensure!(
                    back == original,
                    "{about} differs after a conversion to {to} and back: {back}"
                );
            }
        }
    }
    Ok(())
}
