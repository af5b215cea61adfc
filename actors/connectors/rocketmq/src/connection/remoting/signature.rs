//! Signs requests with an access key (HMAC-SHA1).

use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use ring::hmac;

use crate::Account;

/// Adds the access key and a signature: HMAC-SHA1 with the secret key over the fields' values in the order of their names, and
/// the body.
pub(super) fn sign(fields: &mut BTreeMap<&'static str, String>, body: &[u8], account: &Account) {
    fields.insert("AccessKey", account.access_key.clone());
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, account.secret_key.as_bytes());
    let mut context = hmac::Context::with_key(&key);
    for value in fields.values() {
        context.update(value.as_bytes());
    }
    context.update(body);
    fields.insert("Signature", BASE64_STANDARD.encode(context.sign()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_over_values_in_the_order_of_names_and_the_body() {
        let account = Account {
            access_key: "Jefe".into(),
            secret_key: "Jefe".into(),
        };
        // Test case 2 of RFC 2202 is over "what do ya want for nothing?".
        let mut fields = BTreeMap::from([("b", "ya want ".to_owned()), ("a", " do ".to_owned())]);
        sign(&mut fields, b"for nothing?", &account);
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, b"Jefe");
        let expected = hmac::sign(&key, b"Jefe do ya want for nothing?");
        assert_eq!(fields["Signature"], BASE64_STANDARD.encode(expected));
        assert_eq!(fields["AccessKey"], "Jefe");
        let known = hmac::sign(&key, b"what do ya want for nothing?");
        assert_eq!(BASE64_STANDARD.encode(known), "7/zfauXrL6LSdBbV8YTfnCWafHk=");
    }
}
