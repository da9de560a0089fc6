//! Reading an object and writing it back changes nothing, and typed readers can read all that the server accepts.
//! `SAMPAN_ROUNDS` is the number of seeds.
mod cases;
mod generate;
mod upgrade;

use crate::test_server::{Client, TestServer, config_with, json_of, selection, written};
use generate::ENCODINGS;
use k8s_openapi::api::{core::v1 as core, discovery::v1::EndpointSlice, networking::v1 as networking};
use sampan_api::{
    ApiError, Key, KindInfo, Object, Operation, Plan, Reason, Write, kinds,
    rpc::{self, write_response::Outcome},
};
use serde_json::{Value, json};
use test_support::seeded::Random;

/// The servers create the objects of these kinds, and only they write the Cluster.
const OF_SERVERS: [&str; 3] = ["Plugin", "Member", "Cluster"];

type Wrote = Result<rpc::WriteResponse, ApiError>;

fn rounds() -> u64 {
    std::env::var("SAMPAN_ROUNDS").map_or(3, |text| text.parse().unwrap())
}

fn key_of(object: &Value) -> Key {
    let mut object = Object::from_value(object).unwrap();
    "default".clone_into(&mut object.metadata.namespace);
    object.key().unwrap()
}

impl Client {
    async fn read(&mut self, key: &Key) -> Value {
        let request = rpc::GetRequest {
            key: Some(key.into()),
            ..Default::default()
        };
        json_of(self.0.get(request).await.unwrap().get_ref())
    }

    async fn put(&mut self, object: &Value, subresource: &str, dry_run: bool) -> Wrote {
        let request = rpc::ReplaceRequest {
            json: object.to_string().into(),
            key: Some((&key_of(object)).into()),
            subresource: subresource.to_owned(),
            dry_run,
            ..Default::default()
        };
        Ok(self.0.replace(request).await?.into_inner())
    }

    async fn apply_as(&mut self, manager: &str, object: &Value) -> Wrote {
        let request = rpc::ServerSideApplyRequest {
            json: object.to_string().into(),
            field_manager: manager.to_owned(),
            ..Default::default()
        };
        Ok(self.0.server_side_apply(request).await?.into_inner())
    }

    async fn plan(&mut self, key: Key, operation: Operation) -> Result<(), ApiError> {
        let plan = Plan::from(Write::new(key, operation));
        self.commit(vec![(&plan).into()], "").await?.remove(0).map(drop)
    }

    /// Stores an object with its zeros, as older servers did.
    async fn store(&mut self, object: &Value) -> Result<(), ApiError> {
        self.plan(key_of(object), Operation::Create(Object::from_value(object)?))
            .await
    }

    /// Makes random changes, and keeps those that the server accepts.
    async fn vary(&mut self, random: &mut Random, mut object: Value, in_status: bool) -> Value {
        for _ in 0..if in_status { 12 } else { 30 } {
            let mut next = object.clone();
            generate::change(random, &mut next, in_status);
            let json = next.to_string();
            if next == object || sampan_kinds::validate::manifest(json.as_bytes()).is_err() {
                continue;
            }
            let creation = rpc::CreateRequest {
                json: json.into(),
                dry_run: true,
                ..Default::default()
            };
            let is_accepted = if in_status {
                self.put(&next, "status", true).await.is_ok()
            } else {
                self.0.create(creation).await.is_ok()
            };
            if is_accepted {
                object = next;
            }
        }
        object
    }

    /// Writes an object and its status back in each encoding. Returns the violations.
    async fn write_back(&mut self, kind: &KindInfo, key: &Key) -> Vec<String> {
        let mut found = Vec::new();
        let mut stored = self.read(key).await;
        found.extend(read_typed(&stored).err().map(|error| format!("unreadable: {error:?}")));
        for part in ["", "status"]
            .into_iter()
            .filter(|part| part.is_empty() || kind.subresources.contains(part))
        {
            for (name, encode) in ENCODINGS {
                let mut wrote = self.put(&encode(&stored), part, false).await;
                // A loop of the server may write the status meanwhile.
                while wrote.as_ref().is_err_and(|error| error.reason == Reason::Conflict) {
                    let read = std::mem::replace(&mut stored, self.read(key).await);
                    assert_ne!(read, stored, "{wrote:?}");
                    wrote = self.put(&encode(&stored), part, false).await;
                }
                found.extend(violation(&format!("{name} {part}"), &stored, wrote));
            }
        }
        found
    }

    /// Creates a random object in one of three ways, and writes it again. Returns the violations.
    async fn try_seed(&mut self, kind: &KindInfo, seed: u64) -> Vec<String> {
        let random = &mut Random::new(
            kind.kind
                .bytes()
                .fold(seed, |sum, byte| test_support::seeded::mix(sum ^ u64::from(byte))),
        );
        let mut manifest = self.vary(random, generate::example(kind, seed), false).await;
        manifest["metadata"]["annotations"] = json!({"note": generate::text(random)});
        // The server replaces the rules of an aggregated role, so each apply of others is a change, as in Kubernetes.
        if manifest["aggregationRule"].is_object() {
            manifest.as_object_mut().unwrap().remove("rules");
        }
        let (key, mut found) = (key_of(&manifest), Vec::new());
        // Plans cannot create all kinds.
        if seed % 3 != 2 || self.store(&manifest).await.is_err() {
            let mut apply = async || {
                if seed % 3 == 1 {
                    self.apply_as("test", &manifest).await
                } else {
                    self.apply(manifest.clone()).await
                }
            };
            match apply().await {
                Ok(created) => found.extend(violation("apply", &written(&created), apply().await)),
                Err(error) => return vec![format!("{error:?} for {manifest}")],
            }
        }
        // The state derives the status of a quota at each write.
        if kind.subresources.contains(&"status") && kind.kind != "ResourceQuota" {
            let mut stored = self.read(&key).await;
            stored["metadata"]["resourceVersion"].take();
            let reported = self.vary(random, stored, true).await;
            found.extend(
                self.put(&reported, "status", false)
                    .await
                    .err()
                    .map(|error| format!("{error:?}")),
            );
        }
        found.extend(self.write_back(kind, &key).await);
        let request = rpc::DeleteRequest {
            key: Some((&key).into()),
            ..Default::default()
        };
        self.0.delete(request).await.unwrap();
        found
    }
}

fn violation(how: &str, stored: &Value, wrote: Wrote) -> Option<String> {
    match wrote {
        Ok(response) if response.outcome() == Outcome::Unchanged => None,
        Ok(response) => Some(format!(
            "{how} changes {} of {stored}",
            sampan_patch::difference(stored, &written(&response))
        )),
        Err(error) => Some(format!("{how} is refused: {error:?} for {stored}")),
    }
}

/// Reads an object by the types that nodes and the scheduler use.
fn read_typed(object: &Value) -> Result<(), ApiError> {
    let object = Object::from_value(object)?;
    match object.kind.as_str() {
        "Pod" => object.typed::<core::Pod>().map(drop),
        "Node" => object.typed::<core::Node>().map(drop),
        "Secret" => object.typed::<core::Secret>().map(drop),
        "ConfigMap" => object.typed::<core::ConfigMap>().map(drop),
        "PersistentVolume" => object.typed::<core::PersistentVolume>().map(drop),
        "PersistentVolumeClaim" => object.typed::<core::PersistentVolumeClaim>().map(drop),
        "Service" => object.field::<core::ServiceSpec>("spec").map(drop),
        "EndpointSlice" => object.typed::<EndpointSlice>().map(drop),
        "Ingress" => object.typed::<networking::Ingress>().map(drop),
        "NetworkPolicy" => object.typed::<networking::NetworkPolicy>().map(drop),
        _ => Ok(()),
    }
}

#[tokio::test]
async fn random_objects_of_all_kinds_are_readable_and_written_back_unchanged() {
    let server = TestServer::start().await;
    let (mut client, mut found) = (server.objects(), Vec::new());
    let is_stored = |kind: &&KindInfo| !kind.kind.ends_with("Review") && !kind.kind.ends_with("Metrics");
    for kind in kinds::all()
        .iter()
        .filter(is_stored)
        // They cannot have an object for each seed.
        .filter(|kind| {
            ![
                "PodSecurityConfiguration",
                "NetworkConfiguration",
                "EvictionConfiguration",
                "Maintenance",
                "AcmeConfiguration",
                // The leader deletes the record of a Secret that nothing names.
                "AcmeCertificate",
            ]
            .contains(&kind.kind)
        })
        .filter(|kind| !OF_SERVERS.contains(&kind.kind))
    {
        for seed in 1..=rounds() {
            let violations = client.try_seed(kind, seed).await;
            found.extend(
                violations
                    .first()
                    .map(|first| format!("{}, seed {seed}: {first}", kind.kind)),
            );
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[tokio::test]
async fn the_objects_of_the_servers_are_written_back_unchanged() {
    let server = TestServer::start_as(|dir| config_with("deployment", dir)).await;
    let mut client = server.objects();
    for kind in ["Plugin", "Member"].map(|name| kinds::of_name(name).unwrap()) {
        let request = rpc::ListRequest {
            selection: selection(kind.resource),
            ..Default::default()
        };
        let listed = test_support::until_async!(let listed = client.list(request.clone()).await.unwrap().objects; !listed.is_empty(),
            within std::time::Duration::from_secs(90), every 20 ms, "no {} exists", kind.kind);
        assert_eq!(client.write_back(kind, &key_of(&json_of(&listed[0]))).await, [""; 0]);
    }
}

#[test]
fn yaml_keeps_each_text() {
    let random = &mut Random::new(1);
    let mut text = || generate::text(random);
    let objects = (0..rounds() * 500).map(|at| match at % 3 {
        0 => json!({"data": {"a": text()}}),
        1 => json!({"data": {text().replace('\u{a0}', ""): "a"}}),
        _ => json!({"items": [{"args": [text(), "a"]}]}),
    });
    let changed = objects.filter(|object| generate::through_yaml(object) != *object);
    assert_eq!(Value::from_iter(changed.take(60)).to_string(), "[]");
}
