//! Detects damage of the authority's certificate. TLS does not check the signature of a root, so a changed one would work here,
//! and be handed to pods and nodes.
use super::{pem_of, request::with_subject};
use x509_parser::pem::parse_x509_pem;

/// The start of the name of an authority that Sampan has created. Its certificate has it twice, as subject and as issuer.
const NAME: &[u8] = b"sampan cluster ";

/// The identifier of ecdsa-with-SHA256 in DER. A certificate has it twice, and the second one is not signed.
const ALGORITHM: &[u8] = &[0x30, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02];

/// Returns whether an authority's certificate is unreadable, or has changed since Sampan created it. One of another origin may
/// have another issuer, so its signature is not checked.
pub fn is_damaged(ca_pem: &str) -> bool {
    let Ok((_, pem)) = parse_x509_pem(ca_pem.as_bytes()) else {
        return true;
    };
    let Ok(certificate) = pem.parse_x509() else { return true };
    let der = &pem.contents;
    let count = |part: &[u8]| der.windows(part.len()).filter(|window| *window == part).count();
    if count(NAME) == 0 {
        return false;
    }
    // The parsers are lenient about what surrounds the signed part, so that is written again and compared.
    let signature = |_: &[u8]| Some(certificate.signature_value.data.to_vec());
    let Some(written) = with_subject(der, certificate.subject().as_raw(), signature) else {
        return true;
    };
    let text = ca_pem.replace("\r\n", "\n") + "\n";
    certificate.verify_signature(None).is_err() || count(ALGORITHM) != 2 || !text.contains(&pem_of(&written))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::Authority;

    #[test]
    fn each_flipped_bit_is_found() {
        let authority = Authority::make("one").unwrap();
        let intact = &*authority.ca_pem();
        for copy in [intact, intact.trim_end(), &intact.replace('\n', "\r\n")] {
            assert!(!is_damaged(copy), "{copy}");
        }
        for (at, bit) in (0..intact.len()).flat_map(|at| (0..7).map(move |bit| (at, bit))) {
            let mut bytes = intact.as_bytes().to_vec();
            bytes[at] ^= 1 << bit;
            let flipped = String::from_utf8(bytes).unwrap();
            assert!(is_damaged(&flipped), "bit {bit} of byte {at}: {flipped}");
        }
    }
}
