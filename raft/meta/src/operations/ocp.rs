//! Stores associations with OceanBase Cloud Platform (OCP).

use std::sync::Arc;

use oms_proto::{
    meta::{OcpRecord, PutOcp},
    v1::Ocp,
};
use oms_types::codes;

use crate::state::{CommandResult, MetaState, refuse};

const MAX_OCPS: usize = 32;

impl MetaState {
    /// Associations by name.
    pub fn ocps(&self) -> impl Iterator<Item = &OcpRecord> {
        self.operations.ocps.values()
    }

    /// The association of this name.
    pub fn ocp(&self, name: &str) -> Option<&OcpRecord> {
        self.operations.ocps.get(name)
    }

    pub(super) fn put_ocp(&mut self, now: i64, command: &PutOcp) -> CommandResult {
        let record = command.record.clone().unwrap_or_default();
        let ocp = Ocp {
            associated_at_ms: now,
            ..record.public.unwrap_or_default()
        };
        let name = ocp.name.clone();
        let ocps = &mut self.operations.ocps;
        if !(1..=32).contains(&name.chars().count())
            || name.contains(|character: char| character.is_whitespace() || character.is_control())
        {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("{name:?} is not a name: 1 to 32 characters without white space"),
            );
        }

        let exists = ocps.contains_key(&name);
        if exists && !command.replace {
            return refuse(
                codes::api::ALREADY_EXISTS,
                format!("OCP {name:?} is associated; --replace stores another address or account"),
            );
        }
        if !exists && ocps.len() >= MAX_OCPS {
            return refuse(codes::api::QUOTA, format!("{MAX_OCPS} OCPs are associated"));
        }
        let record = OcpRecord {
            public: Some(ocp),
            sealed_password: record.sealed_password,
        };
        Arc::make_mut(ocps).insert(name, record);
        Ok(0)
    }

    pub(super) fn delete_ocp(&mut self, name: &str) -> CommandResult {
        match Arc::make_mut(&mut self.operations.ocps).remove(name) {
            Some(_) => Ok(0),
            None => refuse(codes::api::NOT_FOUND, format!("OCP {name:?} is not associated")),
        }
    }
}
