//! Tests of the config file and its entries.
use super::*;
use std::{fs, os::unix::fs::PermissionsExt};

#[test]
fn a_config_in_utf_16_is_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let units = "\u{feff}current-context: lab\r\n".encode_utf16();
    fs::write(&file, Vec::from_iter(units.flat_map(u16::to_le_bytes))).unwrap();
    assert_eq!(Contexts::read(file.path()).unwrap().current_context, "lab");
}

#[test]
fn a_context_learns_of_other_servers() {
    let mut contexts = Contexts::default();
    contexts.put(&access("c"));
    let servers = |list: &[&str]| list.iter().map(|server| (*server).to_owned()).collect::<Vec<_>>();
    assert!(
        !contexts.update_servers("c", &servers(&["10.0.0.1:7443"])),
        "one server is where the user found it"
    );
    assert!(!contexts.update_servers("other", &servers(&["10.0.0.1:7443", "10.0.0.2:7443"])));
    assert!(contexts.update_servers("c", &servers(&["127.0.0.1:7443", "10.0.0.2:7443"])));
    assert!(!contexts.update_servers("c", &servers(&["127.0.0.1:7443", "10.0.0.2:7443"])));
    let known = contexts.access(Some("c")).unwrap();
    assert_eq!(known.server, "https://127.0.0.1:7443,https://10.0.0.2:7443");
    assert_eq!(known.tls_server_name, SERVERS_HOST);
    assert!(
        contexts.update_servers("c", &servers(&["127.0.0.1:7443"])),
        "the other is gone"
    );
    assert_eq!(contexts.access(Some("c")).unwrap().server, "https://127.0.0.1:7443");
}

fn access(name: &str) -> Access {
    Access {
        context: name.into(),
        server: "https://127.0.0.1:7443".into(),
        namespace: DEFAULT_NAMESPACE.into(),
        ca_pem: "CA".into(),
        cert_pem: "CERT".into(),
        key_pem: "KEY".into(),
        ..Access::default()
    }
}

#[test]
fn only_the_binary_that_can_start_a_cluster_suggests_it() {
    let error = || Contexts::default().access(None).unwrap_err().to_string();
    assert!(error().contains("`sampan up` or `sampan cluster create`"));
    crate::advice::set_client();
    assert!(error().contains("certificate issue") && !error().contains("sampan up"));
    assert!(!crate::advice::how_to_start_server().contains("sampan up"));
}

#[test]
fn a_saved_config_is_read_back_and_private() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("deep/config");
    let mut contexts = Contexts::load(&path).unwrap();
    contexts.put(&access("one"));
    contexts.put(&access("two"));
    contexts.save(&path).unwrap();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let again = Contexts::load(&path).unwrap();
    assert_eq!(again.access(None).unwrap(), access("two"));
    assert_eq!(again.access(Some("one")).unwrap(), access("one"));
    let error = again.access(Some("three")).unwrap_err().to_string();
    assert!(error.contains("one, two"), "{error}");
}

#[test]
fn a_context_keeps_its_namespace_when_it_is_written_anew() {
    let mut contexts = Contexts::default();
    contexts.put(&access("one"));
    contexts.contexts[0].context.namespace = "team".into();
    contexts.put(&access("one"));
    assert_eq!(contexts.access(None).unwrap().namespace, "team");
    assert!(contexts.remove("one"));
    assert!(contexts.clusters.is_empty() && contexts.users.is_empty());
}

#[test]
fn malformed_text_is_reported_with_its_place() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config");
    fs::write(&path, "contexts: [\n  {name: x\n").unwrap();
    let error = Contexts::load(&path).unwrap_err().to_string();
    assert!(
        error.contains("config is not a valid config file") && error.contains("line"),
        "{error}"
    );
}

#[test]
fn a_context_of_another_cluster_is_kept() {
    let of = |authority: &str, server: &str| Access {
        ca_pem: authority.into(),
        server: server.into(),
        ..access("c")
    };
    let authorities = |contexts: &Contexts| ["c", "c-2"].map(|name| contexts.access(Some(name)).unwrap().ca_pem);
    let mut contexts = Contexts::default();
    assert_eq!(contexts.add(&of("A", "far")), "c");
    for _restart in 0..2 {
        assert_eq!(contexts.add(&of("B", "near")), "c-2");
        assert_eq!(authorities(&contexts), ["A", "B"]);
    }
    assert_eq!(contexts.names_of("c", "B"), ["c-2"]);
    // The cluster that has taken over the address takes over the name.
    assert_eq!(contexts.add(&of("B", "far")), "c");
    assert_eq!(authorities(&contexts), ["B", "A"]);
    assert_eq!(contexts.users.len(), 2);
}

#[test]
fn a_context_whose_entry_is_missing_does_not_get_ours() {
    for (cluster, user) in [("theirs", "c-admin"), ("c", "theirs")] {
        let mut contexts = Contexts::default();
        let theirs = contexts.context_mut("theirs");
        (theirs.cluster, theirs.user) = (cluster.to_owned(), user.to_owned());
        assert_eq!(contexts.add(&access("c")), "c-2");
    }
}

#[test]
fn an_empty_document_at_the_end_stays() {
    let updated = updated_text("current-context: a # mine\n---\n", |contexts| {
        contexts.current_context = "b".into()
    });
    assert_eq!(updated, "current-context: b # mine\n---\n");
}

#[test]
fn writers_at_the_same_time_lose_no_entry() {
    let dir = tempfile::tempdir().unwrap();
    let path = &dir.path().join("config");
    std::thread::scope(|scope| {
        for name in ["a", "b", "c", "d"] {
            scope.spawn(move || Contexts::update(path, |contexts| Ok(contexts.add(&access(name)))).unwrap());
        }
    });
    assert_eq!(Contexts::read(path).unwrap().contexts.len(), 4);
}

#[test]
fn a_file_is_read_whole_or_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let large = format!("kind: Config\n{}users: []\n", "\n".repeat(4 << 20));
    for (text, is_read) in [
        ("", true),
        ("# nothing yet\n", true),
        (
            "clusters: null\ncontexts: null\ncurrent-context: \"\"\nusers: null\n",
            true,
        ),
        ("current-context:\nusers:\n- name: 1\n  user:\n", true),
        ("---\nkind: Config\n---\n", true),
        ("kind: Config\n---\nkind: Config\n", false),
        ("kind: Pod\n", false),
        (&large, false),
    ] {
        fs::write(&file, text).unwrap();
        let read = Contexts::read(file.path());
        assert_eq!(read.is_ok(), is_read, "{text:.80}: {read:?}");
    }
}

const FOREIGN: &str = "\
# grün
users:
  - name: a   # first
    user: &login
      token: 'made-up' # expires
      code: 0123
  - {name: b, user: *login}
current-context: \"a\"  # ask Anna
contexts:
  # production
  - name: a
    context:
      user: a
      cluster: a # near
  - name: b
    context: {user: b, cluster: 'a' } # far
clusters:
note: |
  text
";

/// Returns the bytes of a file after a change.
fn updated(before: &[u8], change: impl Fn(&mut Contexts)) -> Vec<u8> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, before).unwrap();
    let expected = Contexts::update(file.path(), |contexts| {
        change(contexts);
        Ok(contexts.clone())
    });
    assert_eq!(Contexts::read(file.path()).unwrap(), expected.unwrap());
    fs::read(&file).unwrap()
}

fn updated_text(before: &str, change: impl Fn(&mut Contexts)) -> String {
    String::from_utf8(updated(before.as_bytes(), change)).unwrap()
}

#[test]
fn an_update_changes_no_other_character_and_writes_utf_8() {
    let encodings: [fn(&str) -> Vec<u8>; 4] = [
        |text| text.into(),
        |text| format!("\u{feff}{text}").into(),
        |text| {
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect()
        },
        |text| {
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_be_bytes)
                .collect()
        },
    ];
    let check = |change: fn(&mut Contexts), old: &str, new: &str| {
        let expected = FOREIGN.replace(old, new);
        assert_eq!(updated_text(FOREIGN, change), expected);
        for encode in encodings {
            assert_eq!(updated(&encode(FOREIGN), change), expected.as_bytes(), "{new}");
        }
        let [before, after] = [FOREIGN, &expected].map(|text| text.replace('\n', "\r\n"));
        assert_eq!(updated_text(&before, change), after);
    };
    check(|all| all.current_context = "b".into(), "\"a\"", "b");
    check(
        |all| all.context_mut("a").namespace = "t".into(),
        "near",
        "near\n      namespace: t",
    );
    check(
        |all| all.context_mut("b").namespace = "t".into(),
        "'a'",
        "'a', \"namespace\":\"t\"",
    );
    check(|all| all.context_mut("b").user.clear(), "user: b, ", "");
    check(
        |all| all.context_mut("c").user = "a".into(),
        "far",
        "far\n  - context:\n      user: a\n    name: c",
    );
    check(
        |all| assert!(all.remove("a")),
        "  - name: a\n    context:\n      user: a\n      cluster: a # near\n",
        "",
    );
}

#[test]
fn a_new_context_leaves_the_lines_of_others_and_json_stays_json() {
    let add = |contexts: &mut Contexts| contexts.put(&access("ours"));
    let added = updated_text(FOREIGN, add);
    let mut lines = added.lines();
    for line in FOREIGN.lines().filter(|line| !line.starts_with("current-context")) {
        assert!(lines.any(|found| found == line), "{line}\n{added}");
    }
    let json = updated_text(r#"{"users": [{"name": "a"}], "contexts": null, "clusters": []}"#, add);
    assert!(serde_json::from_str::<Value>(&json).is_ok(), "{json}");
}

#[test]
fn a_change_within_an_anchor_reaches_no_other_entry() {
    let text = updated_text(FOREIGN, |all| all.users[0].user.client_key_data = "S0VZ".into());
    assert!(
        text.matches("S0VZ").count() == 1 && text.contains("# ask Anna"),
        "{text}"
    );
}

#[test]
fn a_shared_file_keeps_its_mode_until_it_gets_a_key() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    let mode_after = |change: fn(&mut Contexts)| {
        let changed = Contexts::update(file.path(), |contexts| {
            change(contexts);
            Ok(())
        });
        changed.unwrap();
        fs::metadata(&file).unwrap().permissions().mode() & 0o777
    };
    assert_eq!(mode_after(|all| all.current_context = "a".into()), 0o640);
    assert_eq!(mode_after(|all| all.put(&access("a"))), 0o600);
}
