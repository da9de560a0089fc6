//! Tests of volumes on a real filesystem.
use super::{mounts::Mount, *};
use serde_json::{Value, json};
use test_support::manifests::PodManifest;

struct Fixture {
    dir: tempfile::TempDir,
}

fn sources() -> Sources {
    sources_with(json!({"app.conf": "x=1", "other": "y"}))
}

fn sources_with(data: Value) -> Sources {
    let map = serde_json::from_value(json!({"data": data})).unwrap();
    let secret = serde_json::from_value(json!({"data": {"key": "c2VjcmV0"}})).unwrap();
    Sources {
        namespace: "default".into(),
        config_maps: [("conf".to_owned(), map)].into(),
        secrets: [("tls".to_owned(), secret)].into(),
        ..Sources::default()
    }
}

impl Fixture {
    fn new() -> Self {
        Fixture {
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn set_up(&self, volume: Value) -> Result<PathBuf, String> {
        let places = set_up(
            &pod_with_volume(volume),
            &DownwardApiContext::default(),
            &sources(),
            self.dir.path(),
        );
        let places = places.map_err(|error| error.message)?;
        Ok(places.into_values().next().unwrap().path)
    }

    fn mounts(&self, mount: Value) -> Result<Vec<Mount>, String> {
        let path = self.dir.path().to_owned();
        let place = VolumePath {
            path,
            from_api: false,
            read_only: false,
        };
        mounts_of(json!([mount]), &VolumePaths::from([("v".to_owned(), place)]))
    }
}

fn pod_with_volume(volume: Value) -> Pod {
    let pod = PodManifest::named("web").labels(json!({"app": "web"}));
    pod.spec(json!({"containers": []})).volume(volume).parse()
}

fn mounts_of(volume_mounts: Value, places: &VolumePaths) -> Result<Vec<Mount>, String> {
    let container = serde_json::from_value(json!({"name": "c", "volumeMounts": volume_mounts})).unwrap();
    let variables = BTreeMap::from([("N".to_owned(), "n1".to_owned())]);
    mounts(&container, places, &variables).map_err(|error| error.message)
}

/// Returns the number of files in a volume that containers are meant to see.
fn visible(place: &Path) -> usize {
    let names = fs::read_dir(place).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| !name.to_string_lossy().starts_with("..")).count()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

#[test]
fn config_maps_and_secrets_become_files() {
    let bench = Fixture::new();
    let place = bench
        .set_up(json!({"name": "v", "configMap": {"name": "conf"}}))
        .unwrap();
    assert_eq!(fs::read_to_string(place.join("app.conf")).unwrap(), "x=1");
    assert_eq!(mode(&place.join("app.conf")), 0o644);
    let items = json!([{"key": "key", "path": "a/b.pem", "mode": 0o400}]);
    let place = bench
        .set_up(json!({"name": "s", "secret": {"secretName": "tls", "items": items}}))
        .unwrap();
    assert_eq!(fs::read_to_string(place.join("a/b.pem")).unwrap(), "secret");
    assert_eq!(mode(&place.join("a/b.pem")), 0o400);
    let none = bench
        .set_up(json!({"name": "n", "configMap": {"name": "none", "optional": true}}))
        .unwrap();
    assert_eq!(visible(&none), 0);
}

#[test]
fn the_downward_api_and_projections() {
    let bench = Fixture::new();
    let name = json!({"items": [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]});
    let place = bench.set_up(json!({"name": "d", "downwardAPI": name})).unwrap();
    assert_eq!(fs::read_to_string(place.join("name")).unwrap(), "web");
    let all = json!([{"configMap": {"name": "conf"}}, {"secret": {"name": "tls"}}, {"downwardAPI": name}]);
    let place = bench
        .set_up(json!({"name": "p", "projected": {"sources": all}}))
        .unwrap();
    assert_eq!(visible(&place), 4);
}

#[test]
fn a_volume_that_cannot_be_set_up_says_why() {
    let bench = Fixture::new();
    let error = |volume: Value| bench.set_up(volume).unwrap_err();
    let missing = error(json!({"name": "v", "configMap": {"name": "none"}}));
    assert_eq!(
        missing,
        "MountVolume.SetUp failed for volume \"v\": configmap \"none\" not found"
    );
    assert!(
        error(json!({"name": "v", "configMap": {"name": "conf", "items": [{"key": "k", "path": "p"}]}}))
            .contains("key: k")
    );
    let climbs = json!([{"key": "app.conf", "path": "../../etc/passwd"}]);
    assert!(error(json!({"name": "v", "configMap": {"name": "conf", "items": climbs}})).contains("without \"..\""));
    let claim = error(json!({"name": "v", "gitRepo": {"repository": "r"}}));
    assert!(
        claim.contains("type gitRepo are not supported: use emptyDir"),
        "{claim}"
    );
    assert!(error(json!({"name": "v", "hostPath": {"path": "/nope", "type": "Directory"}})).contains("/nope"));
    assert!(
        error(json!({"name": "v", "hostPath": {"path": "/etc/passwd", "type": "Directory"}}))
            .contains("not a Directory")
    );
    assert!(error(json!({"name": "../v", "emptyDir": {}})).contains("DNS label"));
    for _ in 0..2 {
        let huge = error(json!({"name": "huge", "emptyDir": {"medium": "HugePages"}}));
        assert!(huge.contains("no limit of such huge pages"), "{huge}");
    }
}

#[test]
fn a_failed_write_is_an_error_although_the_volume_has_files() {
    let bench = Fixture::new();
    let volume = |path: &str| {
        let items = json!([{"key": "app.conf", "path": path}]);
        json!({"name": "v", "configMap": {"name": "conf", "items": items}})
    };
    bench.set_up(volume("a")).unwrap();
    let error = bench.set_up(volume(&"a".repeat(300))).unwrap_err();
    assert!(error.contains("File name too long"), "{error}");
}

#[test]
fn a_changed_object_changes_the_files_and_a_deleted_one_leaves_them() {
    let bench = Fixture::new();
    let volume = || json!({"name": "v", "configMap": {"name": "conf"}});
    let place = bench.set_up(volume()).unwrap();
    let update = |sources: &Sources| {
        let facts = DownwardApiContext::default();
        let updated = super::update(&pod_with_volume(volume()), &facts, sources, bench.dir.path());
        (fs::read_to_string(place.join("app.conf")).unwrap(), updated.is_ok())
    };
    assert_eq!(update(&sources_with(json!({"app.conf": "x=2"}))), ("x=2".into(), true));
    assert_eq!(visible(&place), 1);
    assert_eq!(update(&Sources::default()), ("x=2".into(), false));
    // A container that starts again sees the new files, too.
    bench.set_up(volume()).unwrap();
    assert_eq!(fs::read_to_string(place.join("app.conf")).unwrap(), "x=1");
}

#[test]
fn files_of_objects_are_mounted_read_only() {
    let bench = Fixture::new();
    let path = bench
        .set_up(json!({"name": "v", "configMap": {"name": "conf"}}))
        .unwrap();
    let data = tempfile::tempdir().unwrap();
    let place = |path: &Path, from_api| VolumePath {
        read_only: false,
        path: path.to_owned(),
        from_api,
    };
    let places = VolumePaths::from([
        ("v".to_owned(), place(&path, true)),
        ("data".to_owned(), place(data.path(), false)),
    ]);
    let mounts = mounts_of(
        json!([{"name": "v", "mountPath": "/conf"}, {"name": "v", "mountPath": "/one", "subPath": "app.conf"},
            {"name": "data", "mountPath": "/conf/more/data"}]),
        &places,
    );
    let mounts = mounts.unwrap();
    assert!(mounts[0].read_only && mounts[1].read_only && !mounts[2].read_only);
    assert_eq!(fs::read_to_string(&mounts[1].source).unwrap(), "x=1");
    assert!(
        path.join("more/data").is_dir(),
        "the runtime cannot create the mount point"
    );
}

#[test]
fn empty_dirs_are_kept_until_removed() {
    let bench = Fixture::new();
    let volume = || json!({"name": "v", "emptyDir": {}});
    let place = bench.set_up(volume()).unwrap();
    assert_eq!(mode(&place), 0o777);
    fs::write(place.join("x"), "kept").unwrap();
    bench.set_up(volume()).unwrap();
    assert_eq!(fs::read_to_string(place.join("x")).unwrap(), "kept");
    remove(bench.dir.path()).unwrap();
    assert!(!bench.dir.path().exists());
}

#[test]
fn memory_volumes_are_mounted_and_unmounted() {
    if !rustix::process::geteuid().is_root() {
        return test_support::skip!("needs root");
    }
    let bench = Fixture::new();
    let place = bench
        .set_up(json!({"name": "m", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}))
        .unwrap();
    let mounts = || fs::read_to_string("/proc/self/mounts").unwrap();
    assert!(mounts().contains(place.to_str().unwrap()));
    assert_eq!(mode(&place), 0o1777);
    assert!(fs::write(place.join("big"), vec![0; 2 << 20]).is_err());
    remove(bench.dir.path()).unwrap();
    assert!(!mounts().contains(place.to_str().unwrap()));
}

#[test]
fn mounts_stay_in_their_volume() {
    let bench = Fixture::new();
    let mount = bench
        .mounts(json!({"name": "v", "mountPath": "/data", "subPath": "a/b", "readOnly": true}))
        .unwrap();
    assert_eq!(mount[0].source, bench.dir.path().join("a/b"));
    assert_eq!(mount[0].volume.as_deref(), Some(bench.dir.path()));
    assert!(mount[0].source.is_dir() && mount[0].read_only);
    let mount = bench
        .mounts(json!({"name": "v", "mountPath": "/data", "subPathExpr": "logs-$(N)"}))
        .unwrap();
    assert!(mount[0].source.ends_with("logs-n1"));
    std::os::unix::fs::symlink("/etc", bench.dir.path().join("evil")).unwrap();
    for sub in ["evil", "evil/ssl", "../x", "/etc"] {
        assert!(
            bench
                .mounts(json!({"name": "v", "mountPath": "/data", "subPath": sub}))
                .is_err(),
            "{sub}"
        );
    }
    assert!(
        bench
            .mounts(json!({"name": "w", "mountPath": "/data"}))
            .unwrap_err()
            .contains("\"w\"")
    );
    assert!(
        bench
            .mounts(json!({"name": "v", "mountPath": "data"}))
            .unwrap_err()
            .contains("absolute")
    );
}

#[test]
fn a_missing_host_path_without_a_type_becomes_a_directory() {
    let bench = Fixture::new();
    let (missing, file) = (bench.dir.path().join("not/yet"), bench.dir.path().join("file"));
    fs::write(&file, "").unwrap();
    for path in [&missing, &file] {
        let place = bench.set_up(json!({"name": "v", "hostPath": {"path": path, "type": ""}}));
        assert_eq!(place.as_ref(), Ok(path));
    }
    assert!(missing.is_dir() && file.is_file());
}

#[test]
fn a_volume_in_memory_has_the_kubelets_size_if_that_is_larger() {
    let size = |limits: Value| {
        let pod = json!({"spec": {"containers": [{"name": "c", "resources": {"limits": limits}}]}});
        larger_size(&serde_json::from_value(pod).unwrap(), 900, 1000)
    };
    assert_eq!(size(json!({"cpu": "1"})), Some(900));
    assert_eq!(size(json!({"memory": "700"})), Some(700));
    assert_eq!(size(json!({"memory": "2000"})), Some(900));
    assert_eq!(size(json!({"memory": "100"})), None);
}
