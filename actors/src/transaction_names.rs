//! Names open transactions in messages.

use oms_connector::OpenTransaction;

/// Transactions that are named.
const MAX_NAMED_TRANSACTIONS: usize = 10;

pub(crate) fn named(open: &[OpenTransaction]) -> String {
    let describe = |t: &OpenTransaction| {
        let mut message = format!("session {}", t.session);
        for (label, text) in [("of", &t.user), ("from", &t.host)] {
            if !text.is_empty() {
                message.push_str(&format!(" {label} {text}"));
            }
        }
        message.extend(
            t.other_database
                .iter()
                .map(|database| format!(" in database {database}")),
        );
        message.extend(t.age_seconds.map(|age| format!(", open for {age} s")));
        message
    };
    let mut all: Vec<String> = open.iter().take(MAX_NAMED_TRANSACTIONS).map(describe).collect();
    if open.len() > MAX_NAMED_TRANSACTIONS {
        all.push(format!("and {} more", open.len() - MAX_NAMED_TRANSACTIONS));
    }
    all.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_are_named_by_what_the_server_shows() {
        let hidden = OpenTransaction {
            session: "7".into(),
            ..Default::default()
        };
        let shown = OpenTransaction {
            user: "app".into(),
            host: "10.0.0.1:4".into(),
            age_seconds: Some(3),
            ..hidden.clone()
        };
        assert_eq!(
            named(&[shown, hidden.clone()]),
            "session 7 of app from 10.0.0.1:4, open for 3 s; session 7"
        );
        assert!(named(&vec![hidden; 12]).ends_with("session 7; and 2 more"));
    }
}
