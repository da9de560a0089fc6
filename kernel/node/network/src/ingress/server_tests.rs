//! Tests of opening and closing the sockets of the ingress.
use super::*;

#[test]
fn it_is_at_the_nodes_addresses_of_both_families() {
    let places = |http: &[&str], https: &[&str]| {
        let read = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
        IngressAddresses {
            http: read(http),
            https: read(https),
        }
    };
    let addresses: [IpAddr; 2] = ["192.0.2.1", "2001:db8::1"].map(|text| text.parse().unwrap());
    let v4 = places(&["192.0.2.1:80"], &["192.0.2.1:443"]);
    let both = places(
        &["192.0.2.1:80", "[2001:db8::1]:80"],
        &["192.0.2.1:443", "[2001:db8::1]:443"],
    );
    assert_eq!(v4.with_both_families(&addresses), both);
    assert_eq!(v4.with_both_families(&addresses[..1]), v4);
    let none = places(&[], &["192.0.2.1:443"]);
    assert_eq!(none.with_both_families(&addresses).http, []);
    for own in ["127.0.0.1:80", "0.0.0.0:80", "[::]:80"] {
        let own = places(&[own], &[]);
        assert_eq!(own.with_both_families(&addresses), own);
    }
}
