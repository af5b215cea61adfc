//! What a user sees: assessment, stops, advice, guides, console and packages.

mod actions;
pub(crate) mod assess;
mod bad_decisions;
mod bad_input;
pub(crate) mod console;
mod effective_spec;
pub(crate) mod guide;
pub(crate) mod other_clients;
mod packaging;
pub(crate) mod stop_advice;
pub(crate) mod stops;
mod task_guides;
