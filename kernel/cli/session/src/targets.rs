//! Resource arguments of commands: `pods`, `po,deploy`, `deploy/web`, `pod a b`, `-l app=web`, `-f file`.
use crate::{Session, failure};
use anyhow::{Result, anyhow, bail};
use sampan_api::{FieldSelector, Key, KindInfo, LabelSelector, rpc, views::ObjectMeta};
use sampan_manifests::{
    custom_kinds,
    doc::{AnyObject, Doc},
    manifest::{Files, Manifest},
};
use serde_json::{Map, Value};

/// Kinds that `all` stands for.
const ALL: [&str; 10] = [
    "pods",
    "replicationcontrollers",
    "services",
    "daemonsets",
    "deployments",
    "replicasets",
    "statefulsets",
    "horizontalpodautoscalers",
    "cronjobs",
    "jobs",
];

/// A kind, or one object of a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub kind: &'static KindInfo,
    /// `None`: all objects of the kind.
    pub name: Option<String>,
}

impl Target {
    pub fn named(kind: &'static KindInfo, name: &str) -> Self {
        let name = Some(name.to_owned());
        Target { kind, name }
    }

    /// Returns the object of a manifest.
    ///
    /// # Errors
    /// If it has no name.
    pub fn of_manifest(manifest: &Manifest, doc: &Doc) -> Result<Self> {
        if doc.name().is_empty() {
            bail!("{}: metadata.name is not set", manifest.place("metadata"));
        }
        Ok(Target::named(doc.kind, doc.name()))
    }
}

/// Resource arguments that most commands share.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct TargetArgs {
    /// Resources as TYPE, TYPE NAME… or TYPE/NAME…; types can be abbreviated and comma-separated (po,deploy)
    #[arg(value_name = "TYPE[/NAME]")]
    pub args: Vec<String>,
    #[command(flatten)]
    pub files: Files,
    /// Selector (label query) to filter on, as in app=web,tier!=db
    #[arg(short = 'l', long)]
    pub selector: Option<String>,
}

/// Namespaces and selectors of a list request.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    pub all_namespaces: bool,
    pub labels: String,
    pub fields: String,
}

impl Scope {
    /// Returns the selection for a list of a kind.
    pub fn selection(&self, kind: &KindInfo, session: &Session) -> rpc::Selection {
        let namespace = if kind.namespaced && !self.all_namespaces {
            session.namespace.clone()
        } else {
            String::new()
        };
        rpc::Selection {
            resource: kind.resource.to_owned(),
            namespace,
            label_selector: self.labels.clone(),
            field_selector: self.fields.clone(),
        }
    }

    /// Lists the objects of a kind.
    pub async fn list(&self, kind: &KindInfo, session: &Session) -> Result<Vec<Doc>> {
        Ok(session.list(&self.selection(kind, session)).await?.objects)
    }

    /// Checks the selectors before any request is sent.
    pub fn check(&self) -> Result<()> {
        LabelSelector::parse(&self.labels).map_err(|error| anyhow!(error.message))?;
        FieldSelector::parse(&self.fields).map_err(|error| anyhow!(error.message))?;
        Ok(())
    }
}

/// Returns the kind for a full, singular or short name.
///
/// # Errors
/// If there is no such kind; suggests the most similar name.
pub fn kind(name: &str) -> Result<&'static KindInfo> {
    if matches!(name, "peers" | "peer") {
        bail!("peers are not API objects: use `sampan get peers -o wide`");
    }
    custom_kinds::of_name(name).map_err(|error| anyhow!(error.message))
}

/// Returns the kind with a name, or the kinds of a category such as `all`.
fn kinds_named(name: &str) -> Result<Vec<&'static KindInfo>> {
    if name == "all" {
        let custom = custom_kinds::in_category(name).into_iter().map(Ok);
        return ALL.iter().map(|name| kind(name)).chain(custom).collect();
    }
    kind(name).map(|kind| vec![kind]).or_else(|error| {
        let members = custom_kinds::in_category(name);
        if members.is_empty() { Err(error) } else { Ok(members) }
    })
}

/// Parses TYPE and NAME arguments.
///
/// # Errors
/// If a type is unknown, or the arguments mix both forms.
pub fn parse(args: &[String]) -> Result<Vec<Target>> {
    let Some(first) = args.first() else {
        return Ok(Vec::new());
    };
    if first.contains('/') {
        let named = |arg: &String| slashed(arg).map(|(kind, name)| Target::named(kind, name));
        return args.iter().map(named).collect();
    }
    if let Some(slash) = args.iter().skip(1).find(|arg| arg.contains('/')) {
        bail!("\"{slash}\" already has a resource type: leave out the \"{first}\" before it");
    }
    let mut kinds: Vec<&'static KindInfo> = Vec::new();
    for name in first.split(',').filter(|name| !name.is_empty()) {
        let new: Vec<_> = kinds_named(name)?
            .into_iter()
            .filter(|kind| !kinds.contains(kind))
            .collect();
        kinds.extend(new);
    }
    if kinds.is_empty() {
        bail!("\"{first}\" is not a resource type: `sampan api-resources` lists them");
    }
    let names = &args[1..];
    if names.is_empty() {
        return Ok(kinds.into_iter().map(|kind| Target { kind, name: None }).collect());
    }
    let named = |kind| names.iter().map(move |name: &String| Target::named(kind, name));
    Ok(kinds.into_iter().flat_map(named).collect())
}

/// Splits `TYPE/NAME`.
fn slashed(arg: &str) -> Result<(&'static KindInfo, &str)> {
    match arg.split_once('/') {
        Some((kind_name, name)) if !kind_name.is_empty() && !name.is_empty() && !name.contains('/') => {
            Ok((kind(kind_name)?, name))
        }
        _ => bail!("cannot read \"{arg}\": expected TYPE/NAME, as in deploy/web"),
    }
}

/// Returns the key that `POD` or `TYPE/NAME` names.
pub fn pod_or_typed(arg: &str, namespace: &str) -> Result<Key> {
    if !arg.contains('/') {
        return Ok(Key::new("pods", namespace, arg));
    }
    slashed(arg).map(|(kind, name)| key(kind, namespace, name))
}

impl TargetArgs {
    /// Reports whether there are neither arguments nor files.
    pub fn is_empty(&self) -> bool {
        self.args.is_empty() && self.files.filename.is_empty()
    }

    /// Refuses `-A` and `--all` beside names, where they would have no effect.
    ///
    /// # Errors
    /// If objects are named and one of the flags is set.
    pub fn check_names(&self, all_namespaces: bool, all: bool) -> Result<()> {
        let is_named = self.args.len() > 1 || self.args.first().is_some_and(|arg| arg.contains('/'));
        if is_named && all_namespaces {
            bail!("a resource cannot be retrieved by name across all namespaces: use -n NAMESPACE instead of -A");
        }
        if is_named && all {
            bail!("name cannot be provided when --all is specified: leave out one of them");
        }
        Ok(())
    }

    /// Returns the scope for the label selector.
    pub fn scope(&self, all_namespaces: bool) -> Scope {
        Scope {
            all_namespaces,
            labels: selector(self.selector.as_deref()).to_owned(),
            fields: String::new(),
        }
    }

    /// Returns the targets of arguments and files, with the namespace of each.
    pub fn targets(&self, session: &Session) -> Result<Vec<(Target, String)>> {
        if self.is_empty() {
            bail!("must specify resources as TYPE NAME, TYPE/NAME or -f FILE, as in deploy/web");
        }
        if !self.args.is_empty() && !self.files.filename.is_empty() {
            bail!("cannot specify both resource arguments and -f");
        }
        let own = |target: Target| (target, session.namespace.clone());
        let mut targets: Vec<_> = parse(&self.args)?.into_iter().map(own).collect();
        for manifest in self.files.read()? {
            let doc = manifest.doc()?;
            let namespace = namespace_of(&manifest, &doc, session)?;
            targets.push((Target::of_manifest(&manifest, &doc)?, namespace));
        }
        Ok(targets)
    }

    /// Returns the objects as the files give them; `None` unless only files name them.
    pub fn manifests(&self, session: &Session) -> Result<Option<Vec<Doc>>> {
        if self.files.filename.is_empty() || !self.args.is_empty() || !self.scope(false).labels.is_empty() {
            return Ok(None);
        }
        let mut docs = Vec::new();
        for manifest in self.files.read()? {
            let mut doc = manifest.doc()?;
            // With a name, the metadata is a map.
            Target::of_manifest(&manifest, &doc)?;
            let namespace = namespace_of(&manifest, &doc, session)?;
            if doc.kind.namespaced {
                doc.value[AnyObject::METADATA][ObjectMeta::NAMESPACE] = namespace.into();
            }
            docs.push(doc);
        }
        Ok(Some(docs))
    }

    /// As [`Self::objects`], but a manifest stands for an object that is missing, or that the user may not get. It is for the
    /// commands in which kubectl reads only the files.
    pub async fn objects_or_manifests(
        &self,
        session: &Session,
        errors: &mut failure::ErrorTracker,
    ) -> Result<Vec<Doc>> {
        let Some(manifests) = self.manifests(session)? else {
            return self.objects(session, &self.scope(false), false, errors).await;
        };
        let mut docs = Vec::new();
        for manifest in manifests {
            match session.get(&manifest.key()).await {
                Err(error) if failure::is_not_found(&error) || failure::is_forbidden(&error) => docs.push(manifest),
                stored => docs.extend(errors.note(stored)),
            }
        }
        Ok(docs)
    }

    /// Gets the named objects and lists the selected ones. An error for a named object goes to the tally and does not
    /// stop the others.
    ///
    /// # Errors
    /// If an argument is invalid, or a type is given without a name, selector or `--all`.
    pub async fn objects(
        &self,
        session: &Session,
        scope: &Scope,
        all: bool,
        errors: &mut failure::ErrorTracker,
    ) -> Result<Vec<Doc>> {
        scope.check()?;
        let mut docs = Vec::new();
        for (target, namespace) in self.targets(session)? {
            match target.name {
                Some(name) if scope.labels.is_empty() => {
                    docs.extend(errors.note(session.get(&key(target.kind, &namespace, &name)).await));
                }
                Some(_) => bail!("name cannot be provided when a selector is specified"),
                None if !all && scope.labels.is_empty() => {
                    bail!(
                        "must specify which {}: a name, a selector (-l) or --all",
                        target.kind.plural
                    );
                }
                None => docs.extend(scope.list(target.kind, session).await?),
            }
        }
        Ok(docs)
    }
}

/// Returns the selector of a flag. One without a condition counts as none, since it would select everything: `-l "$LABELS"`
/// is empty if the variable is.
pub fn selector(flag: Option<&str>) -> &str {
    let has_condition = |text: &&str| text.contains(|c: char| c != ',' && !c.is_whitespace());
    flag.filter(has_condition).unwrap_or_default()
}

/// Parses labels or quantities, such as `app=web,tier=db`.
///
/// # Errors
/// If a part is not KEY=VALUE.
pub fn pairs(text: &str) -> Result<Map<String, Value>> {
    let mut pairs = Map::new();
    for part in text.split(',').map(str::trim) {
        match part.split_once('=') {
            Some((key, value)) if !key.is_empty() && !value.contains('=') => {
                pairs.insert(key.to_owned(), value.into());
            }
            _ => bail!("cannot read \"{part}\" in \"{text}\": expected KEY=VALUE"),
        }
    }
    Ok(pairs)
}

/// Returns the key of an object; the namespace is ignored for cluster-scoped kinds.
pub fn key(kind: &KindInfo, namespace: &str, name: &str) -> Key {
    Key::new(kind.resource, if kind.namespaced { namespace } else { "" }, name)
}

/// Returns an object that has only its kind and name, for a write that needs no right to `get`.
pub fn stub(kind: &'static KindInfo, namespace: &str, name: &str) -> Doc {
    let metadata = serde_json::json!({"name": name, "namespace": kind.namespaced.then_some(namespace)});
    let value = serde_json::json!({"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata});
    Doc { kind, value }
}

/// Returns the namespace of a manifest's object.
///
/// # Errors
/// If the manifest and `--namespace` disagree.
pub fn namespace_of(manifest: &Manifest, doc: &Doc, session: &Session) -> Result<String> {
    let own = doc.namespace();
    if !own.is_empty() && session.namespace_given && own != session.namespace {
        bail!(
            "{}: the namespace from the provided object \"{own}\" does not match the namespace \"{}\": pass \
             --namespace={own}, or leave it out",
            manifest.place("metadata.namespace"),
            session.namespace
        );
    }
    Ok(if own.is_empty() {
        session.namespace.clone()
    } else {
        own.to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(args: &str) -> Result<Vec<String>> {
        let args: Vec<String> = args.split_whitespace().map(str::to_owned).collect();
        let show = |target: Target| match target.name {
            Some(name) => format!("{}/{name}", target.kind.plural),
            None => target.kind.plural.to_owned(),
        };
        Ok(parse(&args)?.into_iter().map(show).collect())
    }

    #[test]
    fn users_name_things_in_many_ways() {
        for (args, expected) in [
            ("po", "pods"),
            ("po,deploy", "pods deployments"),
            ("pod a b", "pods/a pods/b"),
            ("po,deploy web", "pods/web deployments/web"),
            ("deploy/web po/a", "deployments/web pods/a"),
            ("deployments.apps/web", "deployments/web"),
            (
                "all",
                "pods replicationcontrollers services daemonsets deployments replicasets statefulsets horizontalpodautoscalers \
                 cronjobs jobs",
            ),
            (
                "all,po,cm",
                "pods replicationcontrollers services daemonsets deployments replicasets statefulsets horizontalpodautoscalers \
                 cronjobs jobs configmaps",
            ),
        ] {
            assert_eq!(read(args).unwrap().join(" "), expected, "{args}");
        }
    }

    #[test]
    fn invalid_targets_are_explained() {
        let error = |args: &str| format!("{:#}", read(args).unwrap_err());
        assert!(
            error("pdos").contains("did you mean \"pods\"") || error("pdos").contains("did you mean \"pod\""),
            "{}",
            error("pdos")
        );
        for peers in ["peers", "peer/n2", "peers n2"] {
            assert!(error(peers).contains("`sampan get peers -o wide`"), "{peers}");
        }
        assert!(error("pod deploy/web").contains("already has a resource type"));
        assert!(error("pod/").contains("expected TYPE/NAME"));
        assert!(error(",").contains("is not a resource type"));
    }

    #[test]
    fn pairs_are_read() {
        let read = pairs("app=web, tier=").unwrap();
        assert_eq!(Value::from(read), serde_json::json!({"app": "web", "tier": ""}));
        for wrong in ["", "app", "=web", "app==web", "app=web,"] {
            assert!(pairs(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_selector_without_a_condition_is_none() {
        for blank in ["", " ", ",", " , "] {
            assert_eq!(selector(Some(blank)), "", "{blank:?}");
        }
        assert_eq!((selector(None), selector(Some("a=b"))), ("", "a=b"));
    }

    #[test]
    fn names_come_without_flags_that_select_all() {
        let checked = |args: &str, all_namespaces, all| {
            let args = args.split_whitespace().map(str::to_owned).collect();
            let which = TargetArgs {
                args,
                ..TargetArgs::default()
            };
            which.check_names(all_namespaces, all).is_ok()
        };
        assert!(checked("po,deploy", true, true) && checked("pod web", false, false));
        for named in ["pod web", "pod/web"] {
            assert!(!checked(named, true, false) && !checked(named, false, true), "{named}");
        }
    }

    #[test]
    fn selectors_are_checked_before_anything_is_asked() {
        let scope = Scope {
            labels: "a b".to_owned(),
            ..Scope::default()
        };
        assert!(scope.check().unwrap_err().to_string().contains("label selector"));
    }
}
