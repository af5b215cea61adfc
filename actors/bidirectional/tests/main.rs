//! The model tests of `oms-bidirectional`.
