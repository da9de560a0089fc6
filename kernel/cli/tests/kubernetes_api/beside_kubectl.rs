//! Compares `sampan` with kubectl: what `describe` shows, and the rights that commands need.
use crate::kubernetes_api::clients::{Clients, control_plane, finish};
use harness::test_server::TestServer;
use sampan_api::kinds;
use serde_json::{Value, json};
use std::cmp::Reverse;

#[test]
fn sampan_shows_as_much_as_kubectl_and_needs_no_more_rights() {
    let Some((server, kubectl)) = control_plane() else {
        return;
    };
    let fixture: Value = serde_saphyr::from_str(include_str!("../fixtures/described.yaml")).unwrap();
    create(&fixture, &server, &kubectl);
    let objects = objects_of_each_kind(&fixture, &server);
    // This user may get objects, and list none.
    server.ok(&format!("describe {} --as getter", objects.join(" ")));
    descriptions_lack_nothing(objects, &server, &kubectl);
    assert!(!server.ok("describe secret shown").contains("hidden"));
    the_rights_of_kubectl_are_enough(&server, &kubectl);
}

fn create(fixture: &Value, server: &TestServer, kubectl: &Clients) {
    server.ok("annotate namespace default sampan.dev/allowed-external-ips=192.0.2.8");
    kubectl.ok_with("create --validate=false -f -", &fixture.to_string());
    let items = fixture["items"].as_array().unwrap().iter();
    let statuses = String::from_iter(items.filter(|item| item["status"].is_object()).map(Value::to_string));
    let apply = "apply --server-side --force-conflicts --subresource=status --validate=false -f -";
    kubectl.ok_with(apply, &statuses);
    server.ok("delete pod/shown-deleted pv/shown-deleted pvc/shown-deleted --wait=false");
    server.ok("token create");
    server.ok("wait crd/gears.example.com --for condition=Established");
    server.ok("wait secret/shown-token --for jsonpath={.data.token}");
    let spec = json!({"teeth": 12, "ratio": 0.5, "shopURLs": ["a", "b"], "parts": [{"is-oiled": true, "part_no": 7}]});
    let gear = json!({"apiVersion": "example.com/v1", "kind": "Gear", "metadata": {"name": "shown"}, "spec": spec});
    kubectl
        .post("/apis/example.com/v1/namespaces/default/gears", &gear)
        .is(201);
}

/// Returns objects as `TYPE/NAME`: those of the fixture, and one of the cluster's own for each other kind that is stored.
fn objects_of_each_kind(fixture: &Value, server: &TestServer) -> Vec<String> {
    let mut objects = vec!["gear/shown".to_owned(), "namespace/default".to_owned()];
    for kind in kinds::all().iter().filter(|kind| kind.verbs().contains(&"watch")) {
        let items = fixture["items"].as_array().unwrap().iter();
        let items = Vec::from_iter(items.filter(|item| item["kind"] == kind.kind));
        if items.is_empty() {
            let names = server.until(&format!("get {} -o name", kind.resource), |names| !names.is_empty());
            objects.extend(names.lines().next().map(str::to_owned));
        }
        let name = |item: &Value| format!("{}/{}", kind.resource, item["metadata"]["name"].as_str().unwrap());
        objects.extend(items.into_iter().map(name));
    }
    objects.dedup();
    objects
}

/// Returns the words of a line in lower case, without ages and the explanation of a volume's type.
fn words(line: &str) -> Vec<String> {
    let line = match line.split_once(" (") {
        Some((start, _)) if start.trim_start().starts_with("Type:") => start,
        _ => line,
    };
    // Versions of kubectl differ in the names of a probe's thresholds, and in where they split the names of fields.
    let mut spaced = String::new();
    for letter in line.replace("Threshold=", "=").chars() {
        spaced.extend(letter.is_uppercase().then_some(' '));
        spaced.push(letter.to_ascii_lowercase());
    }
    let has_age = ["(lasts ", "%)", "  Normal ", "  Warning "]
        .iter()
        .any(|mark| line.contains(mark));
    let is_age =
        |word: &str| has_age && (word == "unknown" || (word.starts_with(char::is_numeric) && word.ends_with('s')));
    let words = spaced.split(|c: char| !c.is_alphanumeric());
    words
        .filter(|word| !word.is_empty() && !is_age(word))
        .map(str::to_owned)
        .collect()
}

/// Returns the lines of kubectl's page that state a fact: no missing values, and no general explanations.
fn facts(page: &str) -> Vec<&str> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let is_fact = |(line, next): &(&str, &str)| {
        let text = line.trim();
        let is_empty = text.ends_with(':') && indent(next) <= indent(line);
        let is_missing = text.ends_with("<none>") || text.ends_with("<unset>");
        let explains = text.starts_with("* Matches ") || text.starts_with("(Total limits ");
        !(is_empty || is_missing || explains || words(line).is_empty())
    };
    let pairs = page.lines().zip(page.lines().skip(1).chain([""]));
    pairs.filter(is_fact).map(|(line, _)| line).collect()
}

/// Returns the facts of kubectl's page that ours lacks. Each needs a line of its own that has all its words.
fn missing_lines<'a>(theirs: &'a str, ours: &str) -> Vec<&'a str> {
    let mut unused = Vec::from_iter(ours.lines().map(words));
    let mut missing = facts(theirs);
    // In this order a short fact does not take the line of a longer one.
    unused.sort_by_key(Vec::len);
    missing.sort_by_cached_key(|line| Reverse(words(line).len()));
    missing.retain(|line| {
        let wanted = words(line);
        let has_all = |line: &Vec<String>| {
            let mut rest = line.iter();
            wanted.iter().all(|word| rest.any(|own| own == word))
        };
        unused
            .iter()
            .position(has_all)
            .map(|index| unused.remove(index))
            .is_none()
    });
    missing
}

fn descriptions_lack_nothing(mut objects: Vec<String>, server: &TestServer, kubectl: &Clients) {
    // Controllers may change an object between the two commands, so those that differ are compared again.
    let mut compare = || {
        let line = format!("describe {} --show-events=true", objects.join(" "));
        let done = finish(kubectl.command("kubectl").env("TZ", "UTC").args(line.split(' ')), b"");
        let outputs = [done.out, server.ok(&line)];
        let [theirs, ours] = outputs.each_ref().map(|out| Vec::from_iter(out.split("\n\nName:")));
        assert_eq!([theirs.len(), ours.len()], [objects.len(); 2], "{}", done.err);
        let mut differences = Vec::new();
        for (index, object) in std::mem::take(&mut objects).into_iter().enumerate() {
            let missing = missing_lines(theirs[index], ours[index]);
            if !missing.is_empty() {
                differences.push(format!("{object} lacks {missing:#?} in\n{}", ours[index]));
                objects.push(object);
            }
        }
        differences.join("\n")
    };
    test_support::until!(let differences = compare(); differences.is_empty(),
        within harness::test_server::TIMEOUT, every 200 ms, "{differences}");
}

/// Commands, each with the rights that kubectl needs for it, as `VERB:RESOURCE`. `DIR` is a directory with manifests.
const COMMANDS: [(&str, &str); 16] = [
    ("describe deployment shown", "get:deployments"),
    ("describe service shown", "get:services"),
    ("describe job shown", "get:jobs"),
    (
        "scale deployment shown --replicas 0",
        "get:deployments patch:deployments/scale",
    ),
    (
        "scale deployment shown --current-replicas 0 --replicas 0",
        "get:deployments get:deployments/scale update:deployments/scale",
    ),
    (
        "wait service/shown --for jsonpath={.spec.type}=ClusterIP",
        "get:services list:services",
    ),
    ("delete serviceaccount shown --dry-run=server", "delete:serviceaccounts"),
    ("label service shown a=b --overwrite", "get:services patch:services"),
    ("cluster-info", "list:services"),
    ("version", ""),
    ("scale -f DIR/scaled.json --replicas 0", "patch:deployments/scale"),
    ("patch -f DIR/scaled.json -p {}", "patch:deployments"),
    (
        "patch deployment shown --subresource status -p {}",
        "get:deployments/status patch:deployments/status",
    ),
    (
        "expose -f DIR/scaled.json --name exposed --port 80 --selector a=b --dry-run=server",
        "create:services",
    ),
    (
        "autoscale -f DIR/scaled.json --name scaled --max 3 --dry-run=server",
        "create:horizontalpodautoscalers",
    ),
    ("apply -f DIR/applied.json", "get:configmaps"),
];

fn the_rights_of_kubectl_are_enough(server: &TestServer, kubectl: &Clients) {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, manifest: Value| std::fs::write(dir.path().join(name), manifest.to_string()).unwrap();
    let config_map = |value: &str| {
        json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "applied"}, "data": {"a": value}})
    };
    let scaled = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "shown"}});
    write("scaled.json", scaled);
    write("applied.json", config_map("1"));
    let in_dir = |line: &str| line.replace("DIR", dir.path().to_str().unwrap());
    kubectl.ok(&in_dir("apply -f DIR/applied.json"));
    for (index, (command, rights)) in COMMANDS.into_iter().enumerate() {
        let user = format!("user-{index}");
        let rights = rights.split(' ').filter_map(|right| right.split_once(':'));
        let rules =
            rights.map(|(verb, resource)| json!({"apiGroups": ["*"], "resources": [resource], "verbs": [verb]}));
        let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
            "metadata": {"name": user}, "rules": Vec::from_iter(rules)});
        kubectl
            .post("/apis/rbac.authorization.k8s.io/v1/clusterroles", &role)
            .is(201);
        server.ok(&format!(
            "create clusterrolebinding {user} --clusterrole {user} --user {user}"
        ));
        let line = in_dir(&format!("{command} --as {user}"));
        kubectl.ok(&line);
        server.ok(&line);
    }
    write("applied.json", config_map("2"));
    let line = format!("apply -f DIR/applied.json --as user-{}", COMMANDS.len() - 1);
    let error = server.refused(&in_dir(&line));
    assert!(error.contains("patch"), "{error}");
}
