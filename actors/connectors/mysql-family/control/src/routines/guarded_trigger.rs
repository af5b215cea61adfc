//! Builds the statements that create a guarded trigger (one that skips replicated rows), and the temporary trigger
//! that does its work while it is replaced.

use oms_core::TableName;
use oms_mysql_family::{
    catalog::{ProgramDefinition, TRIGGER_GUARD},
    precheck::account_name,
};
use oms_sql::quote_identifier;

use super::{RoutineTarget, guarded, parts::RoutineParts, render};

/// The name of the stand-in. A database has one at most.
pub(crate) const STAND_IN: &str = "omsnode_stand_in";

const BEFORE_NAME: &str = " AND trigger_name = _utf8mb4 X'";
const AFTER_NAME: &str = "') THEN ";
const STAND_IN_END: &str = "; END IF; END IF";

fn from_hex(digits: &str) -> Option<String> {
    String::from_utf8(hex::decode(digits).ok()?).ok()
}

/// A literal that means the same under every `sql_mode` and character set.
pub(crate) fn hex_literal(text: &str) -> String {
    format!("_utf8mb4 X'{}'", hex::encode(text))
}

/// The place of a trigger among those of its table, timing and event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TriggerPlace {
    Last,
    Follows(String),
    Precedes(String),
}

impl TriggerPlace {
    /// The place of `name` in `order`, relative to a trigger that `exists`.
    pub(crate) fn in_order(name: &str, order: &[String], exists: impl Fn(&str) -> bool) -> Self {
        let mut parts = order.splitn(2, |other| other == name);
        let (before, after) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        if let Some(previous) = before.iter().rev().find(|other| exists(other.as_str())) {
            return Self::Follows(previous.clone());
        }
        let next = after.iter().find(|other| exists(other.as_str()));
        next.cloned().map_or(Self::Last, Self::Precedes)
    }
}

/// A trigger whose body is inside the guard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GuardedTrigger {
    pub(crate) name: String,
    pub(crate) table: TableName,
    /// As in `BEFORE INSERT`.
    pub(crate) timing: String,
    /// `user@host`; empty: the account that creates it.
    pub(crate) definer: String,
    /// To be executed before its CREATE.
    pub(crate) session: Vec<String>,
    body: String,
}

impl GuardedTrigger {
    /// The guarded form of a trigger for the server that `unchanged` describes. `None` if its text is not understood.
    pub(crate) fn from_trigger(trigger: &ProgramDefinition, unchanged: &RoutineTarget) -> Option<Self> {
        let trigger = guarded(trigger)?;
        let parts = RoutineParts::parse(&trigger)?;
        let last = parts.body().iter().rev().find(|t| !t.is(";"))?;
        let body = trigger.statement.get(parts.body().first()?.start..last.end())?;
        Some(Self {
            name: trigger.name.clone(),
            table: TableName::new(&trigger.database, &trigger.table),
            timing: parts.timing(),
            definer: trigger.definer.clone(),
            session: render(&trigger, unchanged).ok()?.session,
            body: body.to_owned(),
        })
    }

    pub(crate) fn statement(&self, place: &TriggerPlace) -> String {
        let definer = match self.definer.is_empty() {
            true => String::new(),
            false => format!("DEFINER = {} ", account_name(&self.definer)),
        };
        let place = match place {
            TriggerPlace::Last => String::new(),
            TriggerPlace::Follows(other) => format!("FOLLOWS {} ", quote_identifier(other)),
            TriggerPlace::Precedes(other) => format!("PRECEDES {} ", quote_identifier(other)),
        };
        format!(
            "CREATE {definer}TRIGGER {} {} ON {} FOR EACH ROW {place}{}",
            quote_identifier(&self.name),
            self.timing,
            quote_identifier(&self.table.table),
            self.body
        )
    }

    /// The trigger that runs this one's body exactly while no trigger of this name exists.
    pub(crate) fn stand_in(&self) -> Self {
        let body = format!(
            "{TRIGGER_GUARD}IF NOT EXISTS (SELECT 1 FROM information_schema.triggers WHERE event_object_schema = {} \
             AND event_object_table = {}{BEFORE_NAME}{}{AFTER_NAME}{}{STAND_IN_END}",
            hex_literal(&self.table.database),
            hex_literal(&self.table.table),
            hex::encode(&self.name),
            self.body
        );
        Self {
            name: STAND_IN.to_owned(),
            body,
            ..self.clone()
        }
    }

    /// The trigger that this stand-in replaces.
    pub(crate) fn original(&self) -> Option<Self> {
        let (name, body) = self.body.split_once(BEFORE_NAME)?.1.split_once(AFTER_NAME)?;
        Some(Self {
            name: from_hex(name)?,
            body: body.strip_suffix(STAND_IN_END)?.to_owned(),
            ..self.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, statement: &str) -> GuardedTrigger {
        let trigger = ProgramDefinition {
            kind: "trigger".to_owned(),
            database: "shop".to_owned(),
            name: name.to_owned(),
            table: "t".to_owned(),
            statement: statement.to_owned(),
            sql_mode: "ANSI_QUOTES".to_owned(),
            definer: "app@%".to_owned(),
            ..ProgramDefinition::default()
        };
        GuardedTrigger::from_trigger(&trigger, &RoutineTarget::default()).unwrap()
    }

    #[test]
    fn a_trigger_is_guarded_once_and_its_stand_in_gives_it_back() {
        let name = "größe's";
        let trigger = read(
            name,
            "CREATE DEFINER = app@% trigger `größe's` before insert on t for each row follows a SET NEW.v = ');'; -- why",
        );
        let statement = trigger.statement(&TriggerPlace::Precedes("b".to_owned()));
        assert_eq!(
            statement,
            "CREATE DEFINER = 'app'@'%' TRIGGER `größe's` BEFORE INSERT ON `t` FOR EACH ROW PRECEDES `b` \
             IF @omsnode_writes IS NULL THEN SET NEW.v = ');'; END IF"
        );
        assert!(
            trigger
                .session
                .iter()
                .any(|s| s.ends_with("sql_mode = 'ANSI_QUOTES'"))
        );
        assert_eq!(read(name, &statement), trigger);
        let stand_in = trigger
            .stand_in()
            .statement(&TriggerPlace::Follows(name.to_owned()));
        assert_eq!(read(STAND_IN, &stand_in).original().as_ref(), Some(&trigger));
        assert_eq!(trigger.original(), None);
    }

    #[test]
    fn a_place_names_a_neighbour_that_exists() {
        let order = ["a", "b", "c", "d"].map(str::to_owned);
        let place =
            |name: &str, there: &str| TriggerPlace::in_order(name, &order, |other| there.contains(other));
        assert_eq!(place("c", "abd"), TriggerPlace::Follows("b".to_owned()));
        assert_eq!(place("c", "ad"), TriggerPlace::Follows("a".to_owned()));
        assert_eq!(place("a", "cd"), TriggerPlace::Precedes("c".to_owned()));
        assert_eq!(place("b", "b"), TriggerPlace::Last);
    }
}
