//! Keys, values and mistakes of configuration files.
use super::*;

const PATH: &str = "/etc/sampan/config.yaml";

fn file(text: &str) -> Result<ConfigFile> {
    ConfigFile::parse(Path::new(PATH), manifest::read_text(text.as_bytes(), PATH)?)
}

fn matches(line: &str) -> ArgMatches {
    Flags::command().try_get_matches_from(line.split_whitespace()).unwrap()
}

#[track_caller]
fn assert_means(file: &ConfigFile, line: &str) {
    let expected = Flags::try_parse_from(line.split_whitespace()).unwrap();
    assert_eq!(format!("{:?}", file.flags().unwrap()), format!("{expected:?}"));
}

#[test]
fn a_key_means_the_same_as_its_flag() {
    let text = "\
listen: 10.0.0.1:7443
kube-api: off
ingress-http: 8080
no-agent: true
stop-pods: false
verbose: 2
insecure-registry: [a:5000, b:5000]
registry-ca: ca.pem
data-dir: /srv/sampan
";
    let line = "up --listen 10.0.0.1:7443 --kube-api off --ingress-http 8080 --no-agent -vv --insecure-registry \
                a:5000,b:5000 --registry-ca /etc/sampan/ca.pem --data-dir /srv/sampan";
    assert_means(&file(text).unwrap(), line);
    assert_means(&file(&format!("\u{FEFF}{}", text.replace('\n', "\r\n"))).unwrap(), line);
    assert_means(&file("# nothing\n").unwrap(), "up");
}

#[test]
fn the_command_line_overrides_keys() {
    let file = file("name: a\nquota: 1Gi\ninsecure-registry: [a:5000]\n").unwrap();
    let data = tempfile::tempdir().unwrap();
    let given = matches(&format!(
        "up --name b --insecure-registry b:5000 --data-dir {}",
        data.path().display()
    ));
    let stored = crate::up::StoredFlags::of(&given, &BTreeSet::new(), Some(&file)).unwrap();
    assert_eq!(stored.flags().collect::<Vec<_>>(), ["--quota=1Gi"]);
}

#[test]
fn removed_flags_are_ignored_and_leave_the_file_with_the_ended_ones() {
    let old = file("strict-validation: true\nname: a\ningress-defaults: ingress-nginx\nquota: 1Gi\n").unwrap();
    assert_means(&old, "up --name a --quota 1Gi");
    let new = old.edited(Map::new(), &BTreeSet::from(["quota".to_owned()])).unwrap();
    assert_eq!(new.text(), "name: a\n");
}

#[test]
fn mistakes_are_named_with_their_line() {
    for (text, expected) in [
        (
            "lisen: 10.0.0.1:7443",
            "2: unknown key \"lisen\": did you mean \"listen\"?",
        ),
        ("data_dir: /x", "did you mean \"data-dir\"?"),
        ("--listen: 10.0.0.1:7443", "did you mean \"listen\"?"),
        ("namespace: x", "the keys are the flags"),
        ("help: true", "unknown key"),
        ("listen: everywhere", "2: invalid value 'everywhere' for '--listen"),
        ("quota: 1Mi", "must be at least 64Mi"),
        ("cluster-name: no", "reads this value as false: put it in quotes"),
        ("cluster-name: 1.10", "put it in quotes"),
        ("cluster-name:", "has no value"),
        ("cluster-name: [a, b]", "expected a single value"),
        ("no-agent: 1", "expected true or false"),
        ("force-new-cluster: true", "must not be repeated at each start"),
        ("name: b", "config.yaml:2:"),
        ("---\nquota: 1Gi", "expected one mapping"),
        ("oidc-client-id: x", "--oidc-issuer-url"),
    ] {
        let error = file(&format!("name: a\n{text}\n")).and_then(|file| file.flags());
        let error = format!("{:#}", error.expect_err(text));
        assert!(error.starts_with(PATH) && error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn new_keys_replace_old_ones_and_keep_comments() {
    let old = "# our registries\ninsecure-registry:\n- a:5000\n- b:5000\nquota: 1Gi  # small\nname: a";
    let keys = keys_of(&matches("up --insecure-registry c:5000 --name b --ingress-http 81")).unwrap();
    let new = file(old).unwrap().with(keys.clone()).unwrap();
    assert!(new.text().starts_with("# our registries\nquota: 1Gi  # small\n"));
    assert_means(
        &new,
        "up --quota 1Gi --insecure-registry c:5000 --name b --ingress-http 81",
    );
    assert_eq!(new.with(keys).unwrap().text(), new.text());
}

/// Values that YAML would read as something else must survive.
#[test]
fn flags_that_are_written_are_read_back() {
    let awkward = [
        "no", "off", "010", "1e3", "1.10", "null", "~", "a:", "#a", "*a", "'", "\"", "7", "0x1f", "ü",
    ];
    for value in awkward {
        let line = format!("up --name {value} --insecure-registry {value},x --kube-api off --rootless -vvv");
        let written = file("").unwrap().with(keys_of(&matches(&line)).unwrap()).unwrap();
        assert_means(&written, &line);
    }
    let keys = keys_of(&matches("up --data-dir data")).unwrap();
    assert_eq!(keys["data-dir"].as_str(), std::path::absolute("data").unwrap().to_str());
}

#[test]
fn the_comment_behind_a_replaced_key_stays() {
    let file = ConfigFile::parse(Path::new("config.yaml"), "name: a # ask Anna\n".to_owned()).unwrap();
    let keys = Map::from_iter([("name".to_owned(), Value::from("b"))]);
    assert_eq!(file.with(keys).unwrap().text(), "# ask Anna\nname: b\n");
}

#[test]
fn secrets_are_stored_until_that_is_turned_off() {
    let data = tempfile::tempdir().unwrap();
    let start = |flag: &str| {
        let line = format!("up --name n1 --data-dir {} {flag}", data.path().display());
        let written = file("").unwrap().with(keys_of(&matches(&line)).unwrap()).unwrap();
        assert_means(&written, &line);
        let settings = written.flags().unwrap().up.settings().unwrap();
        settings.save_flags();
        settings.stores_secrets
    };
    let flags = ["", "--store-secrets", "", "--store-secrets=false", ""];
    assert_eq!(flags.map(start), [false, true, true, false, false]);
    assert_means(&file("store-secrets: true").unwrap(), "up --store-secrets");
}
