//! Tests of the keys of several servers.
use cluster::group::Group;
use sampan_api::rpc::{EncryptRequest, PushKeysRequest, RotateTokenKeyRequest, keys_client::KeysClient};

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_was_away_catches_up_with_both_rotations() {
    let mut group = Group::of(3).await;
    let files = |group: &Group, name: &str| {
        [0, 1, 2].map(|number| group.server(number).authority().files().read(name).unwrap().unwrap())
    };
    let is_settled = |group: &Group| {
        let state = group.server(1).replica().snapshot();
        (0..3).all(|number| {
            let (_, member) = sampan_replica::peers::member(&state, group.id(number)).unwrap();
            let status = &member.field_value("status")["encryption"];
            status["rewriting"] == false && status["retire"].is_null()
        })
    };
    group.until("all have reported their keys", is_settled).await;
    let (shared, own) = (files(&group, "keys.json"), files(&group, "encryption.key"));
    let mut client = KeysClient::new(group.channel(1));
    client
        .push(PushKeysRequest {
            keys: vec!["not listed".into()],
        })
        .await
        .unwrap();
    assert!(files(&group, "keys.json").iter().all(|file| *file == shared[0]));

    group.kill(2).await;
    client.rotate_token_key(RotateTokenKeyRequest::default()).await.unwrap();
    client.encrypt(EncryptRequest { rotate: true }).await.unwrap();
    group.revive(2).await;
    group.until("all have rewritten their files", is_settled).await;
    let has_only_the_new_key = |group: &Group| {
        let now = files(group, "keys.json");
        now[0] != shared[0] && now[0].len() == shared[0].len() && now.iter().all(|file| *file == now[0])
    };
    group
        .until("all have only the new key of tokens", has_only_the_new_key)
        .await;
    for (number, new) in files(&group, "encryption.key").iter().enumerate() {
        assert!(!new.contains(own[number].lines().last().unwrap()));
        group.kill(number).await;
        group.revive(number).await;
        assert_eq!(
            group.server(number).replica().status().member,
            group.id(number),
            "no repair was needed"
        );
    }
    group.end().await;
}
