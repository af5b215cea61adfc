//! Asks the source whether anybody who could write is still connected. A proxy does not know of the connections that bypass it,
//! or that its process from before a reload still carries.

use std::collections::BTreeMap;

use oms_connector::{ClientSession, SessionListing};
use oms_core::{Failure, TableName};
use oms_plan::table_name;
use oms_proto::v1::{ClientSessions, WriterSessions};

use crate::switchover_ends::SwitchoverDatabases;

impl SwitchoverDatabases {
    /// The sessions at the source that can write the project's tables or views. Read-only.
    ///
    /// # Errors
    /// Those of reading the source.
    pub async fn writer_sessions(&self) -> Result<WriterSessions, Failure> {
        let selection = self.scope.record.selection.iter().filter(|object| !object.gone);
        let objects: Vec<TableName> = selection
            .filter_map(|object| object.source.as_ref().map(table_name))
            .collect();

        let mut found = match self.source.as_source()?.writer_sessions(&objects).await? {
            SessionListing::Listed(sessions) => WriterSessions {
                clients: by_client(sessions),
                ..WriterSessions::default()
            },
            SessionListing::Hidden(hidden) => WriterSessions {
                hidden,
                ..WriterSessions::default()
            },
        };
        if self.source.capabilities().write_freeze {
            found.is_read_only = self.source.write_freeze()?.current().await?.read_only;
        }
        Ok(found)
    }
}

fn by_client(sessions: Vec<ClientSession>) -> Vec<ClientSessions> {
    let mut ages: BTreeMap<(String, String), Vec<u64>> = BTreeMap::new();
    for session in sessions {
        ages.entry((session.user, session.host))
            .or_default()
            .push(session.age_seconds);
    }

    let client = |((user, host), ages): ((String, String), Vec<u64>)| ClientSessions {
        user,
        host,
        count: u32::try_from(ages.len()).unwrap_or(u32::MAX),
        oldest_seconds: ages.into_iter().max().unwrap_or_default(),
    };
    let mut clients: Vec<ClientSessions> = ages.into_iter().map(client).collect();
    clients.sort_by_key(|client| std::cmp::Reverse(client.oldest_seconds));
    clients
}
