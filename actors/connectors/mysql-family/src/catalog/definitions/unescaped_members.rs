//! Escapes the ENUM and SET members in OceanBase's `SHOW CREATE TABLE`, which prints them and their defaults as they are.

use oms_core::{Failure, TableName, codes};

use super::literals::of_text;
use crate::{
    catalog::{Catalog, column_type, quoted},
    connection::{Flavor, failure},
};

const TYPES: [&str; 2] = ["enum", "set"];

impl Catalog<'_> {
    /// The definition of a table, given its printed form. The catalog tells where a list of members ends.
    pub(super) async fn with_escaped_members(
        &mut self,
        table: &TableName,
        printed: String,
    ) -> Result<String, Failure> {
        if !TYPES.iter().any(|ty| printed.contains(&format!("` {ty}('"))) {
            return Ok(printed);
        }

        let statement = format!("SHOW COLUMNS FROM {table}");
        let columns: Vec<mysql_async::Row> = self
            .conn
            .query(&statement)
            .await
            .map_err(|error| failure(error, self.side).context(&statement))?;

        let cell = |row: &mysql_async::Row, at| row.get_opt::<String, _>(at).and_then(Result::ok);
        let mut definition = printed;
        for column in &columns {
            let Some((name, ty)) = cell(column, 0).zip(cell(column, 1)) else {
                continue;
            };
            let Some(mut members) = column_type::members(&ty, Flavor::OceanBase) else {
                continue;
            };

            if ty.starts_with("enum(") {
                let real = self.enum_members(table, &name, &members).await?;
                members = real.map_err(|why| Failure::new(codes::src::TYPE_NOT_SUPPORTED, why))?;
            }
            escape_column(&mut definition, &name, &ty, &members, cell(column, 4).as_deref());
        }
        Ok(definition)
    }
}

/// Escapes the members and the default of one column, if it is an ENUM or SET of this printed type.
fn escape_column(
    definition: &mut String,
    name: &str,
    printed_type: &str,
    members: &[String],
    default: Option<&str>,
) -> Option<()> {
    let (keyword, _) = printed_type
        .split_once('(')
        .filter(|(keyword, _)| TYPES.contains(keyword))?;
    let head = format!("\n  {} ", quoted(name));
    let type_start = definition.find(&format!("{head}{printed_type}"))? + head.len();
    let type_end = type_start + printed_type.len();

    // The default comes first, while the offsets hold. No literal stands between it and the type.
    if let Some(default) = default {
        let default_start = type_end + definition.get(type_end..)?.find('\'')?;
        let (before, rest) = definition.split_at(default_start);
        let printed_default = format!("'{default}'");
        if before.ends_with(" DEFAULT ") && rest.starts_with(&printed_default) {
            definition.replace_range(
                default_start..default_start + printed_default.len(),
                &of_text(default),
            );
        }
    }

    let members: Vec<String> = members.iter().map(|member| of_text(member)).collect();
    definition.replace_range(type_start..type_end, &format!("{keyword}({})", members.join(",")));
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_and_their_default_are_escaped_and_nothing_else() {
        let ty = r"enum('it's','b\c')";
        let mut definition = format!(
            "CREATE TABLE `t` (\n  `a` {ty} NOT NULL DEFAULT 'it's' COMMENT 'c\\'d',\n  `b` int DEFAULT '1'\n)"
        );
        escape_column(
            &mut definition,
            "a",
            ty,
            &["it's", r"b\c"].map(str::to_owned),
            Some("it's"),
        );
        escape_column(&mut definition, "b", "int", &[], Some("1"));

        let escaped = r"`a` enum('it''s','b\\c') NOT NULL DEFAULT 'it''s' COMMENT 'c\'d'";
        assert_eq!(
            definition,
            format!("CREATE TABLE `t` (\n  {escaped},\n  `b` int DEFAULT '1'\n)")
        );
    }
}
