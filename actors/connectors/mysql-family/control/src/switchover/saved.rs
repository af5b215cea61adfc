//! Converts triggers and events to and from the form saved in the metadata.

use oms_mysql_family::catalog::ProgramDefinition;
use oms_proto::v1::SavedProgram;

/// A routine as the metadata keeps it.
pub(super) fn record(program: ProgramDefinition, destination_database: String) -> SavedProgram {
    SavedProgram {
        kind: program.kind,
        database: program.database,
        name: program.name,
        table: program.table,
        statement: program.statement,
        sql_mode: program.sql_mode,
        collation: program.collation,
        time_zone: program.time_zone,
        definer: program.definer,
        order: program.order,
        enabled: program.enabled,
        destination_database,
    }
}

/// A saved routine as it was read.
pub(super) fn definition(program: SavedProgram) -> ProgramDefinition {
    ProgramDefinition {
        kind: program.kind,
        database: program.database,
        name: program.name,
        table: program.table,
        statement: program.statement,
        sql_mode: program.sql_mode,
        collation: program.collation,
        time_zone: program.time_zone,
        definer: program.definer,
        order: program.order,
        enabled: program.enabled,
    }
}
