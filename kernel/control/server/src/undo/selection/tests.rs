//! The choice of the record and of its cascade, on journals that are written by hand.
use super::*;

/// Reads lines of `ACTION RESOURCE/NAMESPACE/NAME UID AUTHOR [OWNER]`. A line's number is its revision, and its time in minutes.
/// The author is `user`, `plugin`, the number of a record that is undone, or `=UID` for a restoration.
fn journal(lines: &[&str]) -> Excerpt {
    let mut deleted = HashSet::new();
    let mut entries = Vec::new();
    for (line, revision) in lines.iter().zip(1..) {
        let words = Vec::from_iter(line.split(' '));
        let parts = Vec::from_iter(words[1].split('/'));
        let mut record = HistoryRecord {
            action: Action::from_str_name(words[0]).unwrap().into(),
            uid: words[2].to_owned(),
            origin: Some(rpc::Origin {
                user: if words[3] == "plugin" { "" } else { "anna" }.to_owned(),
                undoes: words[3].parse().unwrap_or_default(),
                restores: words[3].strip_prefix('=').unwrap_or_default().to_owned(),
                ..Default::default()
            }),
            owners: words[4..].iter().map(ToString::to_string).collect(),
            revision,
            time_ms: revision * 60_000,
            ..Default::default()
        };
        record.kept = match record.action() {
            Action::Changed => words[3] != "plugin",
            Action::Created => false,
            _ => deleted.insert(words[2]),
        };
        entries.push(Entry {
            key: Key::new(parts[0], parts[1], parts[2]),
            record,
            is_of_earlier_namespace: false,
        });
    }
    let reach = rpc::HistoryResponse::default();
    Excerpt { entries, reach }
}

/// Returns the revision that an undo of the first line's object takes back, or its error.
fn chosen(lines: &[&str], revision: Revision) -> Result<Revision, String> {
    let excerpt = journal(lines);
    let found = target(&excerpt, &excerpt.entries[0].key, revision);
    found.map(|entry| entry.record.revision).map_err(|error| error.message)
}

fn uids<'a>(cascade: &Cascade<'a>) -> Vec<&'a str> {
    cascade.members.iter().map(|entry| entry.record.uid.as_str()).collect()
}

#[test]
fn the_last_write_of_a_user_is_taken_back_and_only_once() {
    let lines = [
        "CREATED configmaps/a/b 1 user",
        "CHANGED configmaps/a/b 1 user",
        "CHANGED configmaps/a/b 1 user",
        "CHANGED configmaps/a/b 1 plugin",
        "CHANGED configmaps/a/b 1 3",
        "DELETING configmaps/a/b 1 user",
        "CHANGED configmaps/a/b 1 user",
        "DELETED configmaps/a/b 1 plugin",
        "CREATED configmaps/a/b 2 =1",
        "CHANGED configmaps/a/b 2 plugin",
    ];
    let last = Vec::from_iter((2..=lines.len()).map(|count| chosen(&lines[..count], 0).unwrap()));
    assert_eq!(last, [2, 3, 3, 3, 6, 6, 6, 6, 6]);
    assert_eq!([2, 5, 8].map(|to| chosen(&lines, to).unwrap()), [2, 5, 6]);
    for (to, words) in [(1, "deletes nothing"), (4, "not kept"), (11, "no revision 11")] {
        assert!(chosen(&lines, to).unwrap_err().contains(words), "{to}");
    }
}

#[test]
fn a_new_object_of_the_same_name_hides_the_deletion() {
    let error = chosen(&["DELETED secrets/a/b 1 user", "CREATED secrets/a/b 2 user"], 0).unwrap_err();
    assert!(error.contains("--to 1"), "{error}");
}

const TENANTS: [&str; 8] = [
    "DELETED secrets/a/revoked before user",
    "DELETING secrets/a/old earlier user",
    "DELETING namespaces//a first user",
    "DELETED secrets/a/old earlier plugin",
    "DELETED secrets/a/key inside plugin",
    "DELETED secrets/b/key beside plugin",
    "DELETED namespaces//a first plugin",
    "DELETED secrets/a/key newcomer user",
];

#[test]
fn a_namespace_takes_along_what_was_in_it_when_its_deletion_began() {
    let excerpt = journal(&TENANTS);
    let cascade = Cascade::of(&excerpt, &excerpt.entries[2]);
    assert_eq!((uids(&cascade), cascade.gap), (vec!["first", "inside"], None));
}

#[test]
fn nothing_after_a_gap_counts_for_a_namespace_whose_end_is_missing() {
    let mut excerpt = journal(&TENANTS);
    excerpt.entries.remove(6);
    excerpt.reach.gaps.push(rpc::Period {
        from_ms: 6 * 60_000,
        to_ms: 8 * 60_000,
    });
    let cascade = Cascade::of(&excerpt, &excerpt.entries[2]);
    assert_eq!(uids(&cascade), ["first", "inside"]);
    assert!(cascade.gap.is_some());
}

#[test]
fn owners_and_definitions_take_along_their_objects_at_any_depth() {
    let excerpt = journal(&[
        "DELETED replicasets.apps/a/pruned pruned plugin web",
        "DELETING customresourcedefinitions.apiextensions.k8s.io//shops.example.com crd user",
        "DELETED shops.example.com/a/one shop plugin",
        "DELETED deployments.apps/a/web web plugin shop",
        "DELETED replicasets.apps/a/web-1 set plugin web",
        "DELETED replicasets.apps/a/api-1 other plugin api",
    ]);
    assert_eq!(
        uids(&Cascade::of(&excerpt, &excerpt.entries[1])),
        ["crd", "shop", "web", "set"]
    );
    assert_eq!(uids(&Cascade::of(&excerpt, &excerpt.entries[3])), ["web", "set"]);
}

#[test]
fn a_claim_that_was_in_use_until_the_deletion_of_its_namespace_comes_back() {
    let excerpt = journal(&[
        "DELETING persistentvolumeclaims/shop/gone gone user",
        "DELETED persistentvolumeclaims/shop/gone gone plugin",
        "DELETING persistentvolumeclaims/shop/used used user",
        "DELETING namespaces//shop shop user",
        "DELETED persistentvolumeclaims/shop/used used plugin",
        "DELETED namespaces//shop shop plugin",
    ]);
    let cascade = Cascade::of(&excerpt, &excerpt.entries[3]);
    assert_eq!(uids(&cascade), ["shop", "used"]);
    assert!(cascade.members[1].record.kept);
}
