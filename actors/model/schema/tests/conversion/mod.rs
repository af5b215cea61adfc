//! Tests of schema conversion that need no server.

mod behaviour;
mod case;
mod columns;
mod constructs;
mod corpus;
mod divergences;
mod engines;
mod keys;
mod plans;
mod refusals;
mod support;
mod tables;
mod time_zones;
