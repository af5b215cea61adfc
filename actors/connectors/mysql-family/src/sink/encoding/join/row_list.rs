//! Writes a derived table of literal rows.

use crate::connection::{Flavor, ServerInfo};

/// The alias of the derived table.
pub(super) const ALIAS: &str = "omsnode_rows";

/// The ways to write a derived table of literal rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowListSyntax {
    /// `VALUES ROW(…), ROW(…)`. OceanBase caches one plan for any number of rows.
    ValuesRow,
    /// `SELECT … UNION ALL VALUES (…), (…)`, because MariaDB's `VALUES` cannot name its columns.
    UnionValues,
    /// `SELECT … UNION ALL SELECT …`, which every server has.
    UnionSelects,
}

impl RowListSyntax {
    /// Succeeds where the server has [`Self::ValuesRow`].
    pub(crate) const PROBE: &str = "SELECT column_0 FROM (VALUES ROW(1),ROW(2)) AS omsnode_rows";

    /// The cheapest syntax of a server. `None`: [`Self::PROBE`] decides.
    pub(crate) fn known_for(server: &ServerInfo) -> Option<Self> {
        let numbers = server.version.split(|c: char| !c.is_ascii_digit());
        let release: Vec<u32> = numbers.map_while(|number| number.parse().ok()).collect();

        match server.flavor {
            Flavor::OceanBase => None,
            // These are the oldest tested releases; some earlier ones have the syntax, too.
            Flavor::MariaDb if release >= vec![10, 5] => Some(Self::UnionValues),
            Flavor::Mysql if release >= vec![8, 0, 33] => Some(Self::ValuesRow),
            _ => Some(Self::UnionSelects),
        }
    }

    /// The most rows of a list. Each SELECT of a union is planned by itself.
    pub(crate) fn max_rows(self) -> usize {
        match self {
            Self::ValuesRow | Self::UnionValues => 1_024,
            Self::UnionSelects => 128,
        }
    }
}

/// The qualified name of a list's column.
pub(super) fn list_column(index: usize) -> String {
    format!("{ALIAS}.column_{index}")
}

/// A list under construction. It must get at least one row.
pub(super) struct RowList {
    syntax: RowListSyntax,
    sql: Vec<u8>,
    rows: usize,
    cells: usize,
}

impl RowList {
    /// Begins a list at the end of a statement's text.
    pub(super) fn after(sql: Vec<u8>, syntax: RowListSyntax) -> Self {
        Self {
            syntax,
            sql,
            rows: 0,
            cells: 0,
        }
    }

    fn is_in_select(&self) -> bool {
        match self.syntax {
            RowListSyntax::ValuesRow => false,
            RowListSyntax::UnionValues => self.rows == 0,
            RowListSyntax::UnionSelects => true,
        }
    }

    /// Adds the literal that `write` appends to the current row.
    pub(super) fn cell<T>(&mut self, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let separator = match (self.syntax, self.rows) {
            _ if self.cells > 0 => ",",
            (RowListSyntax::ValuesRow, 0) => "(VALUES ROW(",
            (RowListSyntax::ValuesRow, _) => ",ROW(",
            (_, 0) => "(SELECT ",
            (RowListSyntax::UnionValues, 1) => " UNION ALL VALUES(",
            (RowListSyntax::UnionValues, _) => ",(",
            (RowListSyntax::UnionSelects, _) => " UNION ALL SELECT ",
        };
        self.sql.extend_from_slice(separator.as_bytes());

        let written = write(&mut self.sql);
        if self.rows == 0 && self.is_in_select() {
            self.sql
                .extend_from_slice(format!(" AS column_{}", self.cells).as_bytes());
        }
        self.cells += 1;
        written
    }

    pub(super) fn end_row(&mut self) {
        if !self.is_in_select() {
            self.sql.push(b')');
        }
        self.rows += 1;
        self.cells = 0;
    }

    /// The statement's text up to the list's alias.
    pub(super) fn finish(mut self) -> Vec<u8> {
        self.sql.extend_from_slice(format!(") AS {ALIAS}").as_bytes());
        self.sql
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_syntax_has_the_same_columns() {
        let text = |syntax| {
            let mut list = RowList::after(Vec::new(), syntax);
            for row in [b"12", b"34", b"56"] {
                row.iter().for_each(|digit| list.cell(|sql| sql.push(*digit)));
                list.end_row();
            }
            String::from_utf8(list.finish()).unwrap()
        };

        let first = "(SELECT 1 AS column_0,2 AS column_1 UNION ALL";
        assert_eq!(
            text(RowListSyntax::ValuesRow),
            "(VALUES ROW(1,2),ROW(3,4),ROW(5,6)) AS omsnode_rows"
        );
        assert_eq!(
            text(RowListSyntax::UnionValues),
            format!("{first} VALUES(3,4),(5,6)) AS omsnode_rows")
        );
        assert_eq!(
            text(RowListSyntax::UnionSelects),
            format!("{first} SELECT 3,4 UNION ALL SELECT 5,6) AS omsnode_rows")
        );
    }
}
