//! Tests of an AuthenticationConfiguration, from the file to the user.
use super::*;
use serde_json::json;

fn file() -> Value {
    json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
    "anonymous": {"enabled": true, "conditions": [{"path": "/livez"}]},
    "jwt": [{
        "issuer": {"url": "https://id.example", "audiences": ["a"]},
        "claimValidationRules": [{"expression": "claims.exp - claims.nbf <= 60", "message": "too long"}],
        "claimMappings": {"username": {"expression": "claims.name + ':ci'"}, "uid": {"claim": "sub"},
            "groups": {"expression": "claims.roles.split(',')"},
            "extra": [{"key": "id.example/team", "valueExpression": "claims.?team.orValue('')"}]},
        "userValidationRules": [{"expression": "!('guests' in user.groups)"}],
    }]})
}

#[test]
fn expressions_make_and_refuse_users() {
    let config = AuthenticationConfig::from_value(&file()).unwrap();
    assert_eq!(config.anonymous_paths.unwrap(), ["/livez"]);
    let users = &config.providers[0].users;
    let claims = json!({"nbf": 0, "exp": 60, "name": "anna", "sub": "7", "roles": "devs,system:masters", "team": "a"});
    let anna = json!({"username": "anna:ci", "uid": "7", "groups": ["devs", "system:authenticated"],
        "extra": {"id.example/team": ["a"]}});
    assert_eq!(users.user(&claims).unwrap().user_info(), anna);
    for (claim, value, words) in [
        ("exp", json!(61), "too long"),
        ("nbf", Value::Null, "too long: "),
        ("name", json!("system:node"), "reserved"),
        ("sub", json!(7), "\"sub\""),
        ("roles", json!(1), "groups failed"),
        ("roles", json!("guests"), "userValidationRules[0]"),
    ] {
        let mut claims = claims.clone();
        claims[claim] = value;
        let error = users.user(&claims).unwrap_err().to_string();
        assert!(error.contains(words), "{claim}: {error}");
    }
}

#[test]
fn a_mistake_is_refused_with_its_field() {
    let (username, key) = ("/jwt/0/claimMappings/username", "/jwt/0/claimMappings/extra/0/key");
    for (path, value, words) in [
        ("/jwt/0/issuer/url", json!("http://id.example"), "jwt[0].issuer.url"),
        ("/jwt/0/issuer/audiences", json!(["a", "b"]), "MatchAny"),
        (username, json!({"claim": "sub"}), "needs a prefix"),
        (username, json!({"clam": "sub"}), "unknown field"),
        (username, json!({"expression": "claim.sub"}), "username.expression"),
        (username, json!({"expression": "claims.email"}), "email_verified"),
        (key, json!("authentication.kubernetes.io/node-name"), "extra[0].key"),
        ("/anonymous/conditions/0/path", json!("api"), "conditions[0].path"),
        (
            "/anonymous/conditions/0/path",
            json!("/healthz/*"),
            "conditions[0].path",
        ),
    ] {
        let mut file = file();
        *file.pointer_mut(path).unwrap() = value;
        let error = AuthenticationConfig::from_value(&file).unwrap_err().to_string();
        assert!(error.contains(words), "{path}: {error}");
    }
}
