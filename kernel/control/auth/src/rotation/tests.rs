//! Tests of a server's files through a rotation, and of what each step waits for.
use super::{
    awaited::{self, Lag},
    follow::take_step,
    record::Record,
};
use crate::pki::{Authority, KeyPair, Step, signer::Signer};
use sampan_api::rpc;
use sampan_tls::Certificate;
use std::{collections::BTreeSet, fs};

fn parsed(pair: &KeyPair) -> Certificate {
    Certificate::of_pem(&pair.cert_pem).unwrap()
}

#[test]
fn a_server_starts_at_the_last_step_that_it_has_stored() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let open = || Authority::open(dir, "lab").unwrap();
    let (record, key) = Record::new(&open().signers().current, "lab", None).unwrap();
    let new = Certificate::of_pem(&record.certificate).unwrap();
    let take = |step| take_step(&open(), &Record { step, ..record.clone() }, Some(key.as_bytes()));
    // The number of trusted authorities, and whether the new one issues for nodes and for servers.
    let started = || {
        let authority = open();
        let trusted = Certificate::all_of_pem(&authority.ca_pem()).len();
        assert_eq!(
            Certificate::all_of_pem(&authority.front_proxy_pem().unwrap()).len(),
            trusted
        );
        let issued = [
            authority.issue_node("n1", &[]),
            authority.issue_server("s1", &BTreeSet::new()),
        ];
        (trusted, issued.map(|pair| parsed(&pair.unwrap()).is_issued_by(&new)))
    };
    for (step, expected) in [
        (Step::Sharing, (1, [false, false])),
        (Step::Trusting, (2, [false, false])),
        (Step::Issuing, (2, [true, false])),
        (Step::Switching, (2, [true, true])),
        (Step::Trusting, (2, [true, true])),
    ] {
        take(step).unwrap();
        assert_eq!(started(), expected, "{step:?}");
    }

    // The write of `ca.crt` fails after that of `ca.key`.
    fs::create_dir(dir.join("ca.crt.tmp")).unwrap();
    assert!(take(Step::Retiring).is_err());
    assert_eq!(fs::read_to_string(dir.join("ca.key")).unwrap(), key);
    assert_eq!(started(), (2, [true, true]));
    fs::remove_dir(dir.join("ca.crt.tmp")).unwrap();
    for step in [Step::Retiring, Step::Issuing] {
        take(step).unwrap();
        assert_eq!(started(), (1, [true, true]));
    }
    assert_eq!(fs::read_dir(dir).unwrap().count(), 2, "no file has the old key");
}

#[test]
fn the_chain_reaches_back_three_authorities() {
    let (mut signers, mut last) = (vec![Signer::make("lab").unwrap()], None);
    for _ in 0..4 {
        let (record, key) = Record::new(&signers[0], "lab", last.as_ref()).unwrap();
        signers.insert(
            0,
            Signer::load(record.certificate.clone(), &key, "".as_ref(), "".as_ref()).unwrap(),
        );
        last = Some(record);
    }
    let chain = Certificate::all_of_pem(&last.unwrap().cross_signed);
    assert_eq!(chain.len(), 3);
    for (link, pair) in chain.iter().zip(signers.windows(2)) {
        assert_eq!(link.user, pair[0].certificate.user);
        assert!(link.is_issued_by(&pair[1].certificate) && pair[1].can_cross_sign());
    }
}

#[test]
fn a_node_is_awaited_for_each_step_that_it_lacks() {
    let [old, new] = ["old", "new"].map(|name| Authority::make(name).unwrap());
    let both = old.ca_pem() + &new.ca_pem();
    for (trusted, issuer, step, expected) in [
        (String::new(), &old, Step::Sharing, Some(Lag::Version)),
        (old.ca_pem(), &old, Step::Sharing, None),
        (old.ca_pem(), &old, Step::Issuing, Some(Lag::Distrusts)),
        (both.clone(), &old, Step::Trusting, None),
        (both.clone(), &old, Step::Switching, Some(Lag::Certificate)),
        (both, &new, Step::Retiring, Some(Lag::TrustsOld)),
        (new.ca_pem(), &new, Step::Retiring, None),
    ] {
        let shown = rpc::Certificate {
            role: awaited::NODE.to_owned(),
            der: parsed(&issuer.issue_node("n1", &[]).unwrap()).der().to_vec().into(),
            ca_pem: trusted,
            ..Default::default()
        };
        assert_eq!(awaited::machine(&shown, &new.certificate(), step), expected);
    }
}

#[test]
fn a_user_is_awaited_until_the_old_certificate_is_replaced_and_unused() {
    let [old, new] = ["old", "new"].map(|name| Authority::make(name).unwrap());
    let seen = [
        ("away", &old, 9999),
        ("copied", &old, 1),
        ("copied", &new, 0),
        ("renewed", &old, 60),
        ("renewed", &new, 60),
        ("revoked", &old, 0),
        ("system:recovery:1", &old, 60),
    ];
    let clients = seen.map(|(user, issuer, idle_seconds)| rpc::SeenClient {
        der: parsed(&issuer.issue_client(user, "").unwrap()).der().to_vec().into(),
        idle_seconds,
    });
    let server = rpc::Certificate {
        clients: clients.into(),
        ..Default::default()
    };
    let mut users = awaited::users(&[server], &old.certificate(), &new.certificate(), |one| {
        one.user == "revoked"
    });
    users.retain(|_, seen| seen.lag().is_some());
    assert_eq!(Vec::from_iter(users.into_keys()), ["away", "copied"]);
}
