//! Determines which removals of rows a project's messages can express.

use oms_proto::v1::{KafkaOptions, MessageDialect, MessageFormat};

use super::{MessageOrigin, message_settings};

/// The messages by which consumers learn that all rows of a table are gone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemovalMessages {
    /// The source's DDL statements are sent.
    pub statements: bool,
    /// The source's own TRUNCATE is sent, as a statement or an event.
    pub truncates: bool,
    /// A rebuild begins with a TRUNCATE statement or event.
    pub rebuilds: bool,
}

impl RemovalMessages {
    /// The removal messages of a format with these options.
    pub fn of(options: &KafkaOptions) -> Self {
        let settings = message_settings(options, &MessageOrigin::default());
        let (rebuilds, has_event) = (settings.can_truncate(), settings.has_truncate_event());
        let statements = rebuilds && !has_event;
        let is_wanted = options.dialect() == MessageDialect::Debezium3
            && options
                .debezium
                .as_ref()
                .is_some_and(|debezium| debezium.send_truncates);
        Self {
            statements,
            truncates: statements || has_event && is_wanted,
            rebuilds,
        }
    }
}

/// Whether messages are those of Debezium itself, which always splits a changed key and keys messages by the row's key.
pub fn follows_debezium(options: &KafkaOptions) -> bool {
    options.format() == MessageFormat::Debezium
        && matches!(
            options.dialect(),
            MessageDialect::Upstream | MessageDialect::Debezium3
        )
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{DebeziumOptions, MessageEncoding};

    use super::*;

    #[test]
    fn each_format_has_its_messages_for_an_emptied_table() {
        use MessageDialect as D;
        use MessageFormat as F;
        let messages = |format: F, dialect: D, change: fn(&mut KafkaOptions)| {
            let mut options = KafkaOptions {
                format: format as i32,
                dialect: dialect as i32,
                ..Default::default()
            };
            change(&mut options);
            let found = RemovalMessages::of(&options);
            [found.statements, found.truncates, found.rebuilds]
        };
        for format in [
            F::Default,
            F::DefaultWithSchema,
            F::Canal,
            F::DataworksV2,
            F::Shareplex,
            F::Maxwell,
        ] {
            assert_eq!(messages(format, D::Oms, |_| ()), [true; 3], "{format:?}");
        }
        for (format, dialect) in [
            (F::Debezium, D::Oms),
            (F::Debezium, D::Upstream),
            (F::DebeziumFlatten, D::Oms),
        ] {
            assert_eq!(
                messages(format, dialect, |_| ()),
                [false, false, true],
                "{format:?}"
            );
        }
        assert_eq!(messages(F::DebeziumSmt, D::Oms, |_| ()), [false; 3]);
        assert_eq!(messages(F::Maxwell, D::Upstream, |_| ()), [false; 3]);
        assert_eq!(
            messages(F::Debezium, D::Upstream, |o| o
                .set_encoding(MessageEncoding::Avro)),
            [false; 3]
        );
        assert!(!messages(F::Debezium, D::Debezium3, |_| ())[1]);
        let with_truncates = |options: &mut KafkaOptions| {
            options.debezium = Some(DebeziumOptions {
                send_truncates: true,
                ..Default::default()
            });
        };
        assert_eq!(
            messages(F::Debezium, D::Debezium3, with_truncates),
            [false, true, true]
        );
    }
}
