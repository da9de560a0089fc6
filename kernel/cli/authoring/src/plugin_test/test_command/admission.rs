//! Calls an admission plugin as a server does: with the creation of each object, and with the request of each AdmissionReview.
use super::{
    existing::{objects_of, resource_of},
    objects::{Objects, name_of},
    transcript::Transcript,
};
use anyhow::{Context as _, Result, bail, ensure};
use sampan_api::{
    Key,
    json::FieldValue,
    plugin::access::check_grant,
    views::{self, UserInfo},
};
use sampan_manifests::{doc::AnyObject, manifest::Files};
use sampan_sandbox::Loaded;
use sampan_worlds::admission::{AdmissionCall, AdmissionPlugin, Context, Operation, Request, Rule, rules};
use serde_json::{Value, json};
use std::sync::Arc;

views::declare! {
    /// The request of an AdmissionReview.
    AdmissionRequest {
        operation: &'a str;
        resource: GroupResource<'a>;
        subresource: &'a str = "subResource";
        namespace: &'a str;
        name: &'a str;
        user_info: UserInfo<'a> = "userInfo";
        dry_run: bool = "dryRun";
        object: &'a Value;
        old_object: &'a Value = "oldObject";
    }

    GroupResource {
        group: &'a str;
        resource: &'a str;
    }
}

pub struct Cases(Vec<(Request, Context)>);

impl Cases {
    /// Reads the cases of `files`. The plugin has the grants that it asks for, and `grants`.
    ///
    /// # Errors
    /// If a file or a grant is wrong, or the plugin's rules name no case: the test would pass without a call.
    pub fn read(files: &Files, existing: &[String], grants: &[String], loaded: &Loaded) -> Result<Self> {
        grants.iter().try_for_each(|grant| check_grant(grant))?;
        let grants = [grants, &loaded.access_request().cloned().unwrap_or_default().grants].concat();

        let mut existing_files = Files::default();
        existing_files.filename = existing.to_vec();
        existing_files.recursive = files.recursive;
        let existing = existing_files.read()?;

        let (reviews, others): (Vec<_>, Vec<_>) = files
            .read()?
            .into_iter()
            .partition(|one| AnyObject::new(&one.value).kind() == "AdmissionReview");
        let objects = Arc::new(if files.filename.is_empty() {
            Objects::read(files)?
        } else {
            objects_of(&others)?
        });
        let cluster = if existing.is_empty() {
            objects.clone()
        } else {
            Arc::new(objects_of(&existing)?)
        };

        let case = |given: &Value, resource: Option<&str>| {
            let (mut request, attributes) = split(completed(AdmissionRequest::new(given), resource)?)?;
            let key = Key::new("namespaces", "", &request.namespace);
            let namespace = cluster.0.get(&key).or(objects.0.get(&key)).cloned();
            request.namespace_labels = namespace.iter().flat_map(|one| one.metadata.labels.clone()).collect();
            let context = Context {
                attributes,
                namespace,
                is_audit: false,
                time_ms: std::time::UNIX_EPOCH.elapsed()?.as_millis().try_into()?,
                cluster: cluster.clone(),
                grants: grants.clone(),
            };
            anyhow::Ok((request, context))
        };

        let mut cases = Vec::new();
        for (key, object) in &objects.0 {
            cases.push(case(&json!({"object": object.to_value()}), Some(&key.resource))?);
        }
        let is_reviewed = |(request, _): &(Request, Context)| matching(loaded, request).next().is_some();
        cases.retain(is_reviewed);
        for review in reviews {
            cases.push(case(&review.value["request"], None).with_context(|| review.place("request"))?);
        }

        let resources = Vec::from_iter(rules(loaded).iter().flat_map(|rule| rule.resources.clone())).join(", ");
        ensure!(
            cases.iter().any(is_reviewed),
            "there is no object of [{resources}] to test the plugin with: pass some with -f, or AdmissionReviews for other \
             operations than CREATE"
        );
        Ok(Cases(cases))
    }

    pub fn review(&self, loaded: &Loaded, out: &mut Transcript) -> Result<()> {
        let mut plugin = AdmissionPlugin::new(loaded)?;
        for (mut request, context) in self.0.iter().cloned() {
            let about = name_of(&Key::new(&request.resource, &request.namespace, &request.name));
            if matching(loaded, &request).next().is_none() {
                out.line(&about, "allowed, since no rule matches");
                continue;
            }

            if request.object.is_some() && matching(loaded, &request).any(|rule| rule.mutates) {
                let mutated = out.call(&about, || {
                    plugin.review(AdmissionCall::Mutate, &request, Some(context.clone()))
                })?;
                if let Some(denial) = mutated.denial {
                    out.line(&about, format!("denied: {denial}"));
                    continue;
                }
                if let Some(changed) = mutated.object {
                    out.line(&about, format!("changed to {changed}"));
                    request.object = Some(changed.to_string());
                }
            }

            let verdict = out.call(&about, || {
                plugin.review(AdmissionCall::Validate, &request, Some(context))
            })?;
            for warning in verdict.warnings {
                out.line(&about, format!("warning: {warning}"));
            }
            match verdict.denial {
                Some(denial) => out.line(&about, format!("denied: {denial}")),
                None => out.line(&about, "allowed"),
            }
        }
        Ok(())
    }
}

fn matching<'a>(loaded: &'a Loaded, request: &'a Request) -> impl Iterator<Item = &'a Rule> {
    rules(loaded)
        .iter()
        .filter(|rule| rule.matches(request.operation, &request.resource, &request.subresource))
}

/// Returns an AdmissionRequest with the fields that it lacks: they follow from its object.
fn completed(given: AdmissionRequest<'_>, resource: Option<&str>) -> Result<Value> {
    let subject = [given.object(), given.old_object()]
        .into_iter()
        .find(|one| one.is_object());
    let subject = AnyObject::new(subject.context("the request has neither an object nor an oldObject")?);
    let api_version = subject.api_version();
    let kind = subject.kind();

    let resource = match resource {
        None if !given.resource().is_set() => resource_of(api_version, kind)?.0,
        known => known.unwrap_or_default().to_owned(),
    };
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let name = subject.metadata().name();
    let mut request = json!({
        "uid": "00000000-0000-0000-0000-000000000000", "operation": "CREATE", "dryRun": false,
        "kind": {"group": group, "version": version, "kind": kind},
        "resource": {"group": group, "version": version, "resource": resource.split('.').next()}, "subResource": "",
        "name": name, "namespace": if kind == "Namespace" { name } else { subject.metadata().namespace() },
        "userInfo": {"username": "developer", "groups": ["system:authenticated"]},
    });

    for (field, value) in given.json().entries().filter(|(_, value)| !value.is_null()) {
        request[field] = value.clone();
    }

    for (field, source) in [
        ("requestKind", "kind"),
        ("requestResource", "resource"),
        ("requestSubResource", "subResource"),
    ] {
        if request[field].is_null() {
            request[field] = request[source].clone();
        }
    }
    Ok(request)
}

/// Returns an AdmissionRequest in the form of contract 0.1, and in JSON without its objects.
fn split(mut whole: Value) -> Result<(Request, Arc<str>)> {
    let [object, old_object] =
        ["object", "oldObject"].map(|field| Some(whole.as_object_mut()?.remove(field)?.to_string()));
    let given = AdmissionRequest::new(&whole);

    let operation = match given.operation() {
        "CREATE" => Operation::Create,
        "UPDATE" => Operation::Update,
        "DELETE" => Operation::Delete,
        "CONNECT" => Operation::Connect,
        other => bail!("\"{other}\" is not an operation: use CREATE, UPDATE, DELETE or CONNECT"),
    };

    let named = given.resource();
    let resource = match named.group() {
        "" => named.resource().to_owned(),
        group => format!("{}.{group}", named.resource()),
    };
    let namespace = if resource == "namespaces" {
        ""
    } else {
        given.namespace()
    };

    let user = given.user_info();
    let request = Request {
        operation,
        resource,
        subresource: given.subresource().to_owned(),
        namespace: namespace.to_owned(),
        name: given.name().to_owned(),
        namespace_labels: Vec::new(),
        user: user.username().to_owned(),
        groups: user.groups().json().strings().map(str::to_owned).collect(),
        dry_run: given.dry_run(),
        object,
        old_object,
    };
    Ok((request, whole.to_string().into()))
}
