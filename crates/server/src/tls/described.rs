//! Certificates and connections in the words of PostgreSQL, which are those of OpenSSL.

use sql::session::activity::{ClientCertificate, Encryption};
use tokio_rustls::rustls::{CipherSuite, CommonState, ProtocolVersion};
use types::text::fit_name;
use x509_certificate::X509Certificate;
use x509_certificate::rfc3280::Name;

/// Of a connection whose handshake is over.
pub fn encryption(state: &CommonState) -> Option<Encryption> {
    let version = match state.protocol_version()? {
        ProtocolVersion::TLSv1_2 => "TLSv1.2".to_owned(),
        ProtocolVersion::TLSv1_3 => "TLSv1.3".to_owned(),
        other => format!("{other:?}"),
    };
    let (cipher, bits) = cipher(state.negotiated_cipher_suite()?.suite());
    let shown = state.peer_certificates().and_then(<[_]>::first);
    let shown = shown.and_then(|it| X509Certificate::from_der(it).ok());
    Some(Encryption {
        version,
        cipher,
        bits,
        certificate: shown.map(|it| ClientCertificate {
            subject: fit_name(&name(it.subject_name())).to_owned(),
            serial: serial(&it),
            issuer: fit_name(&name(it.issuer_name())).to_owned(),
        }),
    })
}

/// Its name, and the bits of its key.
fn cipher(suite: CipherSuite) -> (String, i32) {
    use CipherSuite::*;
    let (name, bits) = match suite {
        TLS13_AES_128_GCM_SHA256 => ("TLS_AES_128_GCM_SHA256", 128),
        TLS13_AES_256_GCM_SHA384 => ("TLS_AES_256_GCM_SHA384", 256),
        TLS13_CHACHA20_POLY1305_SHA256 => ("TLS_CHACHA20_POLY1305_SHA256", 256),
        TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 => ("ECDHE-ECDSA-AES128-GCM-SHA256", 128),
        TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 => ("ECDHE-ECDSA-AES256-GCM-SHA384", 256),
        TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256 => ("ECDHE-ECDSA-CHACHA20-POLY1305", 256),
        TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 => ("ECDHE-RSA-AES128-GCM-SHA256", 128),
        TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 => ("ECDHE-RSA-AES256-GCM-SHA384", 256),
        TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256 => ("ECDHE-RSA-CHACHA20-POLY1305", 256),
        other => return (format!("{other:?}"), 0),
    };
    (name.to_owned(), bits)
}

/// Such as `/O=Example/CN=ann`. An attribute that is not a usual one is named by its numbers.
pub(super) fn name(name: &Name) -> String {
    let parts = name.iter_attributes().map(|attribute| {
        let numbers = attribute.typ.to_string();
        let label = match numbers.as_str() {
            "2.5.4.3" => "CN",
            "2.5.4.5" => "serialNumber",
            "2.5.4.6" => "C",
            "2.5.4.7" => "L",
            "2.5.4.8" => "ST",
            "2.5.4.10" => "O",
            "2.5.4.11" => "OU",
            "0.9.2342.19200300.100.1.1" => "UID",
            "0.9.2342.19200300.100.1.25" => "DC",
            "1.2.840.113549.1.9.1" => "emailAddress",
            other => other,
        };
        let value = attribute.to_string().unwrap_or_default();
        format!("/{label}={}", value.replace('\0', ""))
    });
    parts.collect()
}

/// In decimal digits. It has up to 20 bytes (RFC 5280, section 4.1.2.2).
pub(super) fn serial(certificate: &X509Certificate) -> String {
    decimal(certificate.serial_number_asn1().as_slice())
}

fn decimal(big_endian: &[u8]) -> String {
    // The lowest first.
    let mut digits = vec![0];
    for byte in big_endian {
        let mut carry = u32::from(*byte);
        for digit in &mut digits {
            carry += *digit * 256;
            (*digit, carry) = (carry % 10, carry / 10);
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    }
    digits.iter().rev().map(u32::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serial_numbers_are_decimal() {
        for number in [0, 9, 256, 1000, u128::MAX] {
            assert_eq!(decimal(&number.to_be_bytes()), number.to_string());
        }
    }
}
