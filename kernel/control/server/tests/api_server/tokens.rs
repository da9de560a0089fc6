//! Tests of the tokens of ServiceAccounts, of impersonation, and of reviews.
use crate::{
    roles::{binding, channel, client, grant, rule},
    test_server::{Client, TestServer, config, key, pod_on, written},
};
use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use sampan_api::{
    ApiError, Reason,
    rpc::{
        self, certificates_client::CertificatesClient, cluster_client::ClusterClient, objects_client::ObjectsClient,
    },
    service_account,
};
use serde_json::{Value, json};
use tonic::{Code, Request, metadata::MetadataKey, transport::Channel};

const ROBOT: &str = "system:serviceaccount:default:robot";

pub fn account(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}})
}

fn pod_of(name: &str, account: &str) -> Value {
    let mut pod = pod_on(name, "n1");
    pod["spec"]["serviceAccountName"] = account.into();
    pod
}

pub fn with<T>(message: T, headers: &[(&str, &str)]) -> Request<T> {
    let mut request = Request::new(message);
    for (name, value) in headers {
        let name = MetadataKey::from_bytes(name.as_bytes()).unwrap();
        request.metadata_mut().append(name, value.parse().unwrap());
    }
    request
}

/// Returns the caller as the server sees it.
pub async fn whoami(channel: Channel, headers: &[(&str, &str)]) -> Result<Value, ApiError> {
    let review = rpc::CreateRequest {
        json: json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"})
            .to_string()
            .into(),
        ..Default::default()
    };
    let answer = ObjectsClient::new(channel).create(with(review, headers)).await?;
    Ok(written(answer.get_ref())["status"]["userInfo"].take())
}

/// Returns the user of a token, or why it is refused.
pub async fn bearer(bench: &TestServer, token: &str) -> Result<Value, String> {
    let answer = whoami(bench.channel(None), &[("authorization", &format!("Bearer {token}"))]).await;
    answer
        .inspect_err(|error| assert_eq!(error.reason, Reason::Unauthorized, "{error}"))
        .map_err(|error| error.message)
}

pub async fn token(client: &mut Client, account: &str, spec: Value) -> Result<String, ApiError> {
    let request = rpc::CreateRequest {
        json: json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec})
            .to_string()
            .into(),
        subresource: "token".to_owned(),
        key: Some(key("serviceaccounts", account)),
        ..Default::default()
    };
    let answer = written(client.0.create(request).await?.get_ref());
    Ok(answer["status"]["token"].as_str().unwrap().to_owned())
}

async fn review(client: &mut Client, group: &str, kind: &str, spec: Value) -> Result<Value, ApiError> {
    let review = json!({"apiVersion": format!("{group}.k8s.io/v1"), "kind": kind, "spec": spec});
    Ok(written(&client.create(review).await?)["status"].take())
}

fn bound_to(pod: &str) -> Value {
    json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod}})
}

#[tokio::test]
async fn a_token_outlives_a_restart_but_not_its_pod_or_account() {
    let mut bench = TestServer::start().await;
    let mut admin = bench.objects();
    admin.create(account("robot")).await.unwrap();
    let mut unbound = pod_of("p", "robot");
    unbound["spec"]["nodeName"].take();
    admin.create(unbound).await.unwrap();
    let plain = token(&mut admin, "robot", json!({})).await.unwrap();
    let bound = token(&mut admin, "robot", bound_to("p")).await.unwrap();
    let other = token(&mut admin, "default", bound_to("p")).await;
    assert_eq!(other.unwrap_err().reason, Reason::BadRequest);
    let short = token(&mut admin, "robot", json!({"expirationSeconds": 599})).await;
    assert_eq!(short.unwrap_err().reason, Reason::Invalid);

    bench.restart().await.unwrap();
    let mut admin = bench.objects();
    let user = bearer(&bench, &bound).await.unwrap();
    let groups = json!([
        "system:serviceaccounts",
        "system:serviceaccounts:default",
        "system:authenticated"
    ]);
    assert_eq!((&user["username"], &user["groups"]), (&json!(ROBOT), &groups));
    assert_eq!(user["extra"]["authentication.kubernetes.io/pod-name"], json!(["p"]));
    admin
        .create(binding("ClusterRoleBinding", "view", ROBOT))
        .await
        .unwrap();
    let request = rpc::WatchRequest {
        selection: crate::test_server::selection("pods"),
        ..Default::default()
    };
    let request = with(request, &[("authorization", &format!("Bearer {bound}"))]);
    let mut events = ObjectsClient::new(bench.channel(None))
        .watch(request)
        .await
        .unwrap()
        .into_inner();
    admin.delete("pods", "p").await.unwrap();
    let ended = loop {
        match events.message().await {
            Ok(event) => assert_ne!(event.unwrap().r#type(), rpc::EventType::Deleted),
            Err(status) => break status,
        }
    };
    assert_eq!(ended.code(), Code::Unauthenticated);
    assert!(
        bearer(&bench, &bound)
            .await
            .unwrap_err()
            .ends_with("its pod was deleted")
    );
    bearer(&bench, &plain).await.unwrap();
    admin.delete("serviceaccounts", "robot").await.unwrap();
    admin.create(account("robot")).await.unwrap();
    assert!(
        bearer(&bench, &plain)
            .await
            .unwrap_err()
            .ends_with("its serviceaccount was deleted")
    );
    bench.stop().await;
}

#[tokio::test]
async fn changed_and_foreign_tokens_are_refused() {
    let (bench, foreign) = tokio::join!(TestServer::start(), TestServer::start());
    let mut admin = bench.objects();
    let of_other = token(&mut foreign.objects(), "default", json!({})).await.unwrap();
    assert!(bearer(&bench, &of_other).await.unwrap_err().contains("another cluster"));
    let good = token(&mut admin, "default", json!({})).await.unwrap();
    bearer(&bench, &good).await.unwrap();
    let parts: Vec<&str> = good.split('.').collect();
    let unsigned = format!("{}.{}.", URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#), parts[1]);
    for wrong in [unsigned.as_str(), "a.b", "..", &"A".repeat(40_000)] {
        bearer(&bench, wrong).await.unwrap_err();
    }
    let mut random = test_support::seeded::Random::new(11);
    for _ in 0..200 {
        let (at, mut changed) = (random.index(good.len()), good.clone());
        changed.replace_range(at..=at, random.pick(&["", ".", "A", "_e"]));
        let status = review(&mut admin, "authentication", "TokenReview", json!({"token": changed})).await;
        assert_eq!(status.unwrap()["authenticated"], changed == good, "{changed}");
    }

    let for_vault = token(&mut admin, "default", json!({"audiences": ["vault"]}))
        .await
        .unwrap();
    assert!(
        bearer(&bench, &for_vault)
            .await
            .unwrap_err()
            .contains("another audience")
    );
    let spec = json!({"token": for_vault, "audiences": ["other", "vault"]});
    let status = review(&mut admin, "authentication", "TokenReview", spec).await.unwrap();
    assert_eq!(
        (&status["authenticated"], &status["audiences"]),
        (&json!(true), &json!(["vault"]))
    );

    // Others can verify a token with the published key.
    let authorization = format!("Bearer {good}");
    let request = with(
        rpc::TokenIssuerRequest { keys: true },
        &[("authorization", &authorization)],
    );
    let keys = ClusterClient::new(bench.channel(None))
        .token_issuer(request)
        .await
        .unwrap();
    let keys: Value = serde_json::from_slice(&keys.get_ref().json).unwrap();
    let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).unwrap();
    let [x, y] = ["x", "y"].map(|name| decode(keys["keys"][0][name].as_str().unwrap()));
    let key =
        ring::signature::UnparsedPublicKey::new(&ring::signature::ECDSA_P256_SHA256_FIXED, [vec![4], x, y].concat());
    key.verify(parts[..2].join(".").as_bytes(), &decode(parts[2])).unwrap();
    tokio::join!(bench.stop(), foreign.stop());
}

#[tokio::test]
async fn a_node_gets_only_the_tokens_that_its_pods_mount() {
    let bench = TestServer::start().await;
    let mut admin = bench.objects();
    let mut shy = account("shy");
    shy["automountServiceAccountToken"] = false.into();
    for object in [
        account("robot"),
        shy,
        pod_of("p", "robot"),
        pod_of("q", "shy"),
        pod_on("plain", "n1"),
    ] {
        admin.create(object).await.unwrap();
    }
    let mut for_vault = bound_to("p");
    for_vault["audiences"] = json!(["vault"]);
    let mut for_registry = bound_to("p");
    for_registry["audiences"] = json!(["registry.test"]);
    let rules = json!([{"verbs": ["request-serviceaccounts-token-audience"], "apiGroups": [""], "resources": ["registry.test"]}]);
    crate::roles::grant(&bench, "ClusterRoleBinding", "system:node:n1", rules).await;
    for (node, allowed) in [("n1", true), ("n2", false)] {
        let mut agent = Client(ObjectsClient::new(bench.agent(node)));
        assert_eq!(agent.get("serviceaccounts", "robot").await.is_ok(), allowed);
    }
    for (node, account, spec, allowed) in [
        ("n1", "robot", bound_to("p"), true),
        ("n1", "default", bound_to("plain"), true),
        ("n1", "robot", bound_to("plain"), false),
        ("n2", "robot", bound_to("p"), false),
        ("n1", "robot", json!({}), false),
        ("n1", "robot", for_vault, false),
        ("n1", "robot", for_registry, true),
        ("n1", "shy", bound_to("q"), false),
    ] {
        let answer = token(
            &mut Client(ObjectsClient::new(bench.agent(node))),
            account,
            spec.clone(),
        )
        .await;
        assert_eq!(answer.is_ok(), allowed, "{node} {account} {spec}");
    }
    bench.stop().await;
}

#[tokio::test]
async fn a_pod_that_names_its_account_shows_the_volume_unless_an_agent_is_too_old() {
    let bench = TestServer::start().await;
    let mut admin = bench.objects();
    let mut shy = account("shy");
    shy["automountServiceAccountToken"] = false.into();
    admin.create(shy).await.unwrap();
    let mut created = async |object: Value| written(&admin.create(object).await.unwrap())["spec"].take();
    let spec = created(pod_of("a", "default")).await;
    let name = spec["volumes"][0]["name"].as_str().unwrap();
    assert_eq!(
        (name.len(), &spec["volumes"]),
        (21, &json!([service_account::volume(name)]))
    );
    let mount = json!({"name": name, "mountPath": service_account::MOUNT_PATH, "readOnly": true});
    assert_eq!(spec["containers"][0]["volumeMounts"], json!([mount]));
    let copy = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "copy"}, "spec": spec});
    assert_eq!(created(copy).await, spec);

    let declined = created(pod_of("b", "shy")).await;
    assert!(declined["volumes"].is_null() && declined["automountServiceAccountToken"] == false);
    let mut insisting = pod_of("c", "shy");
    insisting["spec"]["automountServiceAccountToken"] = true.into();
    assert!(created(insisting).await["volumes"].is_array());
    assert!(created(pod_on("d", "")).await["volumes"].is_null());
    created(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "without-agent"}})).await;
    assert!(created(pod_of("e", "default")).await["volumes"].is_array());
    bench.stop().await;
}

#[tokio::test]
async fn the_servers_keep_the_authority_and_fill_secrets_for_tokens() {
    let bench = TestServer::start().await;
    let (mut admin, pem) = (bench.objects(), bench.server().authority().ca_pem());
    let change = json!({"data": {"ca.crt": "other"}});
    admin
        .patch("configmaps", "kube-root-ca.crt", rpc::PatchType::Merge, change)
        .await
        .unwrap();
    admin
        .until("configmaps", "kube-root-ca.crt", |map| map["data"]["ca.crt"] == pem)
        .await;

    let metadata = json!({"name": "s", "annotations": {service_account::NAME_ANNOTATION: "robot"}});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": service_account::SECRET_TYPE});
    admin.create(secret.clone()).await.unwrap();
    admin.create(account("robot")).await.unwrap();
    let filled = admin
        .until("secrets", "s", |secret| secret["data"]["token"].is_string())
        .await;
    let token = String::from_utf8(STANDARD.decode(filled["data"]["token"].as_str().unwrap()).unwrap()).unwrap();
    assert_eq!(bearer(&bench, &token).await.unwrap()["username"], ROBOT);
    admin.delete("secrets", "s").await.unwrap();
    admin.create(secret).await.unwrap();
    assert!(
        bearer(&bench, &token)
            .await
            .unwrap_err()
            .ends_with("its secret was deleted")
    );
    admin
        .until("secrets", "s", |secret| secret["data"]["token"].is_string())
        .await;
    admin.delete("serviceaccounts", "robot").await.unwrap();
    test_support::until_async!(admin.get("secrets", "s").await.is_err(),
        within std::time::Duration::from_secs(30), every 20 ms, "the secret is still there");
    bench.stop().await;
}

#[tokio::test]
async fn impersonation_needs_the_right_to_each_part() {
    let bench = TestServer::start().await;
    let mut eve = rule(&["impersonate"], "", &["users"]);
    eve["resourceNames"] = json!(["eve"]);
    grant(&bench, "ClusterRoleBinding", "bob", json!([eve])).await;
    bench
        .objects()
        .create(binding("RoleBinding", "edit", "bob"))
        .await
        .unwrap();
    let user = |name| ("impersonate-user", name);
    let as_bob = async |headers: &[(&str, &str)]| whoami(channel(&bench, "bob"), headers).await;
    assert_eq!(
        as_bob(&[user("eve")]).await.unwrap(),
        json!({"username": "eve", "groups": ["system:authenticated"]})
    );
    assert_eq!(
        as_bob(&[user(ROBOT)]).await.unwrap()["groups"][1],
        "system:serviceaccounts:default"
    );
    for headers in [
        &[user("admin")][..],
        &[user("system:serviceaccount:kube-system:default")],
        &[user("eve"), ("impersonate-group", "system:masters")],
        &[user("eve"), ("impersonate-uid", "1")],
        &[user("eve"), ("impersonate-extra-scopes", "all")],
    ] {
        assert_eq!(
            as_bob(headers).await.unwrap_err().reason,
            Reason::Forbidden,
            "{headers:?}"
        );
    }
    for headers in [&[("impersonate-group", "a")][..], &[user("eve"), user("admin")]] {
        assert_eq!(
            as_bob(headers).await.unwrap_err().reason,
            Reason::BadRequest,
            "{headers:?}"
        );
    }
    assert_eq!(
        whoami(bench.channel(None), &[user("eve")]).await.unwrap_err().reason,
        Reason::Unauthorized
    );
    let seen = whoami(
        bench.admin(),
        &[user("eve"), ("impersonate-extra-example.com%2fa", "1")],
    )
    .await;
    assert_eq!(seen.unwrap()["extra"], json!({"example.com/a": ["1"]}));

    let token = format!(
        "Bearer {}",
        token(&mut bench.objects(), "default", json!({})).await.unwrap()
    );
    for (channel, header) in [
        (channel(&bench, "bob"), user("eve")),
        (bench.channel(None), ("authorization", &token)),
    ] {
        let request = rpc::RenewRequest {
            csr_pem: sampan_tls::Request::new().unwrap().csr_pem,
            ..Default::default()
        };
        let renewed = CertificatesClient::new(channel).renew(with(request, &[header])).await;
        assert_eq!(renewed.unwrap_err().code(), Code::PermissionDenied);
    }
    bench.stop().await;
}

#[tokio::test]
async fn reviews_answer_as_the_calls_would() {
    let bench = TestServer::start().await;
    let (mut admin, mut bob) = (bench.objects(), client(&bench, "bob"));
    admin.create(binding("RoleBinding", "admin", "bob")).await.unwrap();
    let about = |namespace: &str| json!({"user": "bob", "resourceAttributes": {"verb": "get", "resource": "pods", "subresource": "log", "namespace": namespace}});
    let reason = "RBAC: allowed by RoleBinding \"bob-admin/default\" of ClusterRole \"admin\" to User \"bob\"";
    let status = review(&mut admin, "authorization", "SubjectAccessReview", about("default")).await;
    assert_eq!(status.unwrap(), json!({"allowed": true, "reason": reason}));
    let mut ask = async |kind: &str, spec: Value| review(&mut bob, "authorization", kind, spec).await;
    assert_eq!(
        ask("SelfSubjectAccessReview", about("other")).await.unwrap(),
        json!({"allowed": false})
    );
    assert_eq!(
        ask("LocalSubjectAccessReview", about("default")).await.unwrap()["allowed"],
        true
    );
    assert_eq!(
        ask("LocalSubjectAccessReview", about("other"))
            .await
            .unwrap_err()
            .reason,
        Reason::Invalid
    );
    assert_eq!(
        ask("SubjectAccessReview", about("default")).await.unwrap_err().reason,
        Reason::Forbidden
    );
    for (path, allowed) in [("/apis/apps", true), ("/metrics", false)] {
        let spec = json!({"nonResourceAttributes": {"verb": "get", "path": path}});
        assert_eq!(ask("SelfSubjectAccessReview", spec).await.unwrap()["allowed"], allowed);
    }
    for (namespace, has_secrets) in [("default", true), ("other", false)] {
        let rules = ask("SelfSubjectRulesReview", json!({"namespace": namespace}))
            .await
            .unwrap();
        assert_eq!(rules["resourceRules"].to_string().contains("secrets"), has_secrets);
    }
    let named =
        json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview", "metadata": {"name": "a"}});
    assert!(admin.apply(named).await.unwrap_err().message.contains("not stored"));
    bench.stop().await;
}

pub fn claims_of(token: &str) -> Value {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap()).unwrap()).unwrap()
}

#[tokio::test]
async fn only_the_automatic_token_of_a_pod_lasts_a_year() {
    let bench = TestServer::start().await;
    let mut admin = bench.objects();
    admin.create(account("robot")).await.unwrap();
    let mut unbound = pod_of("p", "robot");
    unbound["spec"]["nodeName"].take();
    admin.create(unbound).await.unwrap();
    for (mut spec, asked, audiences, lifetime) in [
        (bound_to("p"), 3607, json!([]), 365 * 24 * 3600),
        (bound_to("p"), 3600, json!([]), 3600),
        (bound_to("p"), 3607, json!(["vault"]), 3607),
        (json!({}), 3607, json!([]), 3607),
    ] {
        (spec["expirationSeconds"], spec["audiences"]) = (json!(asked), audiences);
        let claims = claims_of(&token(&mut admin, "robot", spec).await.unwrap());
        let after = |time: &Value| Some(time.as_i64()? - claims["iat"].as_i64()?);
        assert_eq!(after(&claims["exp"]), Some(lifetime));
        assert_eq!(
            after(&claims["kubernetes.io"]["warnafter"]),
            (asked != lifetime).then_some(asked)
        );
    }
    bench.stop().await;
}

#[tokio::test]
async fn another_issuer_keeps_earlier_tokens_and_a_role_opens_its_discovery() {
    const ISSUER: &str = "https://id.example/cluster";
    let mut bench = TestServer::start().await;
    bench.objects().create(account("robot")).await.unwrap();
    let earlier = token(&mut bench.objects(), "robot", json!({})).await.unwrap();
    let with_issuer = |dir: &std::path::Path| {
        let mut config = config(dir);
        config.issuer.issuers.push(ISSUER.to_owned());
        config
    };
    bench.restart_as(with_issuer).await.unwrap();
    let later = token(&mut bench.objects(), "robot", json!({})).await.unwrap();
    assert_eq!(claims_of(&later)["iss"], ISSUER);
    for token in [earlier, later] {
        assert_eq!(bearer(&bench, &token).await.unwrap()["username"], ROBOT);
    }

    let mut nobody = ClusterClient::new(bench.channel(None));
    let refused = nobody.token_issuer(rpc::TokenIssuerRequest { keys: false }).await;
    assert_eq!(refused.unwrap_err().code(), Code::Unauthenticated);
    let group = "rbac.authorization.k8s.io";
    let open = json!({"apiVersion": format!("{group}/v1"), "kind": "ClusterRoleBinding", "metadata": {"name": "open"},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
        "subjects": [{"apiGroup": group, "kind": "Group", "name": "system:unauthenticated"}]});
    bench.objects().create(open).await.unwrap();
    let answer = nobody.token_issuer(rpc::TokenIssuerRequest { keys: false }).await;
    let document: Value = serde_json::from_slice(&answer.unwrap().get_ref().json).unwrap();
    assert_eq!(document["jwks_uri"], format!("{ISSUER}/openid/v1/jwks"));
    bench.stop().await;
}
