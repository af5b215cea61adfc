//! Parses the output of `SHOW CREATE TABLE`.

use super::{DdlParser, Result};
use crate::{
    Flavor, StatementContext, TableDefinition, TableElement, TableOption,
    syntax::{
        cursor::Cursor,
        options::{
            OCEANBASE_COMPRESSIONS, OCEANBASE_STORAGE_OPTIONS, OCEANBASE_USER_OPTIONS,
            UNPRINTED_STORAGE_OPTIONS, option_value,
        },
        partition::partitioning,
    },
};

impl TableDefinition {
    /// Reads what `SHOW CREATE TABLE` of MySQL, MariaDB or OceanBase prints, under an SQL mode without
    /// `ANSI_QUOTES`, `NO_BACKSLASH_ESCAPES` and `NO_TABLE_OPTIONS`.
    ///
    /// # Errors
    /// Names the first construct that is not known and where it is.
    pub fn parse(source: &str) -> Result<Self> {
        // Servers print types by their canonical names, which mean the same everywhere.
        let context = StatementContext::new(Flavor::MySql, 0);
        let mut reader = DdlParser {
            c: Cursor::new(source)?,
            context: &context,
            printed: true,
        };
        reader.printed_table()
    }
}

impl DdlParser<'_> {
    fn printed_table(&mut self) -> Result<TableDefinition> {
        self.c.expect("CREATE")?;
        self.c.expect("TABLE")?;
        let mut table = TableDefinition {
            name: self.c.name()?,
            ..TableDefinition::default()
        };
        if self.c.accept_symbol(".") {
            table.name = self.c.name()?;
        }
        self.c.expect_symbol("(")?;
        loop {
            self.printed_element(&mut table)?;
            if self.c.accept_symbol(")") {
                break;
            }
            self.c.expect_symbol(",")?;
        }
        while !self.c.is_end() && !self.c.is_word(0, "PARTITION") {
            self.c.accept_symbol(",");
            self.printed_option(&mut table)?;
        }
        if self.c.accept("PARTITION BY") {
            table.partitioning = partitioning(&mut self.c)?;
            if table.partitioning.is_none() {
                let automatic = ("PARTITION BY".to_owned(), "SIZE".to_owned());
                table.options.storage.push(automatic);
            }
        }
        if !self.c.is_end() {
            return self.c.refuse("the end");
        }
        Ok(table)
    }

    fn printed_element(&mut self, table: &mut TableDefinition) -> Result<()> {
        let mark = self.c.mark();
        // Servers quote the names of columns, so `VECTOR KEY` is no column.
        let is_quoted = self.c.rest().starts_with('`');
        let element = if is_quoted {
            Some(TableElement::Column(self.column()?))
        } else if self.c.is_word(0, "PERIOD") {
            Some(TableElement::Period(self.period()?))
        } else {
            self.constraint()?.map(|constraint| constraint.element)
        };
        match element {
            Some(TableElement::Column(spec)) if spec.key.is_none() && spec.references.is_none() => {
                table.checks.extend(spec.checks);
                table.columns.push(spec.column);
            }
            Some(TableElement::Index(index)) => table.indexes.push(index),
            Some(TableElement::ForeignKey(spec)) => table.foreign_keys.push(spec.key),
            Some(TableElement::Check(check)) => table.checks.push(check),
            Some(TableElement::Period(period)) => table.periods.push(period),
            Some(TableElement::Column(_)) | None => {
                self.c.back_to(mark);
                return self.c.refuse("a column, key or constraint");
            }
        }
        Ok(())
    }

    fn printed_option(&mut self, table: &mut TableDefinition) -> Result<()> {
        let options = &mut table.options;
        if self.oceanbase_option(&mut options.storage)? {
            return Ok(());
        }
        let mark = self.c.mark();
        // Where a server prints one of these, the rows are not the table's own.
        let is_foreign = |name: &str| name == "UNION" || UNPRINTED_STORAGE_OPTIONS.contains(&name);
        match self.table_option()? {
            Some(TableOption::Engine(engine)) => options.engine = Some(engine),
            Some(TableOption::AutoIncrement(next)) => options.auto_increment = Some(next),
            Some(TableOption::Charset(charset)) => options.charset = Some(charset),
            Some(TableOption::Collation(collation)) => options.collation = Some(collation),
            Some(TableOption::Comment(comment)) => options.comment = comment,
            Some(TableOption::SystemVersioning) => table.system_versioned = true,
            Some(TableOption::Storage(name, value)) if !is_foreign(&name) => {
                let lower = value.to_ascii_lowercase();
                if !(name == "COMPRESSION" && OCEANBASE_COMPRESSIONS.iter().any(|c| lower.starts_with(c))) {
                    options.storage.push((name, value));
                }
            }
            Some(TableOption::Storage(..)) | None => {
                self.c.back_to(mark);
                return self.c.refuse("a known table option");
            }
        }
        Ok(())
    }

    /// Reads an option that only OceanBase has, if one begins here.
    fn oceanbase_option(&mut self, storage: &mut Vec<(String, String)>) -> Result<bool> {
        let c = &mut self.c;
        if OCEANBASE_STORAGE_OPTIONS.iter().any(|name| c.accept(name)) {
            c.accept_symbol("=");
            option_value(c)?;
        } else if let Some(name) = OCEANBASE_USER_OPTIONS.iter().find(|name| c.accept(name)) {
            c.accept_symbol("=");
            let value = match c.is_symbol(0, "(") {
                true => format!("({})", c.parenthesized()?),
                false => option_value(c)?,
            };
            storage.push(((*name).to_owned(), value));
        } else if let Some(words) = ["ENABLE ROW MOVEMENT", "READ ONLY"]
            .iter()
            .find(|words| c.accept(words))
        {
            storage.push(((*words).to_owned(), "ON".to_owned()));
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}
