//! The tests of `oms-plan` through its public interface.

mod row_needs;
