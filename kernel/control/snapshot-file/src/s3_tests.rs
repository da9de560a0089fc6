//! Tests of the S3 client's settings, and of the client against the answers of other providers than AWS.
use super::*;
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    thread::JoinHandle,
};

#[test]
fn credentials_are_read_from_a_profile_or_from_variables() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let secret = |text: &str, profile| {
        std::fs::write(file.path(), text).unwrap();
        read_credentials(file.path(), profile).map(|found| found.secret().to_owned())
    };
    let profiles =
        "\u{feff}[a]\r\naws_access_key_id = 1\r\naws_secret_access_key = x=\r\n[b]\r\naws_secret_access_key=y";
    assert_eq!(secret(profiles, "a").unwrap(), "x=");
    assert!(secret(profiles, "b").unwrap_err().to_string().contains("profile [b]"));
    assert_eq!(
        secret("AWS_ACCESS_KEY_ID=1\nexport AWS_SECRET_ACCESS_KEY='z'\n", "a").unwrap(),
        "z"
    );
}

#[test]
fn locations_are_parsed() {
    for (text, key) in [("s3://b", "x"), ("s3://b/", "x"), ("s3://b/one/two/", "one/two/x")] {
        assert_eq!(Location::from_str(text).unwrap().key_of("x"), key);
    }
    for text in ["b/x", "s3://", "s3://host:9000/b", "s3://b/../c"] {
        assert!(Location::from_str(text).is_err(), "{text}");
    }
}

/// Returns a client whose server gives these answers, each a head and a body. The thread returns the heads of the requests.
fn client(answers: &'static [(&str, &str)]) -> (Client, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "aws_access_key_id=1\naws_secret_access_key=2").unwrap();
    let config = Config {
        endpoint: endpoint(&format!("http://{}", listener.local_addr().unwrap())).ok(),
        region: Some("us-east-1".to_owned()),
        credentials: Some(file.path().to_owned()),
        ..Config::default()
    };
    let answer = move |(head, body): &(&str, &str)| {
        let (mut stream, mut request) = (BufReader::new(listener.accept().unwrap().0), String::new());
        while stream.read_line(&mut request).unwrap() > 2 {}
        if request.starts_with("PUT") {
            stream.read_exact(&mut [0; 3]).unwrap();
        }
        let length = body.len();
        let response = format!("HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}");
        stream.get_mut().write_all(response.as_bytes()).unwrap();
        request
    };
    let server = std::thread::spawn(move || answers.iter().map(answer).collect());
    (Client::new("s3://b".parse().unwrap(), &config).unwrap(), server)
}

#[tokio::test]
async fn an_upload_has_a_checksum_and_is_repeated_for_a_busy_provider() {
    let (client, server) = client(&[("503 Slow Down", ""), ("200 OK", "")]);
    client.put("x", b"abc".to_vec()).await.unwrap();
    for request in server.join().unwrap() {
        assert!(request.contains("content-md5: kAFQmDzST7DWlj99KOF/cg=="), "{request}");
    }
}

#[tokio::test]
async fn a_list_may_have_any_namespace() {
    let (client, _server) = client(&[(
        "200 OK",
        "<?xml version='1.0'?><ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'><Contents><Key>x</Key>\
         <Size>3</Size></Contents></ListBucketResult>",
    )]);
    let listed = client.list("").await.unwrap();
    assert_eq!((listed.len(), &*listed[0].name, listed[0].bytes), (1, "x", 3));
}

#[tokio::test]
async fn a_refusal_names_the_flag_that_helps() {
    let (client, _server) = client(&[
        ("301 Moved\r\nx-amz-bucket-region: eu-west-1", ""),
        ("403 Forbidden", "<Code>SecondLevelDomainForbidden</Code>"),
    ]);
    for flag in ["--s3-region eu-west-1", "--s3-bucket-lookup dns"] {
        let error = client.get("x", drop).await.unwrap_err().to_string();
        assert!(error.ends_with(flag), "{error}");
    }
}

#[test]
fn the_bucket_can_be_in_the_host_name_of_any_endpoint() {
    for (bucket_lookup, url) in [
        (BucketLookup::Auto, "https://s3.test/b/"),
        (BucketLookup::Dns, "https://b.s3.test/"),
    ] {
        let config = Config {
            endpoint: endpoint("https://s3.test").ok(),
            bucket_lookup,
            ..Config::default()
        };
        assert_eq!(
            config.bucket(&"s3://b".parse().unwrap()).unwrap().base_url().as_str(),
            url
        );
    }
}
