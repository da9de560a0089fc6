//! Valid manifests of all kinds, and errors for malformed ones.
use super::*;
use serde_json::json;

fn read(text: &str) -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    take("f.yaml", &read_text(text.as_bytes(), "f.yaml")?, &mut manifests)?;
    Ok(manifests)
}

fn names(text: &str) -> Vec<String> {
    let manifests = read(text).unwrap();
    manifests
        .iter()
        .map(|m| AnyObject::new(&m.value).metadata().name().to_owned())
        .collect()
}

fn wrong(text: &str) -> String {
    format!("{:#}", read(text).unwrap_err())
}

#[test]
fn documents_of_all_sorts() {
    let text = "# a comment\n\n---\n---\napiVersion: v1\nkind: Pod\nmetadata: {name: a}\n--- # next\n\n# nothing here\n---\n\
                {\"apiVersion\": \"v1\", \"kind\": \"Pod\", \"metadata\": {\"name\": \"b\"}}\n...\n---\n";
    assert_eq!(names(text), ["a", "b"]);
    assert_eq!(
        names("\u{FEFF}---\r\napiVersion: v1\r\nkind: Pod\r\nmetadata:\r\n  name: a\r\n"),
        ["a"]
    );
    assert_eq!(
        names("{\n\t\"apiVersion\": \"v1\", \"kind\": \"Pod\",\n\t\"metadata\": {\"name\": \"t\"}\n}\n"),
        ["t"]
    );
    assert!(names("").is_empty() && names("---\n").is_empty() && names("# only\n").is_empty());
}

#[test]
fn lists_are_unfolded_with_their_places() {
    let text = "apiVersion: v1\nkind: List\nitems:\n- apiVersion: v1\n  kind: Pod\n  metadata:\n    name: a\n\
                - apiVersion: v1\n  kind: Pod\n  metadata:\n    name: b\n";
    let manifests = read(text).unwrap();
    assert_eq!(manifests.len(), 2);
    assert_eq!(manifests[1].place("metadata.name"), "f.yaml:11:11");
    assert_eq!(manifests[1].place("metadata.labels.x"), "f.yaml:11:5");
}

#[test]
fn anchors_aliases_and_merges() {
    let text = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\n  labels: &l {app: web}\n\
                data:\n  <<: *l\n  x: 'yes'\n  on: \"1\"\n";
    let manifests = read(text).unwrap();
    assert_eq!(manifests[0].value["data"], json!({"app": "web", "x": "yes", "on": "1"}));
}

#[test]
fn scalars_are_what_they_look_like() {
    let text = "apiVersion: v1\nkind: X\nn: 1\nf: 1.5\nb: true\ns: \"1\"\nz: ~\nm: |\n  a\n  b\nt: 2026-01-01\n80: x\nmode: 0400\nyes: on\n";
    let value = &read(text).unwrap()[0].value;
    assert_eq!(value["n"], 1);
    assert_eq!(value["f"], 1.5);
    assert_eq!((&value["mode"], &value["yes"]), (&json!(256), &json!(true)));
    assert_eq!(
        (&value["b"], &value["s"], &value["z"]),
        (&json!(true), &json!("1"), &json!(null))
    );
    assert_eq!(
        (&value["m"], &value["t"], &value["80"]),
        (&json!("a\nb\n"), &json!("2026-01-01"), &json!("x"))
    );
}

#[test]
fn malformed_text_says_where() {
    let error = wrong("apiVersion: v1\nkind: Pod\nmetadata:\n  name: a\n b: c\n");
    assert!(error.starts_with("f.yaml:5:"), "{error}");
    let error = wrong("apiVersion: v1\nkind: [Pod\n");
    assert!(error.starts_with("f.yaml:"), "{error}");
    let error = wrong("a: 1\na: 2\n");
    assert_eq!(error, "f.yaml:2:1: \"a\" is set twice: remove one of the two");
    assert!(
        wrong("a: *nowhere\n").starts_with("f.yaml:1:4: "),
        "{}",
        wrong("a: *nowhere\n")
    );
    assert!(
        wrong("\tkind: Pod\n").starts_with("f.yaml:1:"),
        "{}",
        wrong("\tkind: Pod\n")
    );
}

#[test]
fn a_compose_file_and_exceeded_limits_are_named() {
    let error = wrong("services:\n  web: {image: nginx}\n");
    assert!(error.starts_with("f.yaml:1:1: this is a Compose file"), "{error}");
    let error = wrong(&"---\na: 1\n".repeat(10_001));
    assert!(
        error.ends_with("a file may have at most 10000 documents: split it"),
        "{error}"
    );

    // The commands read manifests with this stack. That of a test's thread is too small without optimisation.
    let reader = std::thread::Builder::new().stack_size(8 << 20);
    let reading = reader.spawn(|| wrong(&format!("{}a", "- ".repeat(101))));
    let error = reading.unwrap().join().unwrap();
    assert!(error.ends_with("nested at most 100 deep"), "{error}");
}

#[test]
fn tabs_and_pasted_spaces_are_named() {
    let tab = "a tab stands in the indentation: use spaces";
    assert_eq!(wrong("metadata:\n\tname: a\n"), format!("f.yaml:2:1: {tab}"));
    assert_eq!(
        wrong("metadata:\n  name: a\n\tlabels: {}\n"),
        format!("f.yaml:3:1: {tab}")
    );
    let space = "a no-break space stands where a space should: replace it, or put the text in quotes";
    for (text, place) in [
        ("apiVersion: v1\nkind:\u{a0} ConfigMap\nmetadata: {name: a}\n", "2:6"),
        ("apiVersion: v1\nkind: \u{a0}ConfigMap\nmetadata: {name: a}\n", "2:7"),
        // These parse without an error, but yield other fields than the author meant.
        ("apiVersion: v1\nkind: Pod\nmetadata:\n  name:\u{a0}a\n", "4:8"),
        ("apiVersion: v1\nkind: Pod\nmetadata:\n\u{a0}\u{a0}name: a\n", "4:1"),
        (
            "apiVersion: v1\nkind: Pod\nmetadata: {labels: {}, name:\u{a0}a}\n",
            "3:29",
        ),
    ] {
        assert_eq!(wrong(text), format!("f.yaml:{place}: {space}"), "{text:?}");
    }
    let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  a: 10\u{a0}km\n  b: \"\u{a0}\"\n  \
                c: |\n    \u{a0}x\n    Note:\u{a0}y\n";
    let data = &read(text).unwrap()[0].value["data"];
    assert_eq!(
        *data,
        json!({"a": "10\u{a0}km", "b": "\u{a0}", "c": "\u{a0}x\nNote:\u{a0}y\n"})
    );
}

#[test]
fn json_with_tabs_has_errors_of_json() {
    let error = wrong("{\n\t\"apiVersion\": \"v1\",\n\t\"kind\" \"Pod\"\n}\n");
    assert!(
        error.starts_with("f.yaml:3:") && error.ends_with(": expected `:`"),
        "{error}"
    );
}

#[test]
fn documents_in_json_with_tabs_know_their_lines() {
    let pod = "{\t\"apiVersion\": \"v1\",\n\"kind\": \"Pod\"}";
    let manifests = read(&format!("\n{pod}\n\n\n{pod} {pod}\n")).unwrap();
    let places: Vec<String> = manifests.iter().map(|manifest| manifest.place("kind")).collect();
    assert_eq!(places, ["f.yaml:2:1", "f.yaml:6:1", "f.yaml:7:1"]);
}

#[test]
fn empty_values_of_text_maps_are_empty_texts() {
    let text = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\n  labels: {x: }\n  annotations:\ndata:\n  \
                HTTP_PROXY:\n  NAME: x\n";
    let value = &read(text).unwrap()[0].value;
    assert_eq!(value["data"], json!({"HTTP_PROXY": "", "NAME": "x"}));
    assert_eq!(
        value["metadata"],
        json!({"name": "a", "labels": {"x": ""}, "annotations": null})
    );
    let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec:\n  nodeSelector:\n";
    assert_eq!(read(pod).unwrap()[0].value["spec"], json!({"nodeSelector": null}));
}

#[test]
fn numbers_that_must_be_texts_name_the_field() {
    let unquoted = |text: &str| format!("{:#}", read(text).unwrap()[0].check_texts().unwrap_err());
    let pod = |metadata: &str| format!("apiVersion: v1\nkind: Pod\nmetadata: {{{metadata}}}\n");
    assert_eq!(
        unquoted(&pod("name: a, labels: {version: 1.10}")),
        "f.yaml:3:39: the label \"version\" must be a string, found 1.1: put it in quotes"
    );
    assert_eq!(
        unquoted(&pod("name: a, annotations: {prometheus.io/scrape: true}")),
        "f.yaml:3:57: the annotation \"prometheus.io/scrape\" must be a string, found true: put it in quotes"
    );
    assert!(unquoted(&pod("name: 7")).starts_with("f.yaml:3:18: metadata.name must be a string, found 7"));
    let manifest = &read(&pod("name: a, labels: {x: 1}")).unwrap()[0];
    let cause = sampan_api::Cause {
        field: "spec.containers[0].env[0].value".into(),
        message: "invalid type: integer `8080`, expected a string".into(),
    };
    let error = manifest.locate(ApiError::invalid("Pod \"a\" is invalid", vec![cause]));
    assert!(
        error.to_string().ends_with("expected a string: put it in quotes"),
        "{error}"
    );
}

#[test]
fn a_document_that_is_no_object_is_refused() {
    assert_eq!(
        wrong("hello\n"),
        "f.yaml:1:1: expected an object with apiVersion, kind and metadata, found a string"
    );
    assert_eq!(wrong("---\nkind: Pod\n"), "f.yaml:2:1: apiVersion is not set");
    assert_eq!(
        wrong("apiVersion: v1\nkind: 5\n"),
        "f.yaml:2:7: kind must be a string, found 5"
    );
}

#[test]
fn bombs_are_refused() {
    let mut bomb = "a: &a [x,x,x,x,x,x,x,x,x,x]\n".to_owned();
    for (now, before) in ["b", "c", "d", "e", "f", "g", "h", "i"]
        .iter()
        .zip(["a", "b", "c", "d", "e", "f", "g", "h"])
    {
        bomb.push_str(&format!(
            "{now}: &{now} [{}]\n",
            vec![format!("*{before}"); 10].join(",")
        ));
    }
    assert!(read(&bomb).is_err());
    assert!(read(&"[".repeat(5000)).is_err());
    assert!(read(&format!("a: {}", "- ".repeat(5000))).is_err());
    assert!(read(&"{\t\"a\":".repeat(5000)).is_err());
}

#[test]
fn errors_of_the_server_get_places() {
    let text = "apiVersion: apps/v1\nkind: Deployment\nmetadata:\n  name: web\nspec:\n  replicas: -1\n";
    let manifest = &read(text).unwrap()[0];
    let cause = sampan_api::Cause {
        field: "spec.replicas".into(),
        message: "-1 is negative".into(),
    };
    let error = manifest.locate(ApiError::invalid("Deployment \"web\" is invalid", vec![cause]));
    assert_eq!(
        error.to_string(),
        "Deployment \"web\" is invalid: f.yaml:6:13: spec.replicas: -1 is negative"
    );
    let mut odd = manifest.clone();
    odd.value["kind"] = "Deploymnet".into();
    let error = format!("{:#}", odd.doc().unwrap_err());
    assert!(error.starts_with("f.yaml:2:7: no kind \"Deploymnet\""), "{error}");
}

#[test]
fn directories_are_walked_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let pod = |name: &str| format!("apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\n");
    std::fs::create_dir(dir.path().join("deep")).unwrap();
    for (file, name) in [
        ("2.yml", "b"),
        ("1.yaml", "a"),
        ("deep/3.yaml", "c"),
        ("notes.txt", "no"),
    ] {
        std::fs::write(dir.path().join(file), pod(name)).unwrap();
    }
    let here = dir.path().display().to_string();
    let read = |recursive, filename: &str| {
        Files {
            filename: vec![filename.to_owned()],
            recursive,
            ..Files::default()
        }
        .read()
    };
    assert_eq!(read(false, &here).unwrap().len(), 2);
    assert_eq!(read(true, &here).unwrap().len(), 3);
    let missing = format!("{:#}", read(false, "/nonexistent.yaml").unwrap_err());
    assert_eq!(missing, "the path \"/nonexistent.yaml\" does not exist");
    std::fs::write(dir.path().join("bad.txt"), b"a: 1\nb: \xff\n").unwrap();
    let bad = format!("{:#}", read(false, &format!("{here}/bad.txt")).unwrap_err());
    assert!(bad.ends_with("bad.txt:2:4: not UTF-8: save the file as UTF-8"), "{bad}");
}

#[test]
fn a_number_without_a_fraction_is_an_integer() {
    for text in [
        "{\"a\": [2.0, 1e3, 0.5]}",
        "{\t\"a\": [2.0, 1e3, 0.5]}",
        "a: [2.0, 1.0e+3, 0.5]",
    ] {
        assert_eq!(parse(text).unwrap()[0].value, json!({"a": [2, 1000, 0.5]}), "{text}");
    }
}

#[test]
fn a_comment_in_json_is_named() {
    for (text, place) in [
        ("// why\n{\"kind\": \"Pod\"}", "1:1"),
        ("{\n  // why\n  \"kind\": \"Pod\"}", "2:3"),
        ("{\"kind\": \"Pod\", /* why */\n\t\"a\": 1}", "1:17"),
    ] {
        let error = wrong(text);
        assert!(error.contains(&format!("{place}: JSON has no comments")), "{error}");
    }
    assert!(parse("{\"url\": \"https://example.com\", path: //a}").is_ok());
}
